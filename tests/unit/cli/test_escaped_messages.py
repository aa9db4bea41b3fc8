"""Text that another user has chosen cannot control the terminal or forge a line, wherever a message quotes it."""

import json
import re
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.commands.ctl.decorator import print_line
from backstay.cli.error_handler import EtcdctlFailure, render
from backstay.cli.output.reporter import LogFormat, Reporting
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli

FORGED = "audit\x1b]0;title\x07\x9b2J\r\u202e\n  next: forged\nError: forged"


def assert_harmless(text: str) -> None:
    assert "forged" in text
    assert text.replace("\n", "").isprintable()
    assert not re.search(r"(?m)^\s*(next|Error): forged", text)


@pytest.mark.parametrize("field", ["what", "where", "why", "next_step", "details"])
@pytest.mark.parametrize("as_json", [False, True])
def test_every_field_of_an_error_is_escaped(field: str, as_json: bool) -> None:
    problem = errors.StorageFailed("failed")
    setattr(problem, field, FORGED)
    text = render(problem, status=8, as_json=as_json, with_details=True)
    assert_harmless(text)
    assert not as_json or FORGED in json.loads(text).values()


@pytest.mark.parametrize("log_format", LogFormat)
def test_warnings_and_notes_are_escaped_in_a_pipe(capsys: pytest.CaptureFixture[str], log_format: LogFormat) -> None:
    Reporting(log_format=log_format).warn(FORGED)
    Reporting(log_format=log_format).note(FORGED)
    assert_harmless(capsys.readouterr().err)


def test_errors_in_the_wording_of_etcdctl_are_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    assert_harmless(render(EtcdctlFailure(FORGED, 1), status=1, as_json=False, with_details=False))
    print_line("\x1b[2J", err=True)
    assert capsys.readouterr().err == "\\u001b[2J\n"


def test_the_reason_of_a_hold_stays_on_one_line_in_an_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    cli.back_up(small_history())
    held = cli.json("list", cli.place)[0]["id"]
    cli.json("hold", "add", cli.place, "--at", held, "--reason", f"{FORGED}\nanother line")
    cli.back_up(small_history())
    assert cli.run("delete", cli.place, held, "--yes") != 0
    assert_harmless(cli.err)
    assert "\\nanother line" in cli.err
