"""An installation without the Rust extension says what that costs."""

import pytest

from backstay.cli.app import run
from backstay.runtime import native


@pytest.mark.parametrize(("switch", "notes"), [("", 1), ("0", 0)], ids=["missing", "turned off"])
def test_version_says_how_to_get_the_extension(
    switch: str, notes: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(native, "absent", "cargo was not there")
    monkeypatch.setenv(native.SWITCH, switch)

    assert run(("version",), {}) == 0

    assert capsys.readouterr().err.count("install Rust") == notes
