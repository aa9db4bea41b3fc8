"""The audit log lists a recovery once, and never infers a rollback from etcd's data."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest

from backstay.backups.create import recovery_entries as module
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import Fingerprint
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.segments import Record

NOW = datetime(2026, 12, 24, tzinfo=UTC)
ORIGINAL = Fingerprint(revision=5)
RECOVERED = replace(ORIGINAL, recoveries=(RecoveryRecord(member="a1", source_revision=5, raised_to=9),))
BACKUP = Entry(kind=Kind.BACKUP, time=NOW)
RECOVERY = Entry(kind=Kind.RECOVERY, time=NOW, subject="a1")


@pytest.mark.parametrize(
    ("before", "after", "recorded", "expected"),
    [
        pytest.param(ORIGINAL, RECOVERED, (BACKUP,), [RECOVERY], id="recovery"),
        pytest.param(None, RECOVERED, (BACKUP,), [RECOVERY], id="recovery on a new host"),
        pytest.param(RECOVERED, ORIGINAL, (BACKUP, RECOVERY), [], id="machine reverted to before the recovery"),
        pytest.param(ORIGINAL, RECOVERED, (BACKUP, RECOVERY), [], id="host that was off since the recovery"),
        pytest.param(None, RECOVERED, (BACKUP, RECOVERY), [], id="host that has lost its state"),
        pytest.param(None, RECOVERED, (), [], id="new repository"),
    ],
)
def test_only_a_new_recovery_is_recorded(
    before: Fingerprint | None,
    after: Fingerprint,
    recorded: tuple[Entry, ...],
    expected: list[Entry],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "read_record", lambda *_: Record(recorded))
    repository: Any = None
    backup: Any = SimpleNamespace(cluster="shop", sequence=1, time=NOW)
    remembered: Any = [] if before is None else [SimpleNamespace(state=before)]
    assert module.recovery_entries(repository, backup, after, remembered) == expected
