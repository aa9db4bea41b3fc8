"""Computes HashKV, the hash that etcd members use to compare their keys at a given revision (etcd-files section 4).

    compact = max(finished, scheduled compact revision), -1 if neither exists
    keep    = for every user key its newest record with main <= at, if that record is a put
    hash    = CRC-32C of "key", then of the key bytes and value bytes of each record in order, without these records:
                main > at
                main <= compact, not in keep (unless keep is empty)
                tombstones with main == compact                   (releases from 3.4.34, 3.5.16, 3.6.0)

    empty database                                                       1084519789
    {a,2,2,1,"1"} {b,3,3,1,"2"} {a,2,4,2,"3"} deleted b                  at 2..5: 2587454935 1827592406 2069675932 1125682900

Two hashes are comparable only if they have the same revision *and* the same compact revision. The hash does not cover
leases, users, alarms or members. Records that a compaction would delete are never hashed (`hash_kv` ensures this even
if `keep` is empty), so a file can also be hashed at a *later* compact revision than its own. This allows a snapshot to
be compared with a member that has compacted since the snapshot was taken.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from backstay import errors
from backstay.errors import FormatError
from backstay.formats.bbolt import Buffer
from backstay.text.values import NO_COMPACTION, Revision
lazy from backstay.formats import mvcc
lazy from backstay.formats.crc32c import crc32c, extend

Span = tuple[int, int, int, int]
"""The location of one bbolt element, as (flags, key start, value start, value end)."""


class RecordPage(NamedTuple):
    """A sequence of consecutive records from the `key` bucket. `spans` holds their offsets in `data`."""

    data: Buffer
    spans: list[Span]


Pages = Callable[[], Iterable[RecordPage]]
"""A callable that yields all records in key order, starting from the beginning on each call."""

EMPTY_HASH = crc32c(b"key")


@dataclass(frozen=True, slots=True)
class HashRule:
    """The details of the HashKV algorithm that differ between etcd releases."""

    skips_tombstone_at_compaction: bool
    answers_at_compact_revision: bool


_NEWEST_PATCH = 1 << 30

CURRENT_RULE = HashRule(skips_tombstone_at_compaction=True, answers_at_compact_revision=True)


def rule_of(version: str) -> HashRule:
    """Return the HashKV rule for an etcd version such as `3.5.1`. A version such as `3.5` means the latest patch release."""
    line, patch = _release_of(version)
    if line <= (3, 4):
        return HashRule(patch >= 34, patch >= 27)
    if line == (3, 5):
        return HashRule(patch >= 16, patch >= 10)
    return CURRENT_RULE


def stores_hashes(version: str) -> bool:
    """Check whether an etcd version stores reliable hashes of its most recent compactions.

    Versions 3.5.5 to 3.5.9 are excluded because they store an incorrect hash if a restart interrupts a compaction.
    """
    return _release_of(version) >= ((3, 5), 10)


def _release_of(version: str) -> tuple[tuple[int, ...], int]:
    numbers = tuple(int(part) for part in re.findall(r"\d+", version)[:3])
    return numbers[:2], numbers[2] if len(numbers) > 2 else _NEWEST_PATCH


@dataclass(frozen=True, slots=True)
class HashKV:
    """A HashKV value, with the revision and compact revision at which it was computed."""

    hash: int
    revision: Revision
    compact_revision: Revision


def user_key(data: Buffer, start: int, end: int) -> bytes:
    """Return the user key of the KeyValue in `data[start:end]`, or `b""` if the range is empty. Raises `FormatError`
    for a malformed key.
    """
    if start == end:
        return b""
    if data[start] == 0x0A:  # Every etcd release writes field 1 (the key) first.
        length = data[start + 1] if start + 1 < end else 0x80
        first = start + 2
        if length >= 0x80 and start + 2 < end and data[start + 2] < 0x80:
            length, first = length & 0x7F | data[start + 2] << 7, start + 3
        if length < 0x4000 and first + length <= end and (data[first - 1] < 0x80):
            return data[first : first + length]
    return mvcc.decode_key_value(data[start:end]).key


def check_revision(at: int, current: Revision, compact_revision: Revision, rule: HashRule = CURRENT_RULE) -> Revision:
    """Validate and return revision `at`, where 0 means the current revision. Raises `RevisionFuture` or
    `RevisionCompacted` if it is out of range.
    """
    wanted = current if at == 0 else Revision(at)
    if wanted > current:
        raise errors.RevisionFuture(
            "mvcc: required revision is a future revision",
            why=f"revision {wanted} was requested, but the latest is {current}",
        )
    lowest = compact_revision if rule.answers_at_compact_revision else compact_revision + 1
    if wanted < lowest and at != 0:
        raise errors.RevisionCompacted(
            "mvcc: required revision has been compacted",
            why=f"revision {wanted} was requested, but the oldest available revision is {lowest}",
        )
    return wanted


def hash_kv(
    pages: Pages,
    at: Revision,
    compact_revision: Revision,
    rule: HashRule = CURRENT_RULE,
    *,
    is_compacting: bool = False,
) -> HashKV:
    """Compute the HashKV of the records in `pages` at revision `at`. The caller must first validate the revision with
    `check_revision`.

    The records are normally read twice. Memory use is mainly one entry for each user key that has a record at or below
    `at`.

    If `is_compacting` is set, return the hash that etcd stores while compacting at `at`. This differs only if there are
    no live keys. etcd normally has no revisions to keep in that case, and treats it specially. During a compaction, it
    also keeps the tombstones at `at`, so the special case does not apply.
    """
    kept, live = _kept_positions(pages, at, compact_revision)
    if not live and not is_compacting:
        # If there are no live keys, etcd has no records to keep and skips none, so it would even hash records that
        # compaction deletes. To exclude those, select only the records that were live at the compact revision.
        kept, _ = _kept_positions(pages, compact_revision, compact_revision)
    return feed_hash(pages, at, compact_revision, kept, rule)


def _kept_positions(pages: Pages, at: Revision, compact_revision: Revision) -> tuple[bytearray, int]:
    """Determine which records survive compaction, and count the user keys that exist at revision `at`.

    The first result has one byte for each record at or below the compact revision, in order. The byte is 1 if the
    record is a put and is the latest version of its key at revision `at`. The second result is the key count.
    """
    compacted = bytearray()
    newest: dict[bytes, int] = {}
    live = 0
    for data, spans in pages():
        for _, key_start, value_start, value_end in spans:
            main = int.from_bytes(data[key_start : key_start + 8], "big")
            if main > at:
                return compacted, live
            key = user_key(data, value_start, value_end)
            is_put = value_start - key_start != mvcc.TOMBSTONE_KEY_SIZE
            # `newest` describes each key's latest record with a single integer. The lowest bit is set for a put. The
            # other bits are the record's 1-based index in the `compacted` array, or 0 if the record is newer than the
            # compact revision.
            before = newest.get(key)
            if before is not None:
                live -= before & 1
                if before >> 1:
                    compacted[(before >> 1) - 1] = 0
            live += is_put
            if main <= compact_revision:
                compacted.append(is_put)
                newest[key] = len(compacted) << 1 | is_put
            else:
                newest[key] = int(is_put)
    return compacted, live


class HashFeed:
    """An incremental HashKV computation that processes one page at a time.

    `kept` has one byte for each record at or below the compact revision, in order, which indicates whether to hash that
    record. It represents the `keep` set described in the module docstring. Pass None if that set is empty.
    """

    def __init__(
        self, at: Revision, compact_revision: Revision, kept: bytearray | None, rule: HashRule = CURRENT_RULE
    ) -> None:
        self._at = at
        self._compact = compact_revision
        self._kept = kept
        self._rule = rule
        self._position = 0
        self._checksum = EMPTY_HASH

    def feed(self, data: Buffer, spans: list[Span]) -> None:
        """Add the next records to the hash. `spans` holds their offsets in `data`."""
        at, compact, kept, position = self._at, self._compact, self._kept, self._position
        checksum = self._checksum
        run_start = run_end = 0
        for _, key_start, value_start, value_end in spans:
            main = int.from_bytes(data[key_start : key_start + 8], "big")
            if main <= compact:
                if kept is not None and position == len(kept):
                    raise FormatError("records are not in revision order", offset=0)
                wanted = main <= at and (kept is None or bool(kept[position]))
                position += 1
                if (
                    wanted
                    and main == compact
                    and self._rule.skips_tombstone_at_compaction
                    and value_start - key_start == mvcc.TOMBSTONE_KEY_SIZE
                ):
                    wanted = False
            else:
                wanted = main <= at
            if not wanted:
                continue
            if key_start == run_end:
                run_end = value_end
            else:
                if run_end:
                    checksum = extend(checksum, data[run_start:run_end])
                run_start, run_end = key_start, value_end
        if run_end:
            checksum = extend(checksum, data[run_start:run_end])
        self._position = position
        self._checksum = checksum

    def result(self) -> HashKV:
        """Return the HashKV. Call this after feeding the last page."""
        return HashKV(self._checksum, self._at, self._compact)


def feed_hash(
    pages: Pages,
    at: Revision,
    compact_revision: Revision,
    kept: bytearray | None,
    rule: HashRule = CURRENT_RULE,
) -> HashKV:
    """Compute the HashKV of `pages` when the caller already knows which records survive compaction. See `HashFeed` for
    the format of `kept`.
    """
    feed = HashFeed(at, compact_revision, kept, rule)
    for data, spans in pages():
        feed.feed(data, spans)
    return feed.result()


def compact_revision_of(scheduled: Revision | None, finished: Revision | None) -> Revision:
    """Return the effective compact revision: the higher of `scheduled` and `finished`, or -1 if both are None."""
    return max(scheduled or NO_COMPACTION, finished or NO_COMPACTION)
