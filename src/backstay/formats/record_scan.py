"""One pass over bucket `key`: counts its records, and reports every finding about them.

The strongest offline proof that nothing is missing is density (etcd-files section 8.1): above the compact revision, every main
revision has at least one record, because each writing transaction takes the next number, and nothing above the compact revision
is ever deleted. A torn copy with 3 of 4,500 records can pass the structure checks, but not this check.

The survey also finds version gaps. When etcd starts, it takes a key's version and create revision from the key's first record, and
only counts the later ones. So each record must follow from the one before it in the file, also below the compact revision:

    records of a key in the file     version 1, version 6     etcd's next put stores version 3, not 7

The caller reads the file and passes the leaves in key order. The survey keeps one dictionary entry for each user key, and one byte
for each compacted record.
"""

import contextlib
import functools
import re
from collections.abc import Iterable
from dataclasses import dataclass

from backstay.errors import FormatError
from backstay.errors.findings import Finding, FindingKind
from backstay.formats.bbolt import Buffer, Database
from backstay.formats.hashkv import RecordPage, Span
from backstay.text.values import NO_COMPACTION, Revision
lazy from backstay.findings.catalogue import catalogue
lazy from backstay.findings.etcd_files import (
    RECORD_INCONSISTENT,
    RECORD_INVALID,
    RECORD_UNUSUAL,
    REVISION_GAP,
    REVISION_KEY_INVALID,
    TOMBSTONE_STRAY,
    VERSION_GAP,
)
lazy from backstay.formats import mvcc, protowire, schema

MAX_FINDINGS = 100
"""The most findings of one kind. If there are more problems, the last finding gives their number."""

# create, mod, version as varints, then the length of the value if there is one: the fields of every ordinary put.
_PUT_FIELDS = re.compile(
    rb"\x10([\x80-\xff]*[\x00-\x7f])\x18([\x80-\xff]*[\x00-\x7f])\x20([\x80-\xff]*[\x00-\x7f])"
    rb"(?:\x2a([\x80-\xff]*[\x00-\x7f]))?",
    re.DOTALL,
)


@dataclass(slots=True)
class KeyspaceTotals:
    """The counts of the survey."""

    record_count: int = 0
    tombstone_count: int = 0
    live_key_count: int = 0
    last_revision: int = 0
    has_empty_key: bool = False
    """Whether the record with which a restore raises the revision is among the live keys. etcd's `snapshot status` counts it."""
    last_version_gap: int = 0
    """The revision of the newest record that a version gap separates from the record before it; 0 if there is no gap."""

    @property
    def key_count(self) -> int:
        """How many keys a client can read."""
        return self.live_key_count - self.has_empty_key


# The newest record of each user key is stored as one integer, because there are millions of them:
# position among the compacted records + 1 (0: newer than the compaction) | create revision | version | whether it is a put.
_VERSION_SHIFT = 1
_CREATE_SHIFT = 41
_POSITION_SHIFT = 105
_LIFE_MASK = (1 << _POSITION_SHIFT) - 1
_NEXT_VERSION = 1 << _VERSION_SHIFT
_LEFT = 2
"""A value in `_kept`: the compaction keeps this put, but a later record replaces it."""


class KeyspaceSurvey:
    """Feed it every leaf of bucket `key` in order, then read `totals`, `findings`, `kept` and `live_leases`."""

    def __init__(self, compact_revision: Revision) -> None:
        self.findings: list[Finding] = []
        self.totals = KeyspaceTotals()
        self._compact = compact_revision
        self._floor = max(compact_revision, 1)
        self._counts: dict[str, int] = {}
        self._previous_main = 0
        self._previous_sub = 0
        self._newest: dict[bytes, int] = {}
        self._kept = bytearray()
        self._leases: dict[bytes, int] = {}
        self._keys_with_gaps: dict[bytes, None] = {}
        self._numbers = _short_numbers()

    def feed(self, data: Buffer, spans: list[Span]) -> None:
        """Add the next records; `spans` are positions in `data`."""
        self.feed_pages((RecordPage(data, spans),))

    def feed_pages(self, pages: Iterable[RecordPage]) -> None:
        """Add the next pages of records. One call with many pages is faster than many calls.

        The loop itself handles only ordinary records: puts without a lease, with a key of less than 128 bytes.
        All other records, and everything that looks wrong, go through `_feed_unusual`.
        """
        unpack = mvcc.REVISION_STRUCT.unpack_from
        match_put = _PUT_FIELDS.match
        newest = self._newest
        short_numbers = self._numbers
        compact, floor, leases = self._compact, self._floor, self._leases
        previous_main, previous_sub = self._previous_main, self._previous_sub
        totals = self.totals
        for data, spans in pages:
            for _, key_start, value_start, value_end in spans:
                size = value_start - key_start
                if size != 17 and size != 18:
                    self._report(
                        REVISION_KEY_INVALID, "record", f"the record's revision is {size} bytes, expected 17 or 18"
                    )
                    continue
                main, separator, sub = unpack(data, key_start)
                if separator != 0x5F or main > mvcc.MAX_REVISION or sub > mvcc.MAX_REVISION:
                    self._report(
                        REVISION_KEY_INVALID,
                        "record",
                        f"invalid revision (hex): {data[key_start:value_start].hex()}",
                    )
                    continue
                if main > floor and (sub or main != previous_main + 1):
                    self._check_density(main, sub, previous_main, previous_sub)
                previous_main, previous_sub = main, sub
                totals.record_count += 1
                first = value_start + 2
                if first > value_end or data[value_start] != 0x0A:
                    self._feed_unusual(data, main, key_start, value_start, value_end)
                    continue
                key_end = first + data[value_start + 1]
                if size != 17 or key_end > value_end or key_end - first > 0x7F:
                    self._feed_unusual(data, main, key_start, value_start, value_end)
                    continue
                found = match_put(data, key_end, value_end)
                if not found:
                    self._feed_unusual(data, main, key_start, value_start, value_end)
                    continue
                create_bytes, mod_bytes, version_bytes, length_bytes = found.groups()
                end = found.end()
                if length_bytes:
                    end += short_numbers.get(length_bytes) or _number(length_bytes)
                mod = short_numbers.get(mod_bytes) or _number(mod_bytes)
                if end != value_end or mod != main:
                    self._feed_unusual(data, main, key_start, value_start, value_end)
                    continue
                create = mod if create_bytes == mod_bytes else short_numbers.get(create_bytes) or _number(create_bytes)
                version = short_numbers.get(version_bytes) or _number(version_bytes)
                key = data[first:key_end]
                life = create << _CREATE_SHIFT | version << _VERSION_SHIFT | 1
                before = newest.get(key)
                if before is None:
                    if create != main or version != 1:
                        self._check_continuity(main, key, None, create, version)
                else:
                    if before & _LIFE_MASK != life - _NEXT_VERSION:
                        self._check_continuity(main, key, before, create, version)
                    if before > _LIFE_MASK:
                        self._kept[(before >> _POSITION_SHIFT) - 1] = _LEFT if main > compact and before & 1 else 0
                if main <= compact:
                    self._kept.append(1)
                    life |= len(self._kept) << _POSITION_SHIFT
                newest[key] = life
                if leases:
                    leases.pop(key, None)
        self._previous_main, self._previous_sub = previous_main, previous_sub

    def _feed_unusual(self, data: Buffer, main: int, key_start: int, value_start: int, value_end: int) -> None:
        """Handle a tombstone, a record with a lease or a long key, the empty value of a revision bump, or damage."""
        tombstone = value_start - key_start == mvcc.TOMBSTONE_KEY_SIZE
        try:
            mvcc.decode_revision(data[key_start:value_start])
        except FormatError as problem:
            self._report(REVISION_KEY_INVALID, f"revision {main}", problem.what)
            return
        try:
            item = mvcc.decode_key_value(data[value_start:value_end])
        except FormatError as problem:
            self._report(RECORD_INVALID, f"revision {main}", problem.what)
            if main <= self._compact:
                self._kept.append(not tombstone)
            return
        if value_start == value_end:
            if tombstone:
                self._report(RECORD_INCONSISTENT, f"revision {main}", "the tombstone record is missing its key")
            # The empty record of a revision bump: a put of the empty key, which no range returns.
            self._remember(main, b"", not tombstone, main, 1)
            return
        if not item.key:
            self._report(RECORD_INCONSISTENT, f"revision {main}", "the record is missing its key")
        if mvcc.encode_key_value(item) != data[value_start:value_end]:
            self._report(RECORD_UNUSUAL, f"revision {main}", "the record does not use the standard etcd encoding")
        before = self._newest.get(item.key)
        if tombstone:
            self.totals.tombstone_count += 1
            if item != mvcc.KeyValue(item.key):
                self._report(
                    RECORD_INCONSISTENT, f"revision {main}", "the tombstone record contains data other than the key"
                )
            if (before is None or not before & 1) and main > self._compact:
                self._report(
                    TOMBSTONE_STRAY, f"revision {main}", f"the record deletes {_shown(item.key)}, which did not exist"
                )
            elif before is not None and not before & 1:
                self._note_gap(main, item.key)  # etcd leaves the second deletion out of its index, so watches miss it
            self._leases.pop(item.key, None)
            self._remember(main, item.key, False, 0, 0)
            return
        if item.mod_revision != main:
            self._report(RECORD_INCONSISTENT, f"revision {main}", f"the record has mod revision {item.mod_revision}")
        self._check_continuity(main, item.key, before, item.create_revision, item.version)
        self._leases.pop(item.key, None)
        if item.lease:
            self._leases[item.key] = item.lease
        self._remember(main, item.key, True, item.create_revision, item.version)

    def _remember(self, main: int, key: bytes, is_put: bool, create: int, version: int) -> None:
        before = self._newest.get(key)
        if before is not None and before > _LIFE_MASK:
            self._kept[(before >> _POSITION_SHIFT) - 1] = _LEFT if main > self._compact and before & 1 else 0
        # Damaged numbers must not overflow into the neighbouring fields; valid ones fit.
        create = max(0, min(create, mvcc.MAX_REVISION))
        version = max(0, min(version, (1 << (_CREATE_SHIFT - _VERSION_SHIFT)) - 1))
        life = create << _CREATE_SHIFT | version << _VERSION_SHIFT | is_put
        if main <= self._compact:
            self._kept.append(is_put)
            life |= len(self._kept) << _POSITION_SHIFT
        self._newest[key] = life

    def _check_continuity(self, main: int, key: bytes, before: int | None, create: int, version: int) -> None:
        """Check that a put continues the put before it, starts again after a deletion, or is the first one after a compaction."""
        begins = create == main and version == 1
        plausible = 1 <= create <= main and version >= 1 and (version == 1) == (create == main)
        if before is None:
            right = plausible if self._compact > 1 else begins
        elif before & 1:
            right = (before & _LIFE_MASK) + _NEXT_VERSION == create << _CREATE_SHIFT | version << _VERSION_SHIFT | 1
        else:
            right = begins
        if right:
            return
        if before is not None and plausible and self._compact > 1:
            self._note_gap(main, key)
        # Records can be missing after a compacted one. Otherwise etcd has miscounted, which looks exactly like damage.
        if before is None or before <= _LIFE_MASK or not plausible:
            self._report(
                RECORD_INCONSISTENT,
                f"revision {main}",
                f"this record has create revision {create} and version {version}, which is inconsistent with the "
                "earlier records for the same key",
            )

    def _note_gap(self, main: int, key: bytes) -> None:
        self.totals.last_version_gap = main
        self._keys_with_gaps[key] = None

    def _check_density(self, main: int, sub: int, previous_main: int, previous_sub: int) -> None:
        """Report missing revisions above the compact revision: main revisions, and sub revisions inside a main revision."""
        if main == previous_main:
            if sub != previous_sub + 1:
                self._report(REVISION_GAP, f"revision {main}", f"sub revision {sub} follows {previous_sub}")
            return
        expected = max(previous_main, self._floor) + 1
        if main > expected:
            missing = f"revision {expected} is" if main == expected + 1 else f"revisions {expected} to {main - 1} are"
            self._report(REVISION_GAP, "bucket key", f"{missing} missing before {main}")
        if sub:
            self._report(REVISION_GAP, f"revision {main}", f"the first sub revision is {sub}, expected 0")

    def finish(self) -> KeyspaceTotals:
        """Call this after the last leaf; it completes `totals` and `findings`."""
        totals = self.totals
        totals.last_revision = self._previous_main
        totals.live_key_count = sum(life & 1 for life in self._newest.values())
        totals.has_empty_key = bool(self._newest.get(b"", 0) & 1)
        for code, count in self._counts.items():
            if count > MAX_FINDINGS:
                last = max(i for i, finding in enumerate(self.findings) if finding.code == code)
                kind = catalogue()[code]
                self.findings[last] = kind.at(
                    "bucket key", f"additional problems of this type: {count - MAX_FINDINGS + 1}"
                )
        if keys := self._keys_with_gaps:
            evidence = f"keys with version gaps: {len(keys)}, starting with {_shown(next(iter(keys)))}"
            self.findings.append(VERSION_GAP.at("bucket key", evidence))
        return totals

    @property
    def kept(self) -> bytearray:
        """For each compacted record, 1 if it is the newest record of its key and a put, else 0.

        Pass this to `feed_hash` for the last revision. If no key is live, it has 1 for each record that the compaction keeps: then
        HashKV's rule skips none of these records.
        """
        is_anything_live = any(life & 1 for life in self._newest.values())
        return self._kept.replace(b"\2", b"\0" if is_anything_live else b"\1")

    def live_leases(self) -> set[int]:
        """The ids of leases that have live keys."""
        return set(self._leases.values())

    def _report(self, kind: FindingKind, subject: str, evidence: str) -> None:
        count = self._counts.get(kind.code, 0) + 1
        self._counts[kind.code] = count
        if count <= MAX_FINDINGS:
            self.findings.append(kind.at(subject, evidence))


@functools.cache
def _short_numbers() -> dict[bytes, int]:
    """Every varint of one and two bytes: nearly all versions and lengths, and the revisions of a new store."""
    numbers = {bytes((n,)): n for n in range(0x80)}
    numbers.update((bytes((n & 0x7F | 0x80, n >> 7)), n) for n in range(0x80, 0x4000))
    return numbers


def _number(encoded: bytes) -> int:
    """The number in a complete varint; nearly every revision has three or four bytes."""
    size = len(encoded)
    if size == 3:
        return encoded[0] & 0x7F | (encoded[1] & 0x7F) << 7 | encoded[2] << 14
    if size == 4:
        return encoded[0] & 0x7F | (encoded[1] & 0x7F) << 7 | (encoded[2] & 0x7F) << 14 | encoded[3] << 21
    if size > 10:
        return -1
    return protowire.signed64(protowire.read_varint(encoded, 0, size)[0])


def _shown(key: bytes) -> str:
    return repr(key[:40].decode("utf-8", "backslashreplace")) + ("..." if len(key) > 40 else "")


def compact_revision_from(markers: Iterable[bytes]) -> Revision:
    """The compact revision from the two markers in bucket `meta`; damaged markers count as absent."""
    revision = NO_COMPACTION
    for marker in markers:
        try:
            revision = max(revision, Revision(mvcc.decode_revision(marker).main))
        except FormatError:
            continue
    return revision


def stored_compact_revision(database: Database) -> Revision:
    """The compact revision of a database; damaged markers count as absent."""
    markers = []
    for name in (schema.SCHEDULED_COMPACT, schema.FINISHED_COMPACT):
        with contextlib.suppress(FormatError):
            bucket = database.bucket(schema.META)
            if bucket is not None and (marker := bucket.get(name)) is not None:
                markers.append(marker)
    return compact_revision_from(markers)


# --- findings ---
