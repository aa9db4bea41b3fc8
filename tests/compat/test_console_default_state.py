"""The console's rows of the table in test_default_state.py: every page reads the state that the commands read."""

import html
import re

import pytest

from tests.support.backups import three_versions, two_copy_story
from tests.support.backups.three_versions import forget, newest_in, write
from tests.support.backups.two_copy_story import Story
from tests.support.console.console_pages import follow, text_of
from tests.support.console.console_server import ConsoleClient
from tests.support.console.story_console import console_of
from tests.support.kubernetes import small_cluster

etcd = small_cluster.etcd
server = small_cluster.server
story = two_copy_story.story
day = three_versions.day

PAGES = (
    "objects?kind=configmaps&ns=shop",
    "objects?q=marker&values=1",
    "keys?prefix=/menu",
    "key?k=/menu&only=1",
    "size",
)
OMISSION = "The latest saved changes may be missing"


def check(console: ConsoleClient, version: str, reason: str = "") -> None:
    """Check that every page shows `version`, and that it reports an omission if and only if a `reason` is expected."""
    pages = {page: follow(console, f"/etcd/{page}") for page in PAGES}
    manifest = console.get("/etcd/object/configmaps/shop/menu").body.partition("Version history")[0]
    pages["object"] = text_of(manifest)
    for page, text in pages.items():
        assert (newest_in(text), OMISSION in text) == (version, bool(reason)), (page, text)
        assert reason in text, (page, text)


@pytest.mark.extended
def test_pages_read_the_archive_and_show_its_time(day: Story) -> None:
    forget(day)
    with console_of(day) as console:
        check(console, "noon")
        assert newest_in(console.get("/etcd/keys?prefix=/menu&as=json").body) == "noon"
        assert newest_in(follow(console, "/etcd/keys?prefix=/menu&at=latest")) == "night"
        (dataset,) = console.console._site.datasets.values()
        assert f"Backup {dataset.backups[-1].id}" in follow(console, "/etcd/backup")

        (time,) = re.findall(r"as of \d+ \w+ ([\d:]+) UTC", day.hosts.type("keys", "--count").err)
        assert time != f"{dataset.backups[-1].time:%H:%M:%S}"
        body = console.get("/etcd/keys").body
        (permanent,) = re.findall(r'rel="canonical" href="([^"]+)"', body)
        for page in (body, console.get(html.unescape(permanent)).body):
            assert re.search(rf'as of <b><time datetime="[\d-]+T{time}Z"', page)
            assert "from the change archive" in page

    with console_of(day, with_key=True) as console:
        error = console.get("/etcd/keys?at=2001-01-01T00:00").body
        assert "--at" not in text_of(error)
        (suggested,) = re.findall(r'href="([^"]+)">Show ', error)
        follow(console, html.unescape(suggested))


@pytest.mark.extended
def test_a_newer_backup_of_another_host_needs_the_private_key(day: Story) -> None:
    write(day, "evening")
    day.hosts.wait(minutes=2)
    day.hosts.must("run", "--now", host="cp2")
    forget(day)
    with console_of(day) as console:
        check(console, "noon", "--identity")
    with console_of(day, with_key=True) as console:
        check(console, "evening")
    assert day.hosts.type("kube", "search", "no-such-text").status == 3


@pytest.mark.extended
@pytest.mark.parametrize("away", ["near", "far"])
def test_a_repository_that_disappears_is_reported_and_the_other_is_read(day: Story, away: str) -> None:
    forget(day)
    with console_of(day) as console:
        follow(console, "/etcd/backup")
        with day.without(away):
            assert newest_in(follow(console, "/etcd/keys?prefix=/menu&at=latest")) == "night"
            assert "Browse contents" in follow(console, "/etcd")
            check(console, "noon", f"{away} may have a newer restore point")


@pytest.mark.extended
def test_a_corrupt_archive_batch_is_reported(day: Story) -> None:
    write(day, "evening")
    day.tick()
    for copy in ("near", "far"):
        last = max((day.hosts.root / copy).glob("**/log/0*/*/*/*"))
        last.chmod(0o600)
        last.write_bytes(last.read_bytes()[:-40])
    forget(day)
    with console_of(day) as console:
        check(console, "noon", "cannot be read")
