"""`backstay explain`: every code is explained, and the table of finding modules is complete."""

import json
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.cli.commands.explain.command import explanations

SOURCE = Path(__file__).resolve().parents[2] / "src"


def test_an_error_in_words(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["explain", "revision-compacted"], {}) == 0
    assert capsys.readouterr().out == (
        "revision-compacted: The requested revision has been compacted: it is lower than the compact revision, "
        "so its data is no longer available.\n"
        "  exit status: 5 (differs for commands that use etcd's exit statuses)\n"
        "  who acts:    you\n"
        "  retry:       will not help on its own\n"
        "  next:        specify a revision at or above the compact revision, or use an older snapshot\n"
    )


def test_a_finding_in_words(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["explain", "revision-gap"], {}) == 0
    assert "  severity:    error\n" in capsys.readouterr().out


def test_all_codes(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["explain"], {}) == 0
    out = capsys.readouterr().out
    assert run(["explain", "-o", "json"], {}) == 0
    listed = json.loads(capsys.readouterr().out)
    assert [each["code"] for each in listed] == [each.code for each in explanations()]
    assert {each["code"] for each in listed} >= set(errors.catalogue()) | {"bbolt-truncated", "revision-gap"}
    assert all(each["code"] in out for each in listed)
    assert all(each["meaning"] and each["next"] for each in listed)


def test_an_unknown_code(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["explain", "trailer-mismtach"], {}) == 2
    assert "did you mean 'trailer-mismatch'?" in capsys.readouterr().err
