"""What --hosts checks before it looks at etcd: names, access, versions and clocks."""

import json
from pathlib import Path

import pytest

import backstay
from backstay.durable import LocalDisk
from backstay.remote.recovery.journal import ClusterJournal
from backstay.remote.ssh import LOCAL_COMMAND, Caller, RemoteHost
from backstay.runtime.clock import SystemClock
from tests.support.hosts.laptop import Laptop


@pytest.fixture
def laptop(tmp_path: Path) -> Laptop:
    for name in ("cp1", "cp2"):
        (tmp_path / name).mkdir()
    return Laptop(tmp_path, "cp1,cp2")


def greeting(version: str = backstay.__version__, time: int = 0) -> str:
    return f"echo; echo '{json.dumps({'backstay': version, 'time': time})}'; cat >/dev/null"


@pytest.mark.extended
@pytest.mark.slow
def test_a_name_with_shell_characters_or_a_dash_stays_a_name(laptop: Laptop, tmp_path: Path) -> None:
    names = ["-oProxyCommand=touch made", "a;touch made $(touch made)"]
    (tmp_path / names[0]).mkdir()
    laptop.hosts = ",".join(names)
    diagnosis = laptop.json("doctor", status=4)
    assert [(row["host"], row["state"]) for row in diagnosis["hosts"]] == [
        (names[0], "empty host"),
        (names[1], "unknown"),
    ]
    assert diagnosis["next_command"] == f"ssh '{names[1]}' sudo backstay version"
    assert not any(tmp_path.rglob("made"))


@pytest.mark.slow
def test_another_version_is_refused(laptop: Laptop) -> None:
    laptop.install("ssh", greeting("0.0.1"))
    assert "cp1 runs backstay 0.0.1" in laptop.error("recover")["what"]


@pytest.mark.slow
def test_clocks_that_are_far_apart_are_refused(laptop: Laptop) -> None:
    laptop.install("ssh", f'case "$*" in *cp1*) {greeting()};; *) {greeting(time=7200)};; esac')
    assert "the clock on cp2 is" in laptop.error("recover")["what"]


@pytest.mark.extended(after=1)
@pytest.mark.slow
@pytest.mark.parametrize("words", [("recover", "--stand-by"), ("doctor", "--undo")])
def test_an_option_for_one_host_is_refused(laptop: Laptop, words: tuple[str, str]) -> None:
    assert laptop.error(*words)["what"] == f"{words[1]} cannot be used with --hosts"


def test_sudo_gets_a_password_until_it_fits(laptop: Laptop) -> None:
    laptop.install("id", "echo 1000")
    laptop.install("sudo", f'until [ "$typed" = right ]; do printf %s "$3" >&2; read typed || exit; done; {greeting()}')
    passwords = iter(["wrong", "right"])
    caller = Caller(
        environment=laptop.environment,
        clock=SystemClock(),
        password=lambda *_: next(passwords),
        show_phase=print,
        warn=print,
    )
    RemoteHost("cp1", LOCAL_COMMAND, caller).close()
    assert list(passwords) == []


def test_the_golden_journal_opens() -> None:
    journal = ClusterJournal.open(Path(__file__).parents[1] / "data/hosts/journal.jsonl", LocalDisk(), SystemClock())
    assert (journal.own.member, journal.state.name) == ("cp1", "FINISHED")
    assert sorted(host.action for host in journal.plan.hosts) == ["bootstrap", "join", "join"]


@pytest.mark.slow
def test_a_refused_login_shows_what_the_host_has_printed(laptop: Laptop) -> None:
    laptop.install("ssh", "echo 'Please login as the user ubuntu rather than root.'; exit 142")
    assert "login as the user ubuntu" in laptop.error("recover")["why"]
