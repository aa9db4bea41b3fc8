"""A test cluster with three versions of its data: `night` in the backup, `noon` in the change archive and `evening`
written afterwards.
"""

import re

import pytest

from tests.support.backups.two_copy_story import Story
from tests.support.kubernetes.small_cluster import made

VERSIONS = ("night", "noon", "evening")


def newest_in(text: str) -> str:
    return next((version for version in reversed(VERSIONS) if re.search(f"of-?{version}", text)), "")


def write(story: Story, version: str) -> None:
    name = f"of-{version}"
    story.write("menu", name)
    story.write(name, "marker" * 1000)
    story.cluster.put(made("Secret", name))
    story.cluster.client.kv.put(f"/registry/example.com/of{version}s/shop/a".encode(), b"{}")
    story.cluster.client.kv.put(b"/menu", name.encode())


@pytest.fixture
def day(story: Story) -> Story:
    """Set up two hosts that back up to two repositories, named `near` and `far`. The host `cp1` has taken the latest
    backup and has archived the later writes, which are labelled `noon`.
    """
    story.cluster.client.kv.delete_range(b"/menu")
    story.hosts.must("snapshot", "save", "empty.db", "--endpoints", story.server.etcd)
    write(story, "night")
    story.set_up(2)
    write(story, "noon")
    story.tick()
    return story


def forget(story: Story) -> None:
    """Delete the ConfigMaps of all versions and the `/menu` key from etcd. Then compact etcd, because some commands
    also read its revision history.
    """
    for prefix in ("configmaps/shop/menu", "configmaps/shop/of-"):
        story.cluster.remove(prefix)
    story.cluster.client.kv.delete_range(b"/menu")
    story.cluster.compact()
