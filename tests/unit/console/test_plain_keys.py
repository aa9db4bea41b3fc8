"""The console over an etcd without Kubernetes: deleted folders, the search, and moving along the ruler."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import Cluster
from tests.support.console.console_pages import follow, text_of
from tests.support.console.console_server import ConsoleClient, served, site_of


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    directory = tmp_path_factory.mktemp("plain")
    cluster = Cluster()
    cluster.put(b"session", b"one")
    for number in range(7):
        cluster.put(b"/search/%d" % number, b"shoe, boot %d" % number)
    cluster.put(b"/payments/limits", b'{"daily": 25000}')
    cluster.put(b"/payments/limits", b'{"daily": 2500}')
    for number in range(7):
        cluster.delete(b"/search/%d" % number)
    cluster.put(b"/payments/flags/new", b"on")
    path = cluster.file(directory / "settings.db")
    with served(site_of(path, directory / "state"), {"BACKSTAY_STATE_DIR": str(directory / "state")}) as found:
        yield found


def test_a_deleted_folder_is_found_with_the_command_that_restores_it(console: ConsoleClient) -> None:
    said = follow(console, "/settings.db/changes")
    assert "7 keys were deleted" in said
    assert "/search/0, /search/1" in said
    assert "restore-keys" in said
    assert "--prefix=/search/ --revision 11" in said
    assert "+ /payments/flags/new on" in said


def test_a_folder_counts_the_deleted_keys_that_the_list_shows(console: ConsoleClient) -> None:
    assert re.search(r"all 10 /search/ 7\b", follow(console, "/settings.db/keys?prefix=/search/&deleted=1"))


def test_one_key_is_restored_by_its_name(console: ConsoleClient) -> None:
    assert "/search/3 --revision 6" in follow(console, "/settings.db/key?k=/search/3")
    older = follow(console, "/settings.db/key?k=/payments/limits")
    assert "/payments/limits --overwrite=/payments/limits --revision 10" in older


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wanted", "said"),
    [
        ("/payments/", "2 keys under /payments/"),
        ("ess", "1 key with ess in the name"),
        ("2500}", "1 key with 2500} in the value"),
        ("nowhere", "0 keys"),
    ],
)
def test_the_search_finds_folders_names_and_values(console: ConsoleClient, wanted: str, said: str) -> None:
    page = follow(console, f"/settings.db/keys?q={wanted}")
    assert said in page
    command = shlex.split(page.partition("Equivalent command backstay ")[2].partition(" Read-only")[0])
    found = json.loads(console.run([*command, "-o", "json"]))
    assert len(found) == int(said.partition(" ")[0])


def test_a_folder_is_downloaded_with_its_values(console: ConsoleClient) -> None:
    found = json.loads(console.get("/settings.db/keys?prefix=/payments/&as=json").body)
    assert [(each["key"], each["text"]) for each in found] == [
        ("/payments/flags/new", "on"),
        ("/payments/limits", '{"daily": 2500}'),
    ]


def test_the_json_of_a_key_has_all_its_versions(console: ConsoleClient) -> None:
    found = json.loads(console.get("/settings.db/key?k=/search/3&as=json").body)
    assert found == [{"revision": 6, "version": 1, "text": "shoe, boot 3"}, {"revision": 15, "version": 0}]


@pytest.mark.parametrize(
    ("place", "revision"), [("0", 1), ("1", 19), ("0.5", 10), ("prev", 11), ("next", 13), ("nan", 1)]
)
def test_a_flag_that_was_dragged_leads_to_a_revision(console: ConsoleClient, place: str, revision: int) -> None:
    target = console.get(f"/settings.db/keys?rev=12&prefix=/a&move=rev&place={place}").headers["Location"]
    assert target == f"/settings.db/keys?rev={revision}&prefix=/a"


def test_a_wrong_position_is_refused(console: ConsoleClient) -> None:
    answer = console.get("/settings.db/keys?move=rev&place=x")
    assert answer.status == 400
    assert "is not a valid position" in text_of(answer.body)


def test_the_size_page_counts_keys_by_folder(console: ConsoleClient) -> None:
    said = follow(console, "/settings.db/size")
    assert "By folder" in said
    assert "/search/ 0 0 B 14" in said


def test_a_file_that_was_replaced_is_read_again(tmp_path: Path) -> None:
    """As a nightly backup does that always has the same name."""
    cluster = Cluster()
    cluster.put(b"/old", b"1")
    path = cluster.file(tmp_path / "nightly.db")
    with served(site_of(path, tmp_path / "state")) as console:
        assert "/old" in follow(console, "/nightly.db/keys")
        assert "/old" in follow(console, "/nightly.db/size")
        cluster.put(b"/new", b"2")
        cluster.file(tmp_path / "next.db").replace(path)
        assert "2 keys" in follow(console, "/nightly.db/keys")
        assert "/new" in follow(console, "/nightly.db/size")
