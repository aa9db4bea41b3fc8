"""A test cluster with three versions of its data, named after when they were written. `night` is in the backup, `noon`
is in the change archive, and `evening` is newer than both.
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
    """Set up two hosts that back up to the repositories `near` and `far`. The latest backup, taken by `cp1`, contains
    the `night` version of the data. The same host has since archived the `noon` version.
    """
    story.cluster.client.kv.delete_range(b"/menu")
    story.hosts.must("snapshot", "save", "empty.db", "--endpoints", story.server.etcd)
    write(story, "night")
    story.set_up(2)
    write(story, "noon")
    story.tick()
    return story


def forget(story: Story) -> None:
    """Delete the `/menu` key and every version of the test ConfigMaps from etcd. Then compact etcd, because some
    commands could otherwise still find them in its revision history.
    """
    for prefix in ("configmaps/shop/menu", "configmaps/shop/of-"):
        story.cluster.remove(prefix)
    story.cluster.client.kv.delete_range(b"/menu")
    story.cluster.compact()
