"""Scans etcd's `key` bucket in one pass to count and validate its key-value records.

The strongest offline check for missing data is revision continuity (etcd-files section 8.1). Above the compact
revision, every main revision must have at least one record, because each write transaction takes the next number and no
record above the compact revision is ever deleted. A torn copy with 3 of 4,500 records can pass the structural checks,
but fails this one.

The scan also detects version gaps. At startup, etcd reads a key's version and create revision from its first record and
merely counts the later records. Each record must therefore follow from the key's previous record in the file, even
below the compact revision:

    records of a key in the file     version 1, version 6     etcd's next put stores version 3, not 7

The caller reads the file and passes in the leaf pages in key order. The scan uses one dictionary entry per user key and
one byte per compacted record.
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
"""The maximum number of findings of each kind. If there are more, the last finding reports how many were omitted."""

# Matches the fields of a typical put: create revision, mod revision and version as varints, followed by the value
# length if there is a value.
_PUT_FIELDS = re.compile(
    rb"\x10([\x80-\xff]*[\x00-\x7f])\x18([\x80-\xff]*[\x00-\x7f])\x20([\x80-\xff]*[\x00-\x7f])"
    rb"(?:\x2a([\x80-\xff]*[\x00-\x7f]))?",
    re.DOTALL,
)


@dataclass(slots=True)
class KeyspaceTotals:
    """The totals collected by a scan of etcd's `key` bucket."""

    record_count: int = 0
    tombstone_count: int = 0
    live_key_count: int = 0
    last_revision: int = 0
    has_empty_key: bool = False
    """Whether the live keys include the empty key, which a restore writes to bump the revision. etcd's
    `snapshot status` counts this key.
    """
    last_version_gap: int = 0
    """The latest revision at which a gap was noted in a key's history, or 0. A gap is a skipped version number or a
    repeated deletion in a compacted database.
    """

    @property
    def key_count(self) -> int:
        """The number of keys visible to clients."""
        return self.live_key_count - self.has_empty_key


# There can be millions of user keys, so each key's latest record is packed into one integer to save memory. From the
# highest bits to the lowest, it contains:
# * the record's 1-based index in the `_kept` array, or 0 if it is newer than the compact revision
# * the create revision
# * the version
# * a flag that is set for a put
_VERSION_SHIFT = 1
_CREATE_SHIFT = 41
_POSITION_SHIFT = 105
_LIFE_MASK = (1 << _POSITION_SHIFT) - 1
_NEXT_VERSION = 1 << _VERSION_SHIFT
_LEFT = 2
"""The value in the `_kept` array for a put that survives compaction but has been superseded by a change after the
compact revision.
"""


class KeyspaceSurvey:
    """A consistency check of etcd's `key` bucket.

    Feed it every leaf page in order and call `finish`. Then read `totals`, `findings`, `kept` and `live_leases`.
    """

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
        """Scan the next records. `spans` holds their offsets in `data`."""
        self.feed_pages((RecordPage(data, spans),))

    def feed_pages(self, pages: Iterable[RecordPage]) -> None:
        """Scan the next pages of records. One call with many pages is faster than many separate calls.

        The loop handles the common case: a put without a lease whose key is shorter than 128 bytes. Most other records
        are passed to `_feed_unusual`.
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
        """Handle a record that the fast path does not cover: a tombstone, a put with a lease or a long key, a revision
        bump or a corrupt record.
        """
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
            # A revision bump writes an empty record. Treat it as a put of the empty key, which no range request
            # returns.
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
                # The key was deleted twice in a row. etcd omits the second deletion from its index, so watches do not
                # see it.
                self._note_gap(main, item.key)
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
        # Clamp the numbers so that corrupt values cannot overflow into adjacent bit fields. Valid values always fit.
        create = max(0, min(create, mvcc.MAX_REVISION))
        version = max(0, min(version, (1 << (_CREATE_SHIFT - _VERSION_SHIFT)) - 1))
        life = create << _CREATE_SHIFT | version << _VERSION_SHIFT | is_put
        if main <= self._compact:
            self._kept.append(is_put)
            life |= len(self._kept) << _POSITION_SHIFT
        self._newest[key] = life

    def _check_continuity(self, main: int, key: bytes, before: int | None, create: int, version: int) -> None:
        """Check that a put's create revision and version are consistent with the key's history.

        After a put, the create revision normally stays the same and the version increases by 1. After a deletion, the
        version restarts at 1. The exception is a record whose predecessors may have been removed by compaction.
        """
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
        # Only warn about a gap in a key's version numbers if the previous record is at or below the compact revision,
        # because compaction may have removed the records in between. Report any other gap as an error: etcd may only
        # have miscounted the versions, but that looks the same as corruption.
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
        """Report gaps in the main revisions and sub-revisions above the compact revision."""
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
        """Finalise `totals` and `findings`. Call this after feeding the last leaf page."""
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
        """The flags that `feed_hash` needs to compute the HashKV of the latest revision.

        There is one flag for each record at or below the compact revision, and it is 1 if the record must be hashed.
        Normally, these are the puts that are the latest version of their key. If there are no live keys, they are all
        the records that survive compaction.
        """
        is_anything_live = any(life & 1 for life in self._newest.values())
        return self._kept.replace(b"\2", b"\0" if is_anything_live else b"\1")

    def live_leases(self) -> set[int]:
        """Return the IDs of the leases that are attached to live keys."""
        return set(self._leases.values())

    def _report(self, kind: FindingKind, subject: str, evidence: str) -> None:
        count = self._counts.get(kind.code, 0) + 1
        self._counts[kind.code] = count
        if count <= MAX_FINDINGS:
            self.findings.append(kind.at(subject, evidence))


@functools.cache
def _short_numbers() -> dict[bytes, int]:
    """Return a lookup table of all one-byte and two-byte varints. It covers nearly all versions and lengths, and the
    revisions of a new database.
    """
    numbers = {bytes((n,)): n for n in range(0x80)}
    numbers.update((bytes((n & 0x7F | 0x80, n >> 7)), n) for n in range(0x80, 0x4000))
    return numbers


def _number(encoded: bytes) -> int:
    """Decode a complete varint. The fast paths are for three and four bytes, the size of nearly every revision."""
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
    """Return the compact revision from the two compaction markers in the `meta` bucket, ignoring corrupt markers."""
    revision = NO_COMPACTION
    for marker in markers:
        try:
            revision = max(revision, Revision(mvcc.decode_revision(marker).main))
        except FormatError:
            continue
    return revision


def stored_compact_revision(database: Database) -> Revision:
    """Read the compact revision of a database, ignoring corrupt compaction markers."""
    markers = []
    for name in (schema.SCHEDULED_COMPACT, schema.FINISHED_COMPACT):
        with contextlib.suppress(FormatError):
            bucket = database.bucket(schema.META)
            if bucket is not None and (marker := bucket.get(name)) is not None:
                markers.append(marker)
    return compact_revision_from(markers)


# --- findings ---
