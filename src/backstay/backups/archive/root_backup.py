"""The root: the backup that the batches of this host follow. Every backup of this host becomes the next root.

    STATE/<repository>/archive-<cluster>/root-<lineage>-<sequence>     JSON: number, revision, hashes of its records

`backup` writes the file after each commit, if the directory exists. So the follower learns of backups that another process
makes, and can compare its records with them. The file contains no keys and no values.

Within a lineage, the sequence orders the roots. `number` orders lineages: each file has a higher one than all files before it.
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
    """The last known revision, and a hash of each of its records."""

    revision: int
    hashes: frozenset[bytes]
    is_deletion: bool
    """Whether the revision deletes every key that it changes. If so, some releases of etcd remove its records in a compaction."""


def end_of(revision: int, records: Iterable[StoredRecord]) -> End:
    """The end of a history whose last revision is `revision`. `records` must contain all records of that revision."""
    # A record without a key only raises the revision, and no watch sends it.
    last = [record for record in records if record.main == revision and record.key]
    is_deleted = {record.key: record.tombstone for record in sorted(last, key=lambda record: record.sub)}
    return End(revision, frozenset(map(hash_of, last)), all(is_deleted.values()))


def hash_of(record: StoredRecord) -> bytes:
    """The hash of a record without its sub revision, which is unknown after a compaction."""
    return hashlib.sha256(bytes((record.tombstone,)) + record.value).digest()


@dataclass(frozen=True, slots=True)
class Root:
    """A backup, and its last revision."""

    lineage: str
    sequence: int
    end: End
    keys: frozenset[str] | None = None
    """The names of the keys in the backup's note about its encryption. None if an earlier version has written the file."""


def archive_directory(state: Path, cluster: str) -> Path:
    """The directory of the archive of `cluster`. `state` is the state directory of the repository."""
    return state / f"archive-{cluster}"


def expect_archive(state: Path, cluster: str) -> None:
    """Let the next backup become a root although no archive has run yet, so that the archive need not begin with another one."""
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
    """Make a backup the root. Does nothing if this host has no archive.

    `records` must contain the records of the last revision. `keys` are the names of the keys that encrypt the store.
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
    """All roots, oldest first. Unreadable files are ignored."""
    files = list(_files(directory))
    # Files of version 0.2 have no number. Only their times tell which of two lineages came later.
    lineages = {file.root.lineage: file[:2] for file in sorted(files, key=lambda file: file[:2])}
    return sorted((file.root for file in files), key=lambda root: (lineages[root.lineage], root.lineage, root.sequence))


def newest_root(directory: Path) -> Root | None:
    """The root of the last backup of this host."""
    return next(reversed(read_roots(directory)), None)


def forget_roots_before(directory: Path, root: Root) -> None:
    """Remove the files of older roots."""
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
