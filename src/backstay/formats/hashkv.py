"""HashKV, the hash with which members of a cluster compare their keys at any revision (etcd-files section 4).

    compact = max(finished, scheduled compact revision), -1 if neither exists
    keep    = for every user key its newest record with main <= at, if that record is a put
    hash    = CRC-32C of "key", then of the key bytes and value bytes of each record in order, without these records:
                main > at
                main <= compact, not in keep (unless keep is empty)
                tombstones with main == compact                   (releases from 3.4.34, 3.5.16, 3.6.0)

    empty store                                                          1084519789
    {a,2,2,1,"1"} {b,3,3,1,"2"} {a,2,4,2,"3"} deleted b                  at 2..5: 2587454935 1827592406 2069675932 1125682900

The hash depends on the compact revision: two hashes are comparable only at the same revision *and* the same compact revision.
It covers neither leases nor users, alarms or members. Records that a compaction deletes are never hashed (`hash_kv` makes sure
of that if `keep` is empty). So a file can also give the hash for a *later* compact revision than its own; this is how a
snapshot is compared with a member that has compacted in the meantime.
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
"""(flags, key start, value start, value end) of one element."""


class RecordPage(NamedTuple):
    """Some consecutive records of bucket `key`: `spans` are positions in `data`."""

    data: Buffer
    spans: list[Span]


Pages = Callable[[], Iterable[RecordPage]]
"""Yields all records in key order, from the start, each time it is called."""

EMPTY_HASH = crc32c(b"key")


@dataclass(frozen=True, slots=True)
class HashRule:
    """How a release computes HashKV."""

    skips_tombstone_at_compaction: bool
    answers_at_compact_revision: bool


_NEWEST_PATCH = 1 << 30

CURRENT_RULE = HashRule(skips_tombstone_at_compaction=True, answers_at_compact_revision=True)


def rule_of(version: str) -> HashRule:
    """The rule of an etcd release such as `3.5.1`; `3.5` means its newest patch release."""
    line, patch = _release_of(version)
    if line <= (3, 4):
        return HashRule(patch >= 34, patch >= 27)
    if line == (3, 5):
        return HashRule(patch >= 16, patch >= 10)
    return CURRENT_RULE


def stores_hashes(version: str) -> bool:
    """Whether a release keeps the hashes of its last compactions.

    3.5.5 to 3.5.9 do so too, but they store a wrong hash after a compaction that a restart has interrupted.
    """
    return _release_of(version) >= ((3, 5), 10)


def _release_of(version: str) -> tuple[tuple[int, ...], int]:
    numbers = tuple(int(part) for part in re.findall(r"\d+", version)[:3])
    return numbers[:2], numbers[2] if len(numbers) > 2 else _NEWEST_PATCH


@dataclass(frozen=True, slots=True)
class HashKV:
    """The hash, its revision, and the compact revision on which it depends."""

    hash: int
    revision: Revision
    compact_revision: Revision


def user_key(data: Buffer, start: int, end: int) -> bytes:
    """The user key in the KeyValue at data[start:end]; b"" for an empty value. Raises `FormatError`."""
    if start == end:
        return b""
    if data[start] == 0x0A:  # field 1, bytes: what every release writes first
        length = data[start + 1] if start + 1 < end else 0x80
        first = start + 2
        if length >= 0x80 and start + 2 < end and data[start + 2] < 0x80:
            length, first = length & 0x7F | data[start + 2] << 7, start + 3
        if length < 0x4000 and first + length <= end and (data[first - 1] < 0x80):
            return data[first : first + length]
    return mvcc.decode_key_value(data[start:end]).key


def check_revision(at: int, current: Revision, compact_revision: Revision, rule: HashRule = CURRENT_RULE) -> Revision:
    """The revision for `at` (0: the current one). Raises `RevisionFuture` or `RevisionCompacted`."""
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
    """The HashKV of the records in `pages` at revision `at`, which the caller has checked with `check_revision`.

    It takes two passes, and one entry in memory for each user key with a record at or below `at`. With `is_compacting`, it is the
    hash that etcd stores while it compacts at `at`: `keep` then also has the tombstones of `at`, so it is not empty.
    """
    kept, live = _kept_positions(pages, at, compact_revision)
    if not live and not is_compacting:
        # `keep` is empty, so the rule would skip nothing, not even records that a compaction deletes. The new `kept` skips them.
        kept, _ = _kept_positions(pages, compact_revision, compact_revision)
    return feed_hash(pages, at, compact_revision, kept, rule)


def _kept_positions(pages: Pages, at: Revision, compact_revision: Revision) -> tuple[bytearray, int]:
    """For each record at or below the compact revision, in order: 1 if it is the newest of its key at `at`, and a put.

    Also returns the number of user keys that exist at `at`.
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
            # The lowest bit is the put flag; the rest is the position + 1, or 0 for "newer than the compaction".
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
    """Computes the hash, page by page.

    `kept` has one byte for each record at or below the compact revision, in order: whether the record is in the set `keep` (see
    the top of this module). None means that the set is empty.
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
        """The next records: `spans` are positions in `data`."""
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
        """The HashKV, after the last page."""
        return HashKV(self._checksum, self._at, self._compact)


def feed_hash(
    pages: Pages,
    at: Revision,
    compact_revision: Revision,
    kept: bytearray | None,
    rule: HashRule = CURRENT_RULE,
) -> HashKV:
    """Compute the hash over `pages`, for callers that already have `kept` (see `HashFeed`)."""
    feed = HashFeed(at, compact_revision, kept, rule)
    for data, spans in pages():
        feed.feed(data, spans)
    return feed.result()


def compact_revision_of(scheduled: Revision | None, finished: Revision | None) -> Revision:
    """The compact revision that a server uses: the higher of the two, or -1 if both are None."""
    return max(scheduled or NO_COMPACTION, finished or NO_COMPACTION)
