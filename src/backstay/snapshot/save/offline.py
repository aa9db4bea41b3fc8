"""Makes a snapshot of a member that does not run, from its database and its log.

k3s, RKE2 and OpenShift can restore only from snapshot files. If their etcd does not start any more, this module creates such a file
from its data directory.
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
    """The snapshot and its source. Sizes are bytes."""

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
    """Write the snapshot `target`. `source` is a data directory, or a database file if `skip_hash_check` is set.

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
