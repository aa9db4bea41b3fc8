"""The question for a secret key."""

import pytest

from backstay import errors
from backstay.cli.key_question import with_typed_key


def test_the_error_before_the_question_cannot_control_the_terminal(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("backstay.cli.key_question._read_hidden", lambda: "")

    with_typed_key(errors.KeyUnavailable("no key opens \x1b[2Jnear"), {"identity": ()})

    assert capsys.readouterr().err == "no key opens \\x1b[2Jnear\n"
