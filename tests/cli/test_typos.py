"""A misspelled command or option gets a suggestion, unless following it could do harm."""

import pytest

from backstay.cli.app import run


@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ("lsit", "list"),
        ("snapshots", "snapshot"),
        ("kube hstory", "history"),
        ("retention undelte", "undelete"),
        ("restore near --identiy key", "--identity"),
        ("--identiy key restore near", "--identity"),
        ("--endpoint a:1", "--endpoints"),
        ("retention sweep near --dryrun", "--dry-run"),
        ("demo --no-consol", "--no-console"),
    ],
)
def test_a_typo_gets_a_suggestion(line: str, meant: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(line.split(), {}) == 2
    assert f"Did you mean {meant!r}?" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line",
    [
        "undelete",
        "deleted",
        "delta",
        "input",
        "discover",
        "hold remote",
        "recipient place",
        "retention reply",
        "init near --plain",
        "keys live --secure-transport",
        "defragment --no-compact",
        "deploy systemd --no-start",
        "demo --console",
        "backup near --stanza-name main",
        "backup near --schedule hourly",
    ],
)
def test_a_harmful_opposite_or_unrelated_name_is_not_suggested(line: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(line.split(), {}) == 2
    error = capsys.readouterr().err
    assert "No such " in error
    assert "Did you mean" not in error
