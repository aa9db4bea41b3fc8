"""Create a snapshot of a stopped member from its database and WAL.

k3s, RKE2 and OpenShift can restore only from snapshot files. If their etcd no longer starts, this module can create a
snapshot file from its data directory.
"""

from dataclasses import dataclass
from pathlib import Path

from backstay.durable import Disk, durable_file, translated
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.save.target import check_target, refuse_newer
from backstay.snapshot.version_gaps import compact_revision_without_gaps, describe_closed_gaps, write_without_gaps
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class StoredReport:
    """The result of an offline snapshot. `size` is in bytes."""

    file: Path
    source: Path
    size: int
    revision: int
    compact_revision: int
    sha256: str
    notes: tuple[str, ...] = ()
    keys: int = 0


def save_stored(
    source: Path,
    target: Path,
    *,
    unpacking: Unpacking | None = None,
    skip_hash_check: bool,
    replaces: bool = False,
    disk: Disk,
    progress: Progress,
) -> StoredReport:
    """Write a snapshot of `source` to `target`. `source` is a data directory or, if `skip_hash_check` is set, a
    database file.

    Raises the errors of `restore.open_source`, `restore.examine` and `check_target`.
    """
    with snapshot_restore.open_source(source, skip_hash_check=skip_hash_check, unpacking=unpacking) as store:
        check_target(target, 0, replaces=replaces)
        facts = snapshot_restore.examine(store, skip_hash_check=skip_hash_check, progress=progress)
        check_target(target, facts.needed_bytes, replaces=replaces)
        progress.begin("writing", None)
        if replaces:
            refuse_newer(target, store.revision)
        with (
            durable_file(disk, target, replaces=replaces) as durable,
            translated(target, needed_bytes=facts.needed_bytes),
        ):
            built, sha256 = write_without_gaps(store, facts.last_version_gap, durable, target)
            store.require_unchanged()
        compacted = compact_revision_without_gaps(store.compact_revision, facts.last_version_gap)
        notes = (
            (describe_closed_gaps(store.compact_revision, facts.last_version_gap),) if facts.last_version_gap else ()
        )
        size = built.size + len(sha256)
        return StoredReport(target, source, size, store.revision, compacted, sha256.hex(), notes, facts.key_count)
