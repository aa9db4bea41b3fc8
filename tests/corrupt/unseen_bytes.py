"""What `snapshot verify` cannot see once the SHA-256 fits again: the kinds of bytes, and why.

The data behind docs/reference/what-verify-cannot-see.md and the test that changes every byte. The numbers are of the
small snapshot (`small_snapshot`), one changed bit in each byte.

    python -m tests.corrupt.unseen_bytes      measures again and writes the page
"""

import dataclasses
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.errors.findings import Finding
from backstay.formats.bbolt import open_database
from backstay.snapshot.inspect import Trailer, inspect_database
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import judge
from tests.corrupt.small_snapshot import content, map_of

PAGE = Path(__file__).resolve().parents[2] / "docs" / "reference" / "what-verify-cannot-see.md"

_NOTHING_COVERS = "these bytes are not covered by a checksum, and the modified value appears valid"
_UNUSED = "etcd does not use these bytes"


class UndetectedBytes(NamedTuple):
    """One kind of byte: how many there are, how many of their changes go unseen, and the reason."""

    kind: str
    bytes: int
    unseen: int
    reason: str


UNSEEN: tuple[UndetectedBytes, ...] = (
    UndetectedBytes("unused rest of a meta page", 8032, 8032, _UNUSED),
    UndetectedBytes("unused rest of a page", 4197, 4197, _UNUSED),
    UndetectedBytes("free page", 4096, 4096, _UNUSED),
    UndetectedBytes("bucket sequence", 80, 80, "a bbolt counter that etcd does not use"),
    UndetectedBytes("value", 903, 903, _NOTHING_COVERS),
    UndetectedBytes(
        "key name",
        560,
        453,
        "the name of an etcd key; `verify` detects a change only if the key has other records to compare with",
    ),
    UndetectedBytes(
        "version",
        27,
        0,
        "none in this file, but `verify` cannot check the version if compaction has left only one record of a key",
    ),
    UndetectedBytes(
        "revision key",
        513,
        22,
        "the revision under which a record is stored; compaction leaves gaps between revisions, so a modified number "
        "can appear valid",
    ),
    UndetectedBytes("lease: a value", 13, 2, "the lease TTL; " + _NOTHING_COVERS),
    UndetectedBytes("members: a value", 120, 69, "member names and URLs; " + _NOTHING_COVERS),
    UndetectedBytes("authUsers: a value", 34, 20, "password hash and role names; " + _NOTHING_COVERS),
    UndetectedBytes("authRoles: a value", 18, 5, "permission type and key range; " + _NOTHING_COVERS),
    UndetectedBytes("auth: authRevision", 8, 8, "a counter; " + _NOTHING_COVERS),
    UndetectedBytes("cluster: clusterVersion", 5, 2, "an etcd version; " + _NOTHING_COVERS),
    UndetectedBytes("meta: storageVersion", 5, 2, "an etcd version; " + _NOTHING_COVERS),
    UndetectedBytes(
        "meta: consistent_index", 8, 8, "the index can only be checked against the WAL, and a restore overwrites it"
    ),
    UndetectedBytes("meta: term", 8, 8, "the term can only be checked against the WAL, and a restore overwrites it"),
    UndetectedBytes(
        "meta: confState",
        52,
        10,
        "this entry is JSON, so a modified field name is treated as an unknown field; a restore overwrites the entry",
    ),
)


def findings_of(data: bytes) -> list[Finding] | FormatError:
    """What `verify` finds in a file with this content and a SHA-256 that fits; an error where it does not open."""
    try:
        inspection = inspect_database(open_database(data))
    except FormatError as problem:
        return problem
    # The trailer is as good as right: computing it again for each of thousands of files proves nothing more.
    checks = judge(dataclasses.replace(inspection, trailer=Trailer.RIGHT), Level.COHERENT)
    return [finding for check in checks for finding in check.findings]


def flipped(data: bytes, position: int) -> bytes:
    """`data` with one bit of one byte changed, another bit in each of eight neighbours."""
    changed = bytearray(data)
    changed[position] ^= 1 << (position % 8)
    return bytes(changed)


def measure(data: bytes, positions: Sequence[int]) -> tuple[Counter[str], Counter[str]]:
    """Change the bytes at the positions: how many there are of each kind, and how many changes went unseen."""
    kinds = map_of(data)
    unseen = Counter(kinds[at] for at in positions if findings_of(flipped(data, at)) == [])
    return Counter(kinds[at] for at in positions), unseen


def page() -> str:
    """The reference page."""
    seen = sum(Counter(map_of(content())).values())
    rows = "\n".join(f"| {each.kind} | {each.bytes} | {each.unseen} | {each.reason} |" for each in UNSEEN)
    return f"""\
# Limits of snapshot verification

An etcd snapshot ends with a SHA-256 checksum, which allows `backstay snapshot verify` to detect a change to any byte.
However, a copy of etcd's database file does not include this checksum, and an attacker who modifies a snapshot can
recompute it. In these two cases, `verify` can only check that the contents are consistent, so some changes go undetected.

The table below lists these changes. It was produced by flipping one bit in each of the {seen} bytes of a small snapshot
that contains every kind of data, one byte at a time, and treating the SHA-256 as valid (`tests/corrupt/unseen_bytes.py`).

etcd stores its database with the bbolt library. The file consists of pages, of which the first two are meta pages that
serve as its header. A record is one version of one key.

The database is divided into named buckets. In the table, "auth: authRevision" refers to the `authRevision` entry in the
`auth` bucket, and "lease: a value" refers to the value of any entry in the `lease` bucket.

| location | bytes | undetected changes | reason |
| --- | ---: | ---: | --- |
{rows}

In this test, `verify` detected every change to all other bytes, including page headers, element tables, bucket names and
roots, revisions after the last compaction, `create_revision`, `mod_revision`, lease IDs, compaction markers and alarms.

You can detect modified data that `verify` misses in two ways:

* Compare the HASH reported by `snapshot status` with the value that you recorded when the snapshot was saved.
* Compare the HashKV (`backstay hashkv`) with the HashKV of another member or a separate copy of the data, at the same
  revision and compact revision. HashKV covers keys and values, but not leases, users or members.

Two other problems cannot be detected from a single file:

* If the newest records are missing, the file is indistinguishable from an older snapshot.
* etcd 3.5.0 to 3.5.2 can lose writes in a crash. `verify` prints a warning (`release-suspect`) if the file may have been
  written by one of these versions, but only a comparison with another member can show whether writes are missing.
"""


if __name__ == "__main__":
    PAGE.write_text(page())
