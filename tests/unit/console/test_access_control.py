"""Who may read the console: the link from the terminal, its cookie, and nobody else."""

from __future__ import annotations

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


def test_two_consoles_can_be_open_in_one_browser(console: ConsoleClient, tmp_path: Path) -> None:
    """A browser keeps one jar for all ports of a host, so the second console must not replace the cookie of the first."""
    cluster = Cluster()
    cluster.put(b"/other", b"1")
    with served(site_of(cluster.file(tmp_path / "other.db"), tmp_path / "state")) as other:
        jar = dict(each.partition("=")[::2] for each in (console.cookie, other.cookie))
        together = "; ".join(f"{name}={value}" for name, value in jar.items())
        assert console.get("/settings.db/keys", cookie=False, Cookie=together).status == 200
        assert other.get("/other.db/keys", cookie=False, Cookie=together).status == 200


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
    assert "and 1 deleted one" in page
    assert "2500}" in page
    page = console.get("/settings.db/key?k=/gone/limits").body
    assert "This key is deleted." in page
    assert "<del>25000</del>" in page
    assert "backstay</span> <span>restore-keys" in page
