"""Who may read the console: the link from the terminal, its cookie, and nobody else."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import Cluster
from tests.support.console.console_server import ConsoleClient, served, site_of

VALUE = b"value-of-a-key"
HOSTILE = "<script>alert(1)</script>\x1b[2J\u202e"


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    directory = tmp_path_factory.mktemp("guard")
    cluster = Cluster()
    cluster.put(b"/a/key", VALUE)
    cluster.put(f"/a/{HOSTILE}".encode(), b"javascript:alert(1) " + HOSTILE.encode())
    cluster.put(b"/gone/limits", b'{"daily": 25000}')
    cluster.put(b"/gone/limits", b'{"daily": 2500}')
    cluster.delete(b"/gone/limits")
    with served(site_of(cluster.file(directory / "settings.db"), directory / "state")) as found:
        yield found


def test_without_the_cookie_there_is_no_data(console: ConsoleClient) -> None:
    used = console.links[0]
    for target, headers in (
        ("/settings.db/keys", {}),
        ("/", {}),
        (f"/settings.db/keys?token={used}", {}),
        ("/settings.db/keys?token=", {}),
        ("/settings.db/keys", {"Cookie": "backstay-console=guess"}),
        ("/settings.db/keys?as=json", {}),
    ):
        answer = console.get(target, cookie=False, **headers)
        assert answer.status == 403, target
        assert "backstay console" in answer.body
        assert "settings.db" not in answer.body
        assert "/a/key" not in answer.body


def test_a_link_works_once_and_the_terminal_shows_the_next(console: ConsoleClient) -> None:
    before = list(console.links)
    answer = console.get(f"/settings.db/keys?prefix=/a/&token={before[-1]}", cookie=False)
    assert (answer.status, answer.headers["Location"]) == (303, "/settings.db/keys?prefix=/a/")
    assert re.search("; HttpOnly; SameSite=Strict$", answer.headers["Set-Cookie"])
    assert len(console.links) == len(before) + 1
    assert console.get(f"/settings.db/keys?token={before[-1]}", cookie=False).status == 403
    # Whoever is inside already may click the old link again.
    assert console.get(f"/settings.db/keys?token={before[-1]}").headers["Location"] == "/settings.db/keys"


def test_each_console_has_its_own_host_name_for_its_cookie(console: ConsoleClient, tmp_path: Path) -> None:
    cluster = Cluster()
    cluster.put(b"/other", b"1")
    with served(site_of(cluster.file(tmp_path / "other.db"), tmp_path / "state")) as other:
        names = {one.console.guard.host_name for one in (console, other)}
        assert len(names) == 2
        assert all(re.fullmatch(r"[0-9a-f]{16}\.localhost", name) for name in names)
        assert other.get("/other.db/keys", cookie=False, Cookie=console.cookie).status == 403


@pytest.mark.parametrize("host", ["127.0.0.1:8080", "localhost:8080", "other.localhost:8080"])
def test_the_cookie_is_never_set_for_a_name_that_other_servers_share(host: str, console: ConsoleClient) -> None:
    token = console.links[-1]
    name = console.console.guard.host_name
    answer = console.get(f"/settings.db/keys?prefix=/a/&token={token}", cookie=False, Host=host)
    assert "Set-Cookie" not in answer.headers
    assert answer.headers["Location"] == f"http://{name}:8080/settings.db/keys?prefix=/a/&token={token}"
    stranger = console.get("/settings.db/keys?token=guess", cookie=False, Host=host)
    assert stranger.status == 403
    assert name not in str(stranger)


def test_only_the_owners_browser_gets_in_without_a_link_and_only_once(console: ConsoleClient) -> None:
    console.console.browser_users = {os.geteuid() + 1}
    assert console.get("/settings.db/keys", cookie=False, Host="127.0.0.1").status == 403
    console.console.browser_users = {os.geteuid()}
    assert console.get("/", cookie=False, Host="127.0.0.1", Sec_Fetch_Site="cross-site").status == 403
    invited = console.get("/settings.db/keys", cookie=False, Host="127.0.0.1")
    assert invited.headers["Location"].endswith(f".localhost/settings.db/keys?token={console.links[-1]}")
    assert console.get("/settings.db/keys", cookie=False, Host="127.0.0.1").status == 403


def test_a_head_request_does_not_use_the_link_up(console: ConsoleClient) -> None:
    assert console.get(f"/?token={console.links[-1]}", cookie=False, method="HEAD").status == 403
    assert console.get(f"/?token={console.links[-1]}", cookie=False).status == 303


def test_a_link_from_another_site_gets_a_button_and_no_data(console: ConsoleClient) -> None:
    answer = console.get("/settings.db/keys", cookie=False, Sec_Fetch_Site="cross-site")
    assert answer.status == 403
    assert ">Open</a>" in answer.body
    assert "/a/key" not in answer.body


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("127.0.0.1", 200),
        ("localhost:8080", 200),
        ("[::1]:1", 200),
        ("evil.example", 403),
        ("127.0.0.1.evil.example", 403),
    ],
)
def test_only_names_of_this_host_are_answered(host: str, status: int, console: ConsoleClient) -> None:
    answer = console.get("/settings.db/keys", Host=host)
    assert answer.status == status
    assert ("/a/key" in answer.body) is (status == 200)


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "OPTIONS"])
def test_it_only_reads(method: str, console: ConsoleClient) -> None:
    assert console.get("/settings.db/keys", method=method).status == 405


def test_a_redirect_never_leaves_the_console(console: ConsoleClient) -> None:
    answer = console.get(f"//evil.example/%2e%2e?token={console.links[0]}")
    assert answer.headers["Location"] == "/evil.example/.."


def test_every_answer_forbids_scripts_of_others_and_copies(console: ConsoleClient) -> None:
    for target in ("/settings.db/keys", "/-/console.css", "/nobody", "/settings.db/keys?as=json"):
        headers = console.get(target).headers
        assert headers["Content-Security-Policy"].startswith("default-src 'none'; style-src 'self'; script-src 'self'")
        assert (headers["Referrer-Policy"], headers["X-Content-Type-Options"]) == ("no-referrer", "nosniff")
        assert headers["Cache-Control"] == "no-store"


def test_text_stays_text(console: ConsoleClient) -> None:
    page = console.get("/settings.db/keys").body
    assert "<script>alert" not in page
    assert "&lt;script&gt;alert(1)" in page
    assert not re.search("[\x00-\x08\x1b\u202e]", page)
    assert not re.search(r'href="(?![/#])[^"]+"', page)
    assert " style=" not in page


def test_a_revision_is_chosen_by_number(console: ConsoleClient) -> None:
    assert console.get("/settings.db/keys?at=3").headers["Location"] == "/settings.db/keys?rev=3"
    assert "for the time `2020-01-01`" in console.get("/settings.db/keys?at=2020-01-01").body


def test_a_deleted_key_is_found_with_its_last_value(console: ConsoleClient) -> None:
    page = console.get("/settings.db/keys?deleted=1").body
    assert "and 1 deleted key" in page
    assert "2500}" in page
    page = console.get("/settings.db/key?k=/gone/limits").body
    assert "This key has been deleted." in page
    assert "<del>25000</del>" in page
    assert "backstay</span> <span>restore-keys" in page
