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

_NOTHING_COVERS = "no checksum covers these bytes, and the new value looks valid"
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
    UndetectedBytes("bucket sequence", 80, 80, "a counter of bbolt that etcd never uses"),
    UndetectedBytes("value", 903, 903, _NOTHING_COVERS),
    UndetectedBytes(
        "key name",
        560,
        453,
        "the name of a key in etcd; `verify` notices a change only if the key has other records to compare with",
    ),
    UndetectedBytes(
        "version",
        27,
        0,
        "none in this file; but if a compaction has left only one record of a key, `verify` cannot recount its writes",
    ),
    UndetectedBytes(
        "revision key",
        513,
        22,
        "the revision under which a record is stored; a compaction leaves gaps between revisions, so a changed number "
        "can look valid",
    ),
    UndetectedBytes("lease: a value", 13, 2, "the time to live; " + _NOTHING_COVERS),
    UndetectedBytes("members: a value", 120, 69, "names and URLs; " + _NOTHING_COVERS),
    UndetectedBytes("authUsers: a value", 34, 20, "password hash and names of roles; " + _NOTHING_COVERS),
    UndetectedBytes("authRoles: a value", 18, 5, "type and keys of a permission; " + _NOTHING_COVERS),
    UndetectedBytes("auth: authRevision", 8, 8, "a counter; " + _NOTHING_COVERS),
    UndetectedBytes("cluster: clusterVersion", 5, 2, "a release of etcd; " + _NOTHING_COVERS),
    UndetectedBytes("meta: storageVersion", 5, 2, "a release of etcd; " + _NOTHING_COVERS),
    UndetectedBytes(
        "meta: consistent_index", 8, 8, "only the write-ahead log shows the right index; a restore writes a new value"
    ),
    UndetectedBytes("meta: term", 8, 8, "only the write-ahead log shows the right term; a restore writes a new value"),
    UndetectedBytes(
        "meta: confState",
        52,
        10,
        "this entry is JSON, and a field with a changed name just looks like an unknown field; "
        "a restore writes a new value",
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
# What verify cannot see

A snapshot ends with a SHA-256. With it, `backstay snapshot verify` detects a change of any byte. But a copy of etcd's
database file has no SHA-256, and someone who changes a snapshot on purpose can compute a new one. In these two cases,
`verify` can only check that the content is consistent, and some changes remain undetected.

The table lists these changes. We took a small snapshot with every kind of content, and changed one bit in each of its
{seen} bytes, one byte at a time (`tests/corrupt/unseen_bytes.py`). The test treated the SHA-256 as correct each time.

bbolt is the library that writes etcd's database. The file consists of pages; the first two, the meta pages, are its header.
A record is one version of one key.

The database has named sections, the buckets. In the table below, "auth: authRevision" means the entry `authRevision` in the
bucket `auth`, and "lease: a value" means the content of any entry in the bucket `lease`.

| kind of byte | bytes | undetected changes | reason |
| --- | ---: | ---: | --- |
{rows}

In this test, `verify` detected every change of the other kinds of bytes: page headers, element tables, bucket names and roots,
revisions after the last compaction, `create_revision`, `mod_revision`, lease ids, compaction markers, alarms.

Two comparisons can find changed content that `verify` misses:

* Compare the HASH of `snapshot status` with the HASH that you noted when the file was saved.
* Compare the HashKV (`backstay hashkv`) with that of another member or another copy, at the same revision and the same
  compact revision. HashKV covers keys and values, but not leases, users and members.

Two more problems cannot be detected from a single file:

* If the newest records are missing, the file looks like an older snapshot.
* A member with etcd 3.5.0 to 3.5.2 could lose writes in a crash. `verify` warns if the file may come from such a release
  (`release-suspect`). Only a comparison with another member shows whether writes are missing.
"""


if __name__ == "__main__":
    PAGE.write_text(page())
