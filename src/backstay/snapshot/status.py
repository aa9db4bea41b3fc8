"""The numbers of `snapshot status`, as each release of etcd prints them (etcd-files section 3.3).

The releases count TOTAL KEYS differently: up to 3.5, it is the number of elements in all buckets; from 3.6 on, the number of
existing keys. The VERSION exists since 3.6.
"""

import re
from dataclasses import dataclass

from backstay.errors.findings import Finding, Severity
from backstay.snapshot.inspection import Inspection, Trailer
from backstay.text.values import size_text
lazy from backstay.findings.snapshots import TRAILER_MISSING, TRAILER_WRONG
lazy from backstay.snapshot.consistency import check_schema

# The versions that etcd's parser accepts: three numbers without leading signs, then pre-release and build.
_SEMANTIC_VERSION = re.compile(r"\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?(?:\+[0-9A-Za-z.-]+)?", re.ASCII)


@dataclass(frozen=True, slots=True)
class Dialect:
    """How a release of etcd prints the status of a snapshot."""

    release: str
    counts_elements: bool
    shows_version: bool


DIALECTS: dict[str, Dialect] = {
    release: Dialect(release, counts_elements=old, shows_version=not old)
    for release, old in (("3.4", True), ("3.5", True), ("3.6", False), ("3.7", False))
}
NEWEST = DIALECTS["3.7"]


@dataclass(frozen=True, slots=True)
class Status:
    """The status of a snapshot, as etcd defines it. `version` is None in dialects without it."""

    hash: int
    revision: int
    total_key: int
    total_size: int
    version: str | None

    def as_json(self) -> dict[str, object]:
        """The fields of etcd's JSON, in its order."""
        fields: dict[str, object] = {
            "hash": self.hash,
            "revision": self.revision,
            "totalKey": self.total_key,
            "totalSize": self.total_size,
        }
        return fields if self.version is None else {**fields, "version": self.version}

    def as_row(self) -> list[str]:
        """The values in the order of etcd's outputs `table` and `simple`."""
        cells = [f"{self.hash:x}", str(self.revision), str(self.total_key), size_text(self.total_size)]
        return cells if self.version is None else [*cells, self.version]

    def as_fields(self) -> list[tuple[str, object]]:
        """The labels and values of etcd's output `fields`."""
        values: list[tuple[str, object]] = [
            ("Hash", self.hash),
            ("Revision", self.revision),
            ("Keys", self.total_key),
            ("Size", self.total_size),
        ]
        return values if self.version is None else [*values, ("Version", self.version)]


def status_of(inspection: Inspection, dialect: Dialect = NEWEST) -> Status:
    """The numbers that etcd's tool of this dialect prints for the same file."""
    version = inspection.contents.storage_version
    return Status(
        hash=inspection.hash,
        revision=inspection.records.last_revision,
        total_key=inspection.element_count if dialect.counts_elements else inspection.records.live_key_count,
        total_size=inspection.data_size,
        version=(version if _SEMANTIC_VERSION.fullmatch(version) else "") if dialect.shows_version else None,
    )


def damage_of(inspection: Inspection) -> list[Finding]:
    """The findings that make the numbers unreliable: errors of structure and records, and a wrong SHA-256."""
    damage = [finding for finding in inspection.findings if finding.severity is Severity.ERROR]
    damage += [finding for finding in check_schema(inspection) if finding.severity is Severity.ERROR]
    if inspection.trailer is Trailer.WRONG:
        damage.append(TRAILER_WRONG.at("file", "SHA-256 differs", offset=inspection.content_size))
    return damage


def doubts_about(inspection: Inspection) -> list[Finding]:
    """Warnings about problems that do not affect the numbers."""
    doubts = [finding for finding in inspection.findings if finding.severity is Severity.WARNING]
    if inspection.trailer is Trailer.MISSING:
        doubts.append(
            TRAILER_MISSING.at("file", f"the file ({inspection.file_size} bytes) has no trailing SHA-256 checksum")
        )
    return doubts
