"""The state that a writer keeps between backups: the last manifest, the data files that the next backup builds on and a
record index.

    line 1   JSON: repository, lineage, sequence, head, cluster, revision, compact_revision, state digest, runs, count
    then     four arrays of `count` unsigned 64-bit big-endian numbers, in revision order:
             main; sub * 2 + tombstone; 64 bits of the record's digest; 64 bits of its key's SHA-256

The line and the arrays are compressed together as one zstd frame. The file contains hashes rather than keys and values,
so an attacker who obtains it cannot read the data, but can confirm guesses. If the file is lost, the next backup is a
full backup.
"""

import json
import sys
from array import array
from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import BinaryIO, NamedTuple

from backstay import errors
from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import parse_object
from backstay.repository import object_names
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.lineage.manifest import RunReference
from backstay.repository.points.source import RecordIndex
lazy from backstay.repository.compression import PackedError, open_packed, pack_pieces

_LABELS = {kind.label: kind for kind in ObjectClass}
_MOST_RECORDS = (8 << 30) // 32
_LONGEST_LINE = 16 << 20
_VERSION = 1
_BLOCK = 1024
"""The number of records per block when comparing two indexes."""
_PIECE = 1 << 17


@dataclass(frozen=True, slots=True)
class RangedRun:
    """A data file that covers the revision range (`start`, `end`]."""

    run: RunReference
    start: int
    end: int


@dataclass(frozen=True, slots=True)
class WriterMemory:
    """The state that a host saves after committing a backup, so that its next backup can be incremental. `head` is the
    SHA-256 of the backup's manifest.

    `base` (the full backup file) and `chain` (the incremental files) contain the backup's current data. `histories`
    contains its revision history.
    """

    repository: str
    cluster: str
    lineage: str
    sequence: int
    head: str
    revision: int
    compact_revision: int
    state_digest: str
    based_at: datetime
    base: RunReference
    chain: tuple[RunReference, ...]
    histories: tuple[RangedRun, ...]
    index: RecordIndex = field(repr=False, compare=False, default_factory=RecordIndex)


class RememberedPoint(NamedTuple):
    """The revision and time of a backup taken by this host."""

    revision: int
    time: datetime


def encode_memory(memory: WriterMemory) -> Iterator[bytes]:
    """Encode the writer state as a stream of chunks for a file in the state directory."""
    index = memory.index
    fields = {
        "version": _VERSION,
        "repository": memory.repository,
        "cluster": memory.cluster,
        "lineage": memory.lineage,
        "sequence": memory.sequence,
        "head": memory.head,
        "revision": memory.revision,
        "compact_revision": memory.compact_revision,
        "state_digest": memory.state_digest,
        "based_at": time_text(memory.based_at),
        "base": _run_fields(memory.base),
        "chain": [_run_fields(run) for run in memory.chain],
        "histories": [
            _run_fields(history.run) | {"from": history.start, "to": history.end} for history in memory.histories
        ],
        "count": len(index.mains),
    }

    def pieces() -> Iterator[bytes]:
        yield json.dumps(fields, sort_keys=True).encode() + b"\n"
        for numbers in (index.mains, index.marks, index.digests, index.keys):
            for start in range(0, len(numbers), _PIECE):
                yield _swapped(numbers[start : start + _PIECE]).tobytes()

    return pack_pieces(pieces(), 1)


def decode_memory(data: bytes | BinaryIO, where: str) -> WriterMemory:
    """Decode the writer state written by `encode_memory`. Raises `StateUnusable`."""
    try:
        with open_packed(data) as content:
            fields = Fields(parse_object(content.readline(_LONGEST_LINE).removesuffix(b"\n"), where), where)
            if fields.number("version") != _VERSION:
                raise ValueError("the file was written by a different version of backstay")
            count = fields.number("count", highest=_MOST_RECORDS)
            arrays = [_read_numbers(content, count) for _ in range(4)]
            if content.read(1):
                raise ValueError("the file contains trailing data")
        memory = WriterMemory(
            fields.text("repository", object_names.REPOSITORY),
            fields.text("cluster"),
            fields.text("lineage", object_names.LINEAGE),
            fields.number("sequence", 1),
            fields.text("head", object_names.SHA256),
            fields.number("revision", 1),
            fields.number("compact_revision", -1),
            fields.text("state_digest", object_names.SHA256),
            fields.time("based_at"),
            _run(fields.object("base")),
            tuple(_run(run) for run in fields.objects("chain")),
            tuple(_ranged(history) for history in fields.objects("histories")),
            RecordIndex(*arrays),
        )
        fields.finish()
        return memory
    except (ValueError, EOFError, PackedError, errors.BackstayError) as problem:
        raise _unreadable(where, problem) from problem


def decode_revision(data: BinaryIO, where: str) -> int:
    """Read the revision from the first line of a writer state file. Raises `StateUnusable`."""
    try:
        with open_packed(data) as content:
            line = content.readline(_LONGEST_LINE).removesuffix(b"\n")
        return Fields(parse_object(line, where), where).number("revision", 1)
    except (ValueError, EOFError, PackedError, errors.BackstayError) as problem:
        raise _unreadable(where, problem) from problem


def decode_based_at(data: BinaryIO, where: str) -> datetime:
    """Read the time of the last full backup from the first line of a writer state file. Raises `StateUnusable`."""
    try:
        with open_packed(data) as content:
            line = content.readline(_LONGEST_LINE).removesuffix(b"\n")
        return Fields(parse_object(line, where), where).time("based_at")
    except (ValueError, EOFError, PackedError, errors.BackstayError) as problem:
        raise _unreadable(where, problem) from problem


class HistoryDiffersError(Exception):
    """Raised when the source's revision history has diverged from the previous backup."""


def vanished_since(
    before: RecordIndex, revision: int, now: RecordIndex, compact_revision: int
) -> tuple[tuple[int, int], ...]:
    """Find the keys that were deleted since the previous backup and whose tombstones etcd has already compacted. Return
    the (main, sub) revisions of their backed-up puts.

    Without a tombstone, a deletion has to be inferred. A backed-up put that is missing from etcd was either overwritten
    or deleted. If its key has no newer record up to the compact revision, it was not overwritten, so the key must have
    been deleted.

    `before` and `revision` describe the previous backup, and `now` and `compact_revision` describe etcd's current data.

    Raises `HistoryDiffersError` if etcd:
    * contains an old record that is not in the backup,
    * contains a record with different data, or
    * is missing a record whose revision was not compacted.
    """
    dropped, count, position = _numbers(), len(before.mains), 0
    mains, marks, digests = before.mains, before.marks, before.digests
    newer = bisect_right(now.mains, revision)
    for block in range(0, newer, _BLOCK):
        size = min(_BLOCK, newer - block)
        if _is_same(before, position, now, block, size):
            position += size
            continue
        for at in range(block, block + size):
            main, mark = now.mains[at], now.marks[at]
            while position < count and (mains[position] < main or (mains[position] == main and marks[position] < mark)):
                dropped.append(position)
                position += 1
            if position == count or mains[position] != main or marks[position] != mark:
                raise HistoryDiffersError(
                    f"the last backup should contain all changes up to revision {revision}, but a change from "
                    f"revision {main} is missing"
                )
            if digests[position] != now.digests[at]:
                raise HistoryDiffersError(f"the data at revision {main} differs from the last backup")
            position += 1
    dropped.extend(range(position, count))
    if dropped and mains[dropped[-1]] > compact_revision:
        raise HistoryDiffersError(
            f"revision {mains[dropped[-1]]} is missing from etcd even though it has not been compacted"
        )
    if not dropped:
        return ()
    explained = set(now.keys[newer : bisect_right(now.mains, compact_revision, newer)])
    last: dict[int, int] = {before.keys[offset]: -1 for offset in dropped}
    for position in range(bisect_right(mains, compact_revision)):
        if before.keys[position] in last:
            last[before.keys[position]] = position
    gone = set(dropped)
    return tuple(
        sorted(
            (mains[offset], marks[offset] >> 1)
            for key, offset in last.items()
            if offset in gone and not marks[offset] & 1 and key not in explained
        )
    )


def _unreadable(where: str, problem: Exception) -> errors.BackstayError:
    return errors.StateUnusable(
        "cannot read the state file that describes this host's last backup",
        where=where,
        why=str(problem),
        next_step="move the file to another directory; the next backup will then be a full backup",
    )


def _is_same(before: RecordIndex, position: int, now: RecordIndex, at: int, size: int) -> bool:
    """Check whether two indexes contain the same sequence of `size` records. The sequence starts at `position` in the
    old index, `before`, and at `at` in the new index, `now`.
    """
    pairs = ((before.mains, now.mains), (before.marks, now.marks), (before.digests, now.digests))
    return all(old[position : position + size] == new[at : at + size] for old, new in pairs)


def _numbers() -> array[int]:
    return array("Q")


def _read_numbers(file: BinaryIO, count: int) -> array[int]:
    numbers = _numbers()
    while len(numbers) < count:
        numbers.fromfile(file, min(_PIECE, count - len(numbers)))
    return _swapped(numbers)


def _swapped(numbers: array[int]) -> array[int]:
    """Convert the array in place between native and big-endian byte order."""
    if sys.byteorder == "little":
        numbers.byteswap()
    return numbers


def _run_fields(run: RunReference) -> dict[str, str | int]:
    return {"class": run.kind.label, "name": run.name, "size": run.size}


def _run(fields: Fields) -> RunReference:
    run = RunReference(
        _LABELS[fields.text("class", "|".join(_LABELS))], fields.text("name", object_names.RUN), fields.number("size")
    )
    fields.finish()
    return run


def _ranged(fields: Fields) -> RangedRun:
    start, end = fields.number("from"), fields.number("to")
    return RangedRun(_run(fields), start, end)
