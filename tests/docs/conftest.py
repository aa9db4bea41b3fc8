"""The scenes replace `SYSTEM_STATE`. A module that was first imported during a scene would keep that value for later tests."""

import pytest

import backstay.cli.commands.doctor
import backstay.cli.commands.recover.command
import backstay.cli.remote_session
import backstay.remote.statefulset.job
import backstay.resolve.recovery.own_backups  # noqa: F401
from backstay.doctor.probes import vitals


@pytest.fixture(autouse=True)
def without_stalls(monkeypatch: pytest.MonkeyPatch) -> None:
    """The pages show a quiet host, however busy the machine is that runs their sessions."""
    monkeypatch.setattr(vitals, "take_vitals", lambda *_: ())
