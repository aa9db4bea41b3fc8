"""Write audit log entries for the operations that commands perform.

These functions do not raise errors, because a logging failure must not fail an operation that has already completed. If
entries are missing, `backstay report` may show that period as unknown.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.repository.lineage.catalogue import read_manifest
from backstay.repository.lineage.manifest import BACKUP, Manifest
from backstay.repository.record.entries import OK, STALE, Entry, Kind
from backstay.repository.record.segments import append, delete_covered
from backstay.repository.repository import Repository
from backstay.runtime.workers import outcome
from backstay.telemetry.log import describe_failure

_log = logging.getLogger(__name__)
_MOST_COMMITS = 50
"""The maximum number of manifests to read when searching past maintenance commits for the previous backup."""


def record(repository: Repository, cluster: str, entries: Sequence[Entry], key: SigningKey) -> bool:
    """Append `entries` to the cluster's audit log and return whether they were stored."""
    return not entries or _attempt(lambda: append(repository, cluster, entries, key))


def record_backup(
    repository: Repository,
    backup: Manifest,
    key: SigningKey,
    *,
    seconds: float,
    keys: int | None = None,
    revision: int | None = None,
    others: Iterable[Entry] = (),
) -> None:
    """Add a new backup and its key count to the audit log. If other events were detected during the backup, pass their
    entries as `others` to log them too.
    """
    previous = outcome(lambda: _time_of_previous(repository, backup))
    entry = Entry(
        kind=Kind.BACKUP,
        time=backup.time,
        result=STALE if backup.assessment.is_stale else OK,
        subject=backup.id,
        milliseconds=round(seconds * 1000),
        previous=previous if isinstance(previous, datetime) else None,
        keys=keys,
        revision=None if backup.assessment.is_stale else revision,
        extra=backup.public.extra,
    )
    record(repository, backup.cluster, [*others, entry], key)


def record_break(repository: Repository, last: Manifest, why: str, key: SigningKey, *, now: datetime) -> None:
    """Record a history break in the audit log, meaning that etcd may have lost data after the backup `last`. `why` is
    the same unencrypted reason that is stored in the retention hold on that backup.
    """
    record(repository, last.cluster, [Entry(kind=Kind.BREAK, time=now, result=why, subject=last.id)], key)


def record_deletions(
    repository: Repository, backups: Sequence[Manifest], key: SigningKey, *, now: datetime, result: str = OK
) -> None:
    """Record in the audit log that `backups` were deleted or written off as lost."""
    entries: dict[str, list[Entry]] = {}
    for backup in backups:
        entry = Entry(kind=Kind.DELETION, time=now, result=result, subject=backup.id, made=backup.time)
        entries.setdefault(backup.cluster, []).append(entry)
    for cluster, own in entries.items():
        record(repository, cluster, own, key)


def compact_record(repository: Repository, key: SigningKey | None) -> None:
    """Delete the audit log segments that have been merged into larger ones. All entries are preserved."""
    _attempt(lambda: delete_covered(repository, key))


def _attempt(work: Callable[[], None]) -> bool:
    result = outcome(work)
    if isinstance(result, errors.BackstayError):
        _log.info("failed to update the audit log: %s", describe_failure(result))
    return result is None


def _time_of_previous(repository: Repository, backup: Manifest) -> datetime | None:
    for sequence in range(backup.sequence - 1, 0, -1)[:_MOST_COMMITS]:
        manifest = read_manifest(repository, backup.lineage, sequence, None)
        if manifest.kind == BACKUP and not manifest.assessment.is_stale:
            return manifest.time
    return None
