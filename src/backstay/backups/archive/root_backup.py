"""Track the root backup, which is the backup on which this host's archive batches are based. This is normally the
host's latest backup.

    STATE/<repository>/archive-<cluster>/root-<lineage>-<sequence>     JSON: number, revision, record hashes

This file is normally written after a backup if the directory exists. The archiver reads it to detect a backup that
another process has taken, and to compare the archived records with that backup. The file does not contain etcd keys or
values.

Within a lineage (a chain of backups), the root with the higher sequence number is newer. Different lineages are ordered
by the `number` field, which increases with each new file.
"""

import contextlib
import hashlib
import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.durable import Disk, translated, write_durable
from backstay.repository import object_names
from backstay.repository.records import StoredRecord
from backstay.runtime import file_status

_NAME = re.compile(rf"root-({object_names.LINEAGE})-([0-9]{{16}})")


class End(NamedTuple):
    """The last known revision, with a hash of each of its key-value records."""

    revision: int
    hashes: frozenset[bytes]
    is_deletion: bool
    """Whether the revision deletes every key that it changes. Some etcd releases remove the records of such a revision
    during compaction.
    """


def end_of(revision: int, records: Iterable[StoredRecord]) -> End:
    """Summarise the last revision of a history, including a hash of each of its records. `records` must include all
    records of `revision`.
    """
    # Skip records without a key, which only bump the revision and are not sent to watches.
    last = [record for record in records if record.main == revision and record.key]
    is_deleted = {record.key: record.tombstone for record in sorted(last, key=lambda record: record.sub)}
    return End(revision, frozenset(map(hash_of, last)), all(is_deleted.values()))


def hash_of(record: StoredRecord) -> bytes:
    """Hash a key-value record. The sub-revision is excluded because it is unknown after a compaction."""
    return hashlib.sha256(bytes((record.tombstone,)) + record.value).digest()


@dataclass(frozen=True, slots=True)
class Root:
    """A backup on which archive batches are based, with its last revision."""

    lineage: str
    sequence: int
    end: End
    keys: frozenset[str] | None = None
    """The names of the encryption keys that the backup lists, or None if the state file was written by an earlier
    backstay version.
    """


def archive_directory(state: Path, cluster: str) -> Path:
    """Return the local archive directory for `cluster`. `state` is the repository's state directory."""
    return state / f"archive-{cluster}"


def expect_archive(state: Path, cluster: str) -> None:
    """Create the archive directory before archiving starts. While it exists, a new backup is normally recorded as a
    starting point for the change archive, so archiving does not need a backup of its own.
    """
    with contextlib.suppress(OSError):
        archive_directory(state, cluster).mkdir(mode=0o700, exist_ok=True)


def put_root(
    disk: Disk,
    directory: Path,
    lineage: str,
    sequence: int,
    revision: int,
    records: Iterable[StoredRecord],
    keys: Iterable[str] = (),
) -> None:
    """Record the backup on which subsequent archive batches are based. Do nothing if this host has no archive
    directory.

    `records` must include the records of the backup's last revision. `keys` are the names of the embedded server's
    encryption keys.
    """
    if not file_status.is_dir(directory):
        return
    end = end_of(revision, records)
    value = {
        "number": max((file.number for file in _files(directory)), default=0) + 1,
        "revision": revision,
        "records": sorted(digest.hex() for digest in end.hashes),
        "deletion": end.is_deletion,
        "keys": sorted(set(keys)),
    }
    with contextlib.suppress(errors.TargetExists):
        write_durable(disk, directory / f"root-{lineage}-{sequence:016d}", json.dumps(value).encode())


def read_roots(directory: Path) -> list[Root]:
    """Return the backups on which archive batches are based, oldest first. Unreadable files are ignored."""
    files = list(_files(directory))
    # Files written by version 0.2 have no number by which to order the backup chains (lineages), so their modification
    # time is used instead.
    lineages = {file.root.lineage: file[:2] for file in sorted(files, key=lambda file: file[:2])}
    return sorted((file.root for file in files), key=lambda root: (lineages[root.lineage], root.lineage, root.sequence))


def newest_root(directory: Path) -> Root | None:
    """Return the record of this host's most recent backup, on which new archive batches are based, or None if there is none."""
    return next(reversed(read_roots(directory)), None)


def forget_roots_before(directory: Path, root: Root) -> None:
    """Remove the state files that describe the archive's earlier starting points: the backups before `root`."""
    roots = read_roots(directory)
    with translated(directory):
        for old in roots[: roots.index(root)] if root in roots else ():
            (directory / f"root-{old.lineage}-{old.sequence:016d}").unlink(missing_ok=True)


class _File(NamedTuple):
    number: int
    written: int
    root: Root


def _files(directory: Path) -> Iterator[_File]:
    for path in file_status.glob(directory, "root-*"):
        match = _NAME.fullmatch(path.name)
        if match is None:
            continue
        try:
            written, value = path.stat().st_mtime_ns, json.loads(path.read_bytes())
            prints = frozenset(map(bytes.fromhex, value["records"]))
            end = End(int(value["revision"]), prints, bool(value["deletion"]))
            keys = frozenset(map(str, value["keys"])) if "keys" in value else None
            number = int(value.get("number", 0))
        except OSError, ValueError, TypeError, KeyError:
            continue
        yield _File(number, written, Root(match[1], int(match[2]), end, keys))
