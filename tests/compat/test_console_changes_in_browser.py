"""A browser reaches the Changes page from every entry point, and the page agrees with `kube lost`."""

import json
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

import pytest

from backstay.lab.demo import STORY, command_of, sample_cluster
from tests.support.backups import two_copy_story
from tests.support.backups.sample_repository import Cluster
from tests.support.backups.two_copy_story import Story
from tests.support.console.browser import PROGRAM, Browser, Page
from tests.support.console.console_server import served, site_of
from tests.support.console.story_console import console_of
from tests.support.harness.peers import NOT_FOUND
from tests.support.kubernetes import small_cluster
from tests.support.kubernetes.small_cluster import made

etcd = small_cluster.etcd
server = small_cluster.server
story = two_copy_story.story

pytestmark = pytest.mark.extended

TOTALS = (
    "[...document.querySelectorAll('.sum > div')].map(one => [one.lastChild.textContent, one.firstChild.textContent])"
)
LABELS = {"deleted": "deleted", "changed": "changed", "recreated": "recreated", "created": "created"}


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    if not PROGRAM:
        pytest.skip(f"{NOT_FOUND}chromium: install Debian's package `chromium`")
    with Browser() as found:
        yield found


def totals(page: Page) -> dict[str, int]:
    """Return the numbers on a Changes page, under the names that `kube lost -o json` uses."""
    shown = dict(page.evaluate(TOTALS))
    assert shown, page.text
    return {change: int(shown[label].replace(",", "")) for change, label in LABELS.items()}


def check(page: Page, run: Callable[..., Any], *options: str) -> dict[str, int]:
    """Check the page against `kube lost` with `options`, and against the command that the page prints. Return its totals."""
    found = totals(page)
    printed = shlex.split(page.evaluate("document.querySelector('.same-as code').textContent"))
    assert found == run("kube", "lost", *options)["counts"], page.text
    assert found == run(*printed[printed.index("kube") :])["counts"], printed
    return found


def type_time(page: Page, time: str) -> None:
    page.evaluate("document.querySelector('.other').open = true; document.querySelector('.other [name=at]').focus()")
    page.call("Input.insertText", text=time)
    page.enter()


def test_every_entry_point_agrees_with_kube_lost(story: Story, browser: Browser) -> None:
    hosts = story.hosts

    def run(*words: str) -> Any:
        return story.json(*words, *story.keys)

    def revision() -> str:
        return str(story.cluster.client.maintenance.status().header.revision)

    story.set_up()
    story.cluster.remove("configmaps/pay/c0")
    story.write("offers", "morning")
    story.tick()
    hosts.wait(hours=1)
    hosts.must("run", "--now")
    story.write("brief", "noon")
    story.write("menu", "noon")
    story.tick()
    noon = f"{hosts.now() + timedelta(seconds=30):%Y-%m-%d %H:%M:%S}"
    story.write("later", "afternoon")
    before_deletion = revision()
    for name in ("brief", "later", "offers"):
        story.cluster.remove(f"configmaps/shop/{name}")
    story.tick()
    oldest, latest = (backup["id"] for backup in sorted(hosts.backups(extra=False), key=lambda backup: backup["time"]))

    with console_of(story, with_key=True) as console:
        page = browser.open(f"{console.base}/?token={console.links[-1]}")

        def go(target: str, *clicks: str) -> None:
            page.go(f"{console.base}/etcd{target}")
            for click in clicks:
                page.click(click)

        go("", "What was deleted?")
        assert check(page, run)["deleted"] == 3
        go("/objects", "Changes")
        assert totals(page)["deleted"] == 3

        between = ("--from", "near", "--at", oldest, "--to", f"near@{latest}")
        go(f"/backup?at={latest}", "Compare with the previous backup")
        expected = check(page, run, *between)
        assert (expected["deleted"], expected["created"]) == (1, 1)
        go(f"/objects?at={oldest}", "Changes")
        assert totals(page) == expected
        go(f"/changes?from={latest}&to={oldest}")
        assert totals(page) == expected
        go(f"/objects?at={oldest}", "View later changes")
        assert check(page, run, "--from", "near", "--at", oldest, "--to", "near")["changed"] == 1

        go("/objects")
        type_time(page, before_deletion)
        page.click("View later changes")
        assert check(page, run, "--from", "near", "--at", before_deletion, "--to", "near")["deleted"] == 3
        go(f"/objects?at={latest}&rev={before_deletion}", "Compare with the running etcd")
        assert check(page, run, "--from", "near", "--at", before_deletion)["deleted"] == 3
        go(f"/objects?at={latest}&rev={before_deletion}", "Changes")
        options = ("--from", "near", "--at", latest, "--to", f"near@{before_deletion}")
        assert check(page, run, *options)["created"] == 2

        go("/objects")
        type_time(page, noon)
        page.click("View later changes")
        expected = check(page, run, "--from", "near", "--at", f"{noon}Z", "--to", "near")
        assert expected["deleted"] == 2
        go(f"/changes?from={noon}&to=live")
        assert totals(page) == expected
        page.go("about:blank")


def test_without_a_deletion_the_page_lists_the_changes_that_kube_lost_lists(story: Story, browser: Browser) -> None:
    story.set_up()
    story.write("menu", "tampered")
    story.tick()
    for _ in range(2):
        story.hosts.wait(hours=1)
        story.hosts.must("run", "--now")
    with console_of(story, with_key=True) as console:
        page = browser.open(f"{console.base}/?token={console.links[-1]}")
        page.click("What was deleted?")
        assert check(page, lambda *words: story.json(*words, *story.keys))["changed"] == 1
        page.go("about:blank")


def test_the_link_of_the_demo_and_the_pages_behind_it_agree_with_kube_lost(browser: Browser) -> None:
    with sample_cluster() as cluster:
        place: dict[str, Any] = {"cwd": cluster.directory, "env": cluster.environment, "text": True}

        def run(*words: str) -> Any:
            line = [*command_of("backstay"), *words, "-o", "json"]
            done = subprocess.run(line, capture_output=True, check=False, **place)
            assert done.returncode in (0, 3), done.stderr
            return json.loads(done.stdout)

        for chapter in STORY:
            for line in cluster.play(chapter):
                cluster.run(line)
        target = cluster.page_of_deletion()
        states = {name: values[0] for name, values in parse_qs(target.partition("?")[2]).items()}
        words = [*command_of("backstay console --no-browser --port 0"), "--page", target]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **place) as console:
            assert console.stdout is not None
            try:
                page = browser.open(
                    next(url[0] for line in console.stdout if (url := re.search(r"http://\w+\.localhost\S+", line)))
                )
                options = (
                    "--from",
                    "backups",
                    "--at",
                    states["from"],
                    "--to",
                    f"backups@{states['to'].partition('@')[2]}",
                )
                deleted = check(page, run, *options)["deleted"]
                assert deleted

                page.click("View before deletion")
                page.click("View later changes")
                assert "been restored" in page.text

                page.click("Backups")
                page.click("What was deleted?")
                assert check(page, run)["deleted"] == 0
                assert "The most recent deletion has been undone" in page.text
                page.click("See what was deleted")
                assert "Namespace production was deleted" in page.text
                assert totals(page)["deleted"] == deleted

                page.go(page.evaluate("location.origin") + "/shop/object/deployments.apps/production/web")
                assert "completed by backstay kube restore" in page.text and "unfinished" not in page.text
                page.go("about:blank")
            finally:
                console.terminate()


def test_a_long_key_leaves_room_for_values_and_the_rows_precede_the_filters(browser: Browser, tmp_path: Path) -> None:
    cluster = Cluster()
    cluster.put(b"/" + b"long" * 500, b"a value of some length")
    for number in range(60):
        item = made("ConfigMap", "first", namespace=f"team-{number}")
        cluster.put(b"/registry/configmaps/team-%d/first" % number, json.dumps(item).encode())
    with served(site_of(cluster.file(tmp_path / "file"), tmp_path / "state")) as console:
        page = browser.open(f"{console.base}/file/keys?token={console.links[-1]}")
        assert page.evaluate("document.querySelector('.keys td:nth-child(2)').offsetWidth") > 250
        page.go(f"{console.base}/file/objects")
        stops = 0
        while not page.evaluate("document.activeElement.matches('td a')"):
            page.press("Tab")
            stops += 1
            assert stops <= 30
        page.go("about:blank")
