"""Computes the output of `snapshot status` as each etcd release prints it (see etcd-files section 3.3).

The meaning of TOTAL KEYS depends on the release: up to 3.5 it is the number of elements in all buckets, and since 3.6
it is the number of live keys. The VERSION column was added in 3.6.
"""

import re
from dataclasses import dataclass

from backstay.errors.findings import Finding, Severity
from backstay.snapshot.inspection import Inspection, Trailer
from backstay.text.values import size_text
lazy from backstay.findings.snapshots import TRAILER_MISSING, TRAILER_WRONG
lazy from backstay.snapshot.consistency import check_schema

# Matches the versions that etcd's parser accepts: three unsigned numbers, followed by optional pre-release and build
# suffixes.
_SEMANTIC_VERSION = re.compile(r"\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?(?:\+[0-9A-Za-z.-]+)?", re.ASCII)


@dataclass(frozen=True, slots=True)
class Dialect:
    """The snapshot status format of a particular etcd release."""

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
    """The status of a snapshot, as defined by etcd. `version` is None for etcd releases that do not report it."""

    hash: int
    revision: int
    total_key: int
    total_size: int
    version: str | None

    def as_json(self) -> dict[str, object]:
        """Return the fields of etcd's JSON output, in the same order as etcd."""
        fields: dict[str, object] = {
            "hash": self.hash,
            "revision": self.revision,
            "totalKey": self.total_key,
            "totalSize": self.total_size,
        }
        return fields if self.version is None else {**fields, "version": self.version}

    def as_row(self) -> list[str]:
        """Return the values in the column order of etcd's `table` and `simple` output formats."""
        cells = [f"{self.hash:x}", str(self.revision), str(self.total_key), size_text(self.total_size)]
        return cells if self.version is None else [*cells, self.version]

    def as_fields(self) -> list[tuple[str, object]]:
        """Return the labels and values for etcd's `fields` output format."""
        values: list[tuple[str, object]] = [
            ("Hash", self.hash),
            ("Revision", self.revision),
            ("Keys", self.total_key),
            ("Size", self.total_size),
        ]
        return values if self.version is None else [*values, ("Version", self.version)]


def status_of(inspection: Inspection, dialect: Dialect = NEWEST) -> Status:
    """Return the snapshot status that the etcd release described by `dialect` would print for the same file."""
    version = inspection.contents.storage_version
    return Status(
        hash=inspection.hash,
        revision=inspection.records.last_revision,
        total_key=inspection.element_count if dialect.counts_elements else inspection.records.live_key_count,
        total_size=inspection.data_size,
        version=(version if _SEMANTIC_VERSION.fullmatch(version) else "") if dialect.shows_version else None,
    )


def damage_of(inspection: Inspection) -> list[Finding]:
    """Return the findings that make the snapshot status unreliable: structural errors, invalid records and a SHA-256 mismatch."""
    damage = [finding for finding in inspection.findings if finding.severity is Severity.ERROR]
    damage += [finding for finding in check_schema(inspection) if finding.severity is Severity.ERROR]
    if inspection.trailer is Trailer.WRONG:
        damage.append(TRAILER_WRONG.at("file", "SHA-256 differs", offset=inspection.content_size))
    return damage


def doubts_about(inspection: Inspection) -> list[Finding]:
    """Return warnings about problems that do not affect the values in the snapshot status."""
    doubts = [finding for finding in inspection.findings if finding.severity is Severity.WARNING]
    if inspection.trailer is Trailer.MISSING:
        doubts.append(
            TRAILER_MISSING.at("file", f"the file ({inspection.file_size} bytes) has no trailing SHA-256 checksum")
        )
    return doubts
