"""Encode and decode the `.json` metadata file stored next to a plain backup. It contains the snapshot status in
`etcdutl` format, plus backstay's own fields.

    {"hash": 2404021834, "revision": 12458, "totalKey": 2847, "totalSize": 8507392, "version": "3.6.0",
     "backstay": {"format": 1, "file": "etcd-backup-20261127-183000.db.zst.age", "saved": "2026-11-27T18:30:00+00:00",
                  "size": 2101777, "sha256": "...", "verified": "coherent", "cluster": "cdf818194e3a8c32", ...}}

The metadata is written first so that a backup never exists without it. It is not signed, so it protects against
accidents but not against an attacker with write access to the storage. This module performs no I/O.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from backstay.backups.plain.origin import ANY, Origin
from backstay.formats.assessment import NOT_ASSESSED, Answer, Assessment
from backstay.formats.comparison import Comparison, ComparisonResult
from backstay.snapshot.save import SaveReport, Verdict
from backstay.snapshot.verification_level import Level
from backstay.text.values import hex_id

LONGEST_BYTES = 1 << 20
_FORMAT = 1
_SHA256 = re.compile("[0-9a-f]{64}")
_ENOUGH = {str(level) for level in Level if level >= Level.AUTHENTIC}


class CompanionsRecord(NamedTuple):
    """The name, size and checksum of the archive that contains a backup's control-plane files."""

    file: str
    size: int
    sha256: str


@dataclass(frozen=True, slots=True)
class BackupRecord:
    """The metadata of a plain backup. `saved` is in UTC, and `size` and `sha256` describe the stored file."""

    file: str
    saved: datetime
    size: int
    sha256: str
    revision: int
    origin: Origin = ANY
    assessment: Assessment = NOT_ASSESSED
    companions: CompanionsRecord | None = None
    is_extra: bool = False


class RecordedComparison(NamedTuple):
    """The result of comparing a new backup with earlier ones. `held` lists the backups that were placed on hold as a result."""

    comparison: Comparison | None = None
    held: tuple[str, ...] = ()
    keys: int | None = None
    """The number of keys in the backup that count towards `max_key_loss`."""


def encode_record(
    record: BackupRecord, report: SaveReport, *, compressed: bool, encrypted_to: tuple[str, ...]
) -> bytes:
    """Encode the metadata file for the backup described by `report`."""
    kv, files = report.hash_kv, record.companions
    value = {
        **report.status.as_json(),
        "backstay": {
            "format": _FORMAT,
            "file": record.file,
            "saved": record.saved.astimezone(UTC).isoformat(),
            "size": record.size,
            "sha256": record.sha256,
            "verified": str(report.reached),
            "checks": [check.name for check in report.checks],
            "findings": [finding.code for finding in report.findings],
            "assessment": record.assessment.as_json(),
            "companions": None if files is None else files._asdict(),
            **({"extra": True} if record.is_extra else {}),
            "compressed": compressed,
            "encrypted_to": list(encrypted_to),
            "snapshot": {
                "size": report.size,
                "sha256_of_content": report.sha256,
                "compact_revision": report.compact_revision,
                "hash_kv": None if kv is None else kv.hash,
            },
            "cluster": record.origin.cluster,
            "cluster_name": record.origin.name,
            "endpoint": report.endpoint,
            "member": hex_id(report.member_id),
            "etcd_version": report.etcd_version,
            "members_compared": sum(comparison.verdict is Verdict.SAME for comparison in report.comparisons),
        },
    }
    return json.dumps(value, indent=1).encode() + b"\n"


def with_comparison(data: bytes, comparison: Comparison, held: tuple[str, ...], keys: int | None = None) -> bytes:
    """Add a comparison result and the key count to encoded metadata. Each destination has its own comparison result."""
    value = json.loads(data)
    value["backstay"]["comparison"] = {**comparison._asdict(), "outcome": comparison.outcome.value, "held": held}
    if keys is not None:
        value["backstay"]["comparison"]["keys"] = keys
    return json.dumps(value, indent=1).encode() + b"\n"


def comparison_of(data: bytes) -> RecordedComparison:
    """Return the comparison result from a metadata file, or an empty result if the file does not contain one, for
    example because an older release wrote it.
    """
    try:
        fields = _decoded(data)["backstay"]["comparison"]
        other, series, number = _text(fields["other"]), _text(fields["series"]), _count(fields["number"]) or 0
        held = tuple(map(_text, fields["held"]))
        return RecordedComparison(
            Comparison(ComparisonResult(fields["outcome"]), other, series, number), held, _count(fields.get("keys"))
        )
    except KeyError, TypeError, ValueError:
        return RecordedComparison()


def is_about(data: bytes, backup: str) -> bool:
    """Check whether `data` is a metadata file that backstay wrote for `backup`. The other fields are not validated."""
    ours = _ours(_decoded(data))
    return ours is not None and ours.get("file") == backup


def origin_of(data: bytes) -> Origin:
    """Return the identity of the cluster named in the metadata file `data`."""
    ours = _ours(_decoded(data)) or {}
    cluster, member, name = (_text(ours.get(key)) for key in ("cluster", "member", "cluster_name"))
    return Origin(cluster, frozenset({member} - {""}), name)


def endpoint_of(data: bytes) -> str:
    """Return the client URL from which the backup was taken, or an empty string if the metadata does not include it."""
    return _text((_ours(_decoded(data)) or {}).get("endpoint"))


def decode_record(data: bytes) -> BackupRecord | str:
    """Decode the metadata file `data`. If it is invalid, return a string that explains why."""
    value = _decoded(data)
    if value is None:
        return "its .json metadata file is not valid JSON"
    ours = _ours(value)
    if ours is None:
        return "its .json metadata file does not contain a record of verification by backstay"
    if ours.get("format") != _FORMAT:
        return f"its .json metadata file has an unknown format: {str(ours.get('format'))[:20]!r}"
    if ours.get("verified") not in _ENOUGH:
        return "its .json metadata file does not record a verification"
    size, revision, saved = _count(ours.get("size")), _count(value.get("revision")), _time(ours.get("saved"))
    file, sha256 = ours.get("file"), ours.get("sha256")
    if not isinstance(file, str) or size is None or revision is None or saved is None:
        return "its .json metadata file is missing the file name, size, revision or time"
    if not isinstance(sha256, str) or _SHA256.fullmatch(sha256) is None:
        return "its .json metadata file does not contain a SHA-256 checksum"
    companions = None
    if isinstance(files := ours.get("companions"), Mapping):
        companions = CompanionsRecord(
            _text(files.get("file")), _count(files.get("size")) or 0, _text(files.get("sha256"))
        )
    return BackupRecord(
        file, saved, size, sha256, revision, origin_of(data), assessment_of(data), companions, is_extra(data)
    )


def is_extra(data: bytes) -> bool:
    """Check whether the metadata describes an extra (unscheduled) backup."""
    return (_ours(_decoded(data)) or {}).get("extra") is True


def assessment_of(data: bytes) -> Assessment:
    """Return the results of the backup's checks as stored in its metadata file, or `NOT_ASSESSED` if an older backstay
    release wrote the file.
    """
    try:
        return Assessment(*(Answer(_decoded(data)["backstay"]["assessment"][name]) for name in Assessment._fields))
    except KeyError, TypeError, ValueError:
        return NOT_ASSESSED


def hash_when_saved(data: bytes, backup: str) -> tuple[int, int] | None:
    """Return the HashKV and revision of `backup` from its metadata file `data`, or None if either is missing."""
    value = _decoded(data)
    ours = _ours(value)
    snapshot = ours.get("snapshot") if ours is not None and ours.get("file") == backup else None
    found = (snapshot.get("hash_kv"), value.get("revision")) if isinstance(snapshot, Mapping) else (None, None)
    hash_kv, revision = map(_count, found)
    return None if hash_kv is None or revision is None else (hash_kv, revision)


def _decoded(data: bytes) -> Any:
    try:
        return json.loads(data)
    except ValueError, RecursionError:
        return None


def _ours(value: Any) -> Mapping[str, Any] | None:
    ours = value.get("backstay") if isinstance(value, Mapping) else None
    return ours if isinstance(ours, Mapping) else None


def _text(value: object) -> str:
    return value if isinstance(value, str) else ""


def _count(value: object) -> int | None:
    return value if isinstance(value, int) and not isinstance(value, bool) and value >= 0 else None


def _time(value: object) -> datetime | None:
    if not isinstance(value, str):
        return None
    try:
        time = datetime.fromisoformat(value)
        return time.astimezone(UTC) if time.tzinfo is not None else None
    except ValueError, OverflowError:
        return None
