"""A key never has to be stored on the host: it may come through a pipe, or from a hidden prompt."""

import io
import os
import pty
import pwd
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from backstay.crypto.key_slots import identity_of
from backstay.resolve.key_files import expand_home
from tests.docs.shop_scenes import shop
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys

pytestmark = pytest.mark.slow


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> RepositoryCli:
    monkeypatch.chdir(tmp_path)
    made = RepositoryCli(tmp_path, capsys)
    made.found()
    made.back_up(shop())
    forget_daily_keys(made.state)
    return made


@pytest.mark.parametrize("way", ["pipe", "variable", "standard input"])
def test_a_key_that_can_be_read_only_once_serves_the_whole_command(
    cli: RepositoryCli, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    public = identity_of(bytes(range(32))).public
    lines = (
        "restore place --to a.db",
        "verify place",
        "kube diff place place",
        f"recipient add place new {public} --root-key KEY",
    )
    for line in lines:
        reading, writing = os.pipe()
        os.write(writing, cli.kit.read_bytes())
        os.close(writing)
        with open(reading, "rb") as pipe:
            monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(pipe))
            name = "-" if way == "standard input" else f"/dev/fd/{reading}"
            words = line.replace("KEY", name).split()
            status = cli.run(*words, BACKSTAY_IDENTITY=name) if way == "variable" else cli.run(*words, "-i", name)
        assert status == 0, (line, cli.err)


def test_the_kit_of_another_repository_is_called_wrong(cli: RepositoryCli) -> None:
    assert cli.run("init", "other", "--new-identity", "other.key", "--recovery-kit", "other.txt") == 0
    for line in ("restore place --to a.db", "keys place"):
        assert cli.run(*line.split(), "--identity", "other.txt") == 7
        assert "wrong key: other.txt" in cli.err
    for command in ("verify", "kit"):
        cli.run(command, "place", "--identity", "other.txt")
        assert "wrong key" in cli.err


@pytest.mark.parametrize("options", [(), ("--identity", "-")])
def test_a_pasted_kit_is_neither_shown_nor_left_for_the_shell(cli: RepositoryCli, options: tuple[str, ...]) -> None:
    ours, theirs = pty.openpty()
    script = '"$@" && ! read -r -t 0.1 -n 1'
    command = ["bash", "-c", script, "bash", sys.executable, "-m", "backstay", "keys", "place", *options]
    answers = [b"half-a-secret\n", cli.kit.read_bytes().rstrip()]
    said = b""
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs) as process, suppress(OSError):
        os.close(theirs)
        while piece := os.read(ours, 65536):
            said += piece
            if said.endswith(b"Enter to cancel): "):
                os.write(ours, answers.pop(0) if answers else b"\n")
    os.close(ours)
    assert process.returncode == 0, said
    assert b"/registry/" in said
    assert b"half-a-secret" not in said
    assert not [line for line in cli.kit.read_bytes().splitlines() if b"-KEY-" in line and line in said]


def test_under_sudo_the_tilde_is_the_home_of_the_person(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    person = pwd.getpwuid(0)
    assert Path(expand_home("~/no.key", {"SUDO_USER": person.pw_name})) == Path(person.pw_dir, "no.key")
