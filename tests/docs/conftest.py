"""What all sessions of the manual share."""

import pytest

from backstay.doctor.probes import vitals


@pytest.fixture(autouse=True)
def without_stalls(monkeypatch: pytest.MonkeyPatch) -> None:
    """The pages show a quiet host, however busy the machine is that runs their sessions."""
    monkeypatch.setattr(vitals, "take_vitals", lambda *_: ())
