"""Build and parse the names of the files in a repository (docs/formats/repository.md, section 2). For example:

backstay.json
trust/0000000000000001
keys/20261124-3132333435363738/0f6c2a9be1d74c55.age
runs/5d1c9f3a77e2b014/state/2026/11/24/77aa01ce5f3a9c21-<sha256>
runs/5d1c9f3a77e2b014/log/0000/01/23/000000076b05a3c1-<sha256>      the 7th archive batch after backup 123
manifests/5d1c9f3a77e2b014/0000000000000001
"""

import re
from datetime import UTC, datetime
from typing import NamedTuple

lazy from backstay.crypto.object_encryption import EpochId, ObjectClass

DESCRIPTION = "backstay.json"
TRUST = "trust/"
KEYS = "keys/"
RUNS = "runs/"
MANIFESTS = "manifests/"
CONFIRMATIONS = "confirmations/"
WRITE_OFFS = "write-offs/"
RELEASES = "releases/"
RECORD = "record/"
DAMAGE_REPORTS = "damage/"
QUARANTINE = "quarantine/"
FORWARDING = "moved/"
SILENCES = "silences/"
PREFIXES = (
    TRUST,
    KEYS,
    RUNS,
    MANIFESTS,
    "gc/",
    "holds/",
    "pins/",
    "facts/",
    "proofs/",
    "tags/",
    CONFIRMATIONS,
    WRITE_OFFS,
    RELEASES,
    RECORD,
)

LINEAGE = "[0-9a-f]{16}"
SHA256 = "[0-9a-f]{64}"
REPOSITORY = "[0-9a-f]{32}"
_DIGITS = 16
_MANIFEST = re.compile(rf"manifests/({LINEAGE})/(?!0{{16}})([0-9]{{16}})")  # Sequence numbers start at 1.
_TRUST = re.compile(r"trust/([0-9]{16})")
_SLOT = re.compile(r"keys/([0-9]{8})-([0-9a-f]{16})/([0-9a-f]{16})\.([a-z0-9-]{1,32})")
_RUN = re.compile(
    rf"runs/({LINEAGE})/(base|state|history|log|entries|merged|companions)/[0-9]{{4}}/[0-9]{{2}}/[0-9]{{2}}/"
    rf"[0-9a-f]{{16}}-({SHA256})"
)
RUN = _RUN.pattern
_BATCH = re.compile(
    rf"runs/({LINEAGE})/log/(0[0-9]{{3}})/([0-9]{{2}})/([0-9]{{2}})/([0-9a-f]{{8}})([0-9a-f]{{8}})-{SHA256}"
)
_LAST_SECOND = 0xFFFF_FFFF


class BatchName(NamedTuple):
    """The fields encoded in the name of an archive batch, which can be read without a decryption key."""

    lineage: str
    root: int
    """The sequence number of the backup that the archive batch follows."""
    number: int
    """The 1-based position of the archive batch in its chain."""
    second: int
    """The last Unix timestamp recorded in the batch's metadata, or 0 if there is none."""


def trust(number: int) -> str:
    """Return the object name of trust document `number`."""
    return f"{TRUST}{number:0{_DIGITS}d}"


def trust_number(name: str) -> int | None:
    """Return the number in a trust document's name, or None if `name` is not a trust document."""
    found = _TRUST.fullmatch(name)
    return int(found[1]) if found else None


def slot(epoch: EpochId, recipient: str, kind: str) -> str:
    """Return the object name of the key slot that stores the key of `epoch` for a recipient."""
    return f"{KEYS}{epoch}/{recipient}.{kind}"


def slot_kind(name: str) -> str | None:
    """Return the recipient type in a key slot's name, or None if `name` is not a key slot."""
    found = _SLOT.fullmatch(name)
    return found[4] if found else None


def slot_epoch(name: str) -> EpochId | None:
    """Return the key epoch in a key slot's name, or None if `name` is not a key slot."""
    found = _SLOT.fullmatch(name)
    return EpochId(int(found[1]), bytes.fromhex(found[2])) if found else None


def slot_recipient(name: str) -> str | None:
    """Return the recipient ID in a key slot's name, or None if `name` is not a key slot."""
    found = _SLOT.fullmatch(name)
    return found[3] if found else None


def run(lineage: str, kind: ObjectClass, day: datetime, salt: bytes, sha256: str) -> str:
    """Return the object name for a data file written on `day`."""
    return f"{RUNS}{lineage}/{kind.label}/{day.astimezone(UTC):%Y/%m/%d}/{salt[:8].hex()}-{sha256}"


def batch(parts: BatchName, sha256: str) -> str:
    """Return the object name of an archive batch. It follows the pattern for data files, with the backup's sequence
    number in place of the date.
    """
    root, second = f"{parts.root:08d}", min(max(parts.second, 0), _LAST_SECOND)
    return f"{RUNS}{parts.lineage}/log/{root[:4]}/{root[4:6]}/{root[6:]}/{parts.number:08x}{second:08x}-{sha256}"


def parse_batch(name: str) -> BatchName | None:
    """Parse the name of an archive batch. Return None for other objects and for version 0.2 batches, whose names
    contain a date.
    """
    found = _BATCH.fullmatch(name)
    if found is None:
        return None
    return BatchName(found[1], int(found[2] + found[3] + found[4]), int(found[5], 16), int(found[6], 16))


def is_run(name: str) -> bool:
    """Check whether `name` is a valid data file name. Other software may have stored files in the same directory."""
    return _RUN.fullmatch(name) is not None


def run_day(name: str) -> str:
    """Return the date in a data file's name, such as 2026/11/24."""
    return "/".join(name.split("/", 6)[3:6])


def run_sha256(name: str) -> str:
    """Return the SHA-256 in a data file's name. Raises `ValueError` if `name` is not a valid data file name."""
    found = _RUN.fullmatch(name)
    if not found:
        raise ValueError(f"{name!r} is not a valid name for a repository data file")
    return found[3]


def manifest(lineage: str, sequence: int) -> str:
    """Return the object name of manifest number `sequence` in a lineage."""
    return f"{MANIFESTS}{lineage}/{sequence:0{_DIGITS}d}"


def parse_manifest_name(name: str) -> tuple[str, int] | None:
    """Return the lineage and sequence number in a manifest's name, or None if `name` is not a manifest."""
    found = _MANIFEST.fullmatch(name)
    return (found[1], int(found[2])) if found else None
