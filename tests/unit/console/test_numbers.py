"""Every number that is a link, or stands in a row with one, equals the rows of the list behind it and the printed command."""

import html
import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.backups.past_cluster import DISASTER, past_cluster, snapshot
from tests.support.backups.sample_repository import Cluster
from tests.support.console.console_pages import follow, text_of
from tests.support.console.console_server import ConsoleClient, served, site_of
from tests.support.harness.sampling import Sample

NUMBER = r"(\d[\d,]*)"
LINKED = re.compile(
    rf'<a [^>]*href="([^"]+)"[^>]*>(?:<span>[^<]*</span><span>)?[+−]?{NUMBER}(?: (?:keys?|objects?)\b[^<]*)?(?:</span>)?</a>'
    rf'|<tr><td[^>]*>(?:<span[^>]*>−</span>)?<a class="name" href="([^"]+/(?:changes|objects|keys)\?[^"]+)">[^<]*</a>'
    rf'(?:<span class="narrow">[^<]*</span>)?</td><td class="num">{NUMBER}</td>'
)
"""A count as the text of a link, a facet, or a count in the cell after a link."""
PAGES = [
    "/prod/changes", "/prod/objects", "/prod/objects?kind=pods", "/prod/objects?q=web", "/prod/objects?ns=staging",
    "/prod/keys?prefix=/registry/", "/prod/size", f"/file/changes?from={DISASTER}", f"/file/changes?from=900&to={DISASTER}",
    f"/file/changes?from={DISASTER}&ns=production", "/file/keys?prefix=/registry/configmaps/&deleted=1",
    "/plain/changes?from=2", "/plain/keys?prefix=/old/", "/plain/size",
]  # fmt: skip


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    directory = tmp_path_factory.mktemp("numbers")
    (directory / "near").mkdir()
    past_cluster(directory / "near", backups=5)
    cluster = Cluster()
    cluster.write([(f"/{folder}/{n}".encode(), b"1") for folder in ("old", "kept", "thinned") for n in range(120)])
    cluster.delete(*(f"/old/{n}".encode() for n in range(120)), b"/thinned/1")
    cluster.write([(b"/kept/1", b"1"), (b"/kept/2", b"2"), (b"/new/line\nbreak", b"1")])
    site = site_of(directory / "near", directory / "state")
    for file in (snapshot(directory / "file"), cluster.file(directory / "plain")):
        site.datasets |= site_of(file, directory / "state").datasets
    with served(site, {"BACKSTAY_STATE_DIR": str(directory / "state")}) as found:
        yield found


def body_of(console: ConsoleClient, target: str) -> str:
    answer = console.get(target)
    while answer.status == 303:
        answer = console.get(answer.headers["Location"])
    assert answer.status == 200, target
    return answer.body


def rows_behind(console: ConsoleClient, target: str) -> int:
    """The rows of a list, on all its pages."""
    body = body_of(console, target)
    rows = sum(table.count("<tr>") for table in re.findall(r"<tbody>(.*?)</tbody>", body, re.DOTALL)[:1])
    following = re.search(r'href="([^"]+)">Next</a>', body)
    return rows + (rows_behind(console, html.unescape(following[1])) if following else 0)


def numbers_on(body: str) -> list[tuple[str, int]]:
    found = [[part for part in groups if part] for groups in LINKED.findall(body)]
    return list(dict.fromkeys((html.unescape(target), int(number.replace(",", ""))) for target, number in found))


@pytest.mark.extended(after=8)
@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES)
def test_a_number_is_the_length_of_its_list(page: str, console: ConsoleClient, sample: Sample) -> None:
    numbers = numbers_on(body_of(console, page))
    assert numbers
    for target, number in sample(numbers[::-1], 1 + len(numbers) // 4):
        assert rows_behind(console, target) == number, target


@pytest.mark.slow
def test_a_folder_of_deleted_keys_has_a_size_but_no_list(console: ConsoleClient) -> None:
    body = body_of(console, "/plain/size")
    assert '<td>/old/</td><td class="num">0</td>' in body
    assert dict(numbers_on(body)) == {
        "/plain/keys?prefix=/kept/": 120, "/plain/keys?prefix=/thinned/": 119, "/plain/keys?prefix=/new/": 1,
    }  # fmt: skip


def test_a_net_difference_is_no_link(console: ConsoleClient) -> None:
    body = body_of(console, "/prod")
    assert "The number of keys fell by" in text_of(body) and not numbers_on(body)


@pytest.mark.extended(after=4)
@pytest.mark.slow
@pytest.mark.parametrize("page", [page for page in PAGES if "changes" in page])
def test_the_printed_command_has_the_same_numbers(
    page: str, console: ConsoleClient, capsys: pytest.CaptureFixture[str]
) -> None:
    said = follow(console, page)
    command = said.partition("Equivalent command backstay ")[2].partition(" Read-only.")[0]
    assert run(shlex.split(command), dict(console.console.environment)) in (0, 3)
    summary = next(
        line for line in capsys.readouterr().out.splitlines() if re.match(r"\d+ (created|deleted|changed)", line)
    )
    printed = {change: int(number) for number, change in re.findall(r"(\d+) (\w+)", summary)}
    listed = {target.rpartition("list=")[2]: number for target, number in numbers_on(body_of(console, page))}
    assert printed == {change: number for change, number in listed.items() if change.isalpha()}


def test_changes_begin_before_the_last_deletion(tmp_path: Path) -> None:
    """The objects are younger than the history, so its oldest revision does not have them."""
    cluster, keys = Cluster(), [b"/registry/configmaps/shop/%d" % n for n in range(12)]
    for key in keys:
        cluster.put(key, json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}}).encode())
    cluster.delete(*keys[:5])
    cluster.delete(*keys[5:9])
    with served(site_of(cluster.file(tmp_path / "file"), tmp_path / "state")) as console:
        assert "9 objects were deleted" in follow(console, "/file/changes")
        assert "3 objects have been created, and none deleted" in follow(console, "/file/changes?from=1")
