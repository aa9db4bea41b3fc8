"""What people see on a terminal: nothing wider than it, colours for errors and warnings, and neither in a pipe."""

import os
import pty
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.cli.error_handler import render
from backstay.cli.output import line_wrap
from backstay.cli.output.reporter import Reporting
from backstay.testing import Etcd
from tests.support.commands.terminal import COLUMNS, on_a_terminal, pseudo_terminals_here
from tests.support.samples import golden

COLOUR = re.compile(r"\x1b\[[0-9;]*m")


@pytest.fixture(scope="module")
def damaged(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A snapshot with a wrong page."""
    path = tmp_path_factory.mktemp("terminal") / "a-snapshot-with-quite-a-long-name-that-was-damaged.db"
    content = bytearray(golden.snapshot("3.6.16"))
    content[5 * 4096 : 5 * 4096 + 64] = b"\xde\xad" * 32
    path.write_bytes(content)
    return path


def test_a_table_fits_the_terminal_and_errors_have_a_colour(damaged: Path) -> None:
    _, said = on_a_terminal("snapshot", "verify", str(damaged), environment={})
    assert "\x1b[31m\x1b[1mERROR:\x1b[0m" in said
    plain = COLOUR.sub("", said)
    assert "DAMAGED" in plain
    # A path or a command is never broken: people copy it.
    assert not [
        line for line in plain.splitlines() if len(line) > COLUMNS and damaged.name not in line and "`" not in line
    ]


@pytest.mark.parametrize(("columns", "expected"), [(0, None), (100, 100)])
def test_a_terminal_without_a_width_gets_whole_lines(
    columns: int, expected: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Programs that start a server in a terminal of their own look for what it says, as etcd's own tests do."""
    monkeypatch.delenv("COLUMNS", raising=False)
    monkeypatch.setattr(os, "get_terminal_size", lambda *_: os.terminal_size((columns, 0)))
    ours, theirs = pty.openpty()
    with os.fdopen(ours, "wb"), os.fdopen(theirs, "w") as stream, line_wrap.fitted(stream, {}):
        assert line_wrap.width() == expected


def test_colours_can_be_turned_off(damaged: Path) -> None:
    assert "\x1b" not in on_a_terminal("snapshot", "verify", str(damaged), environment={"NO_COLOR": "1"})[1]


def test_a_typing_mistake_gets_only_the_mistake_and_the_next_step() -> None:
    status, said = on_a_terminal("list", "--bogus", environment={"NO_COLOR": "1"})
    assert (status, re.findall(r"^\s*(\w+):", said, re.MULTILINE)) == (2, ["Error", "next"])


def test_ctrl_c_is_no_error_for_the_person_who_has_pressed_it() -> None:
    assert render(KeyboardInterrupt(), status=130, as_json=False, with_details=False, is_brief=True) == "Interrupted."


@pytest.mark.extended
@pytest.mark.slow
def test_each_certificate_gets_one_line(tmp_path: Path) -> None:
    assert on_a_terminal("pki", "init", str(tmp_path / "pki"), "--hosts", "cp1,127.0.0.1", environment={})[0] == 0
    status, said = on_a_terminal("pki", "show", str(tmp_path / "pki"), environment={"NO_COLOR": "1"})
    assert (status, len(said.splitlines())) == (0, 6), said


WITH_THREADS = (
    *(
        "run --now",
        "backup near",
        "status",
        "report",
        "list near",
        "check near",
        "verify near",
        "repair near --dry-run",
    ),
    *("restore near --to restored.db", "copy near ./copy", "snapshot save saved.db", "config check"),
    *("config add --to third", "defragment --dry-run", "ctl endpoint health", "doctor --only members,backups"),
)


@pytest.mark.slow
def test_the_commands_with_threads_work_on_a_terminal_while_a_repository_is_away(
    tmp_path: Path, etcd: Etcd, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    environment = {"BACKSTAY_STATE_DIR": str(tmp_path / "state"), **etcd.environment}
    assert run(["config", "init", "--to", "near", "--to", "far"], environment) == 0
    Path("far").rename("away")
    Path("copy").mkdir()
    for line in WITH_THREADS:
        with pseudo_terminals_here():
            status = run(line.split(), environment)
        said = "".join(capsys.readouterr())
        assert status in (0, 3) and "unexpected" not in said, f"{line}: {said}"


def test_any_thread_can_warn_on_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    with pseudo_terminals_here(), ThreadPoolExecutor(1) as pool:
        pool.submit(Reporting().warn, "far is away").result()
    assert "far is away" in capsys.readouterr().err
