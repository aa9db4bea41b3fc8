"""Finds out which files of a member that does not start can still be restored, by reading them like a restore does.

Called by `gather` if the data is damaged or its parts do not match. Changes nothing.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

from backstay.doctor.facts import Rest, RestoreSource, StoredFacts
from backstay.errors import BackstayError
from backstay.errors.findings import Severity, worst
from backstay.telemetry import Progress


def of_member(data_dir: Path, log_dir: Path | None, progress: Progress) -> RestoreSource | None:
    """The whole data directory if it can be restored; otherwise its log or its database, whichever has the higher revision.

    None if nothing can be restored.
    """
    whole = _restorable_revision(data_dir, log_dir, progress)
    if whole is not None:
        return RestoreSource(data_dir, whole)
    return max(_parts(data_dir, log_dir, progress), key=lambda back: back.revision, default=None)


def of_silent_member(data_dir: Path, stored: StoredFacts) -> RestoreSource | None:
    """The database of an etcd that runs, but with the log of another member.

    The database is valid, but can be opened only after this etcd has ended.
    """
    if stored.inspection is None or worst(stored.findings) is Severity.ERROR:
        return None
    return RestoreSource(data_dir / "member" / "snap" / "db", stored.inspection.current_revision, Rest.DATABASE)


def _parts(data_dir: Path, log_dir: Path | None, progress: Progress) -> Iterator[RestoreSource]:
    database = data_dir / "member" / "snap" / "db"
    if (revision := _restorable_revision(database, None, progress)) is not None:
        yield RestoreSource(database, revision, Rest.DATABASE)
    # A log that begins with its first entry has all data, so it can be read without the database.
    with tempfile.TemporaryDirectory() as scratch_dir:
        for name in ("snap", "wal"):
            (Path(scratch_dir) / "member" / name).mkdir(parents=True)
        revision = _restorable_revision(Path(scratch_dir), log_dir or data_dir / "member" / "wal", progress)
    if revision is not None:
        yield RestoreSource(
            data_dir, revision, Rest.LOG_WITH_SNAPSHOTS if any(database.parent.glob("*.snap")) else Rest.LOG
        )


def _restorable_revision(source: Path, log_dir: Path | None, progress: Progress) -> int | None:
    """The revision that a restore of `source` reaches; None if it fails."""
    from backstay.snapshot import restore as snapshot_restore  # loaded only when something is damaged

    is_bare = not source.is_dir()
    try:
        with snapshot_restore.open_source(source, skip_hash_check=is_bare, wal_directory=log_dir) as store:
            return snapshot_restore.examine(store, skip_hash_check=is_bare, progress=progress).revision
    except (BackstayError, OSError):
        return None  # the findings describe the damage
