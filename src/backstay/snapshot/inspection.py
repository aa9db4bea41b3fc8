"""The result of inspecting a snapshot or data directory: counts, hashes, metadata and findings."""

from dataclasses import dataclass, field
from enum import Enum

from backstay.formats import hashkv
from backstay.text.values import Revision
lazy from backstay.errors.findings import Finding
lazy from backstay.formats.hashkv import HashKV
lazy from backstay.formats.record_scan import KeyspaceTotals
lazy from backstay.repository.points.source import Classification
lazy from backstay.snapshot.contents import Contents


class Trailer(Enum):
    """The result of checking a file against its SHA-256 trailer."""

    RIGHT = "right"
    WRONG = "wrong"
    MISSING = "missing"
    NOT_COMPARED = "not compared"
    NOT_DUE = "not due"
    """No trailer is expected, because the database belongs to a data directory."""


@dataclass(frozen=True, slots=True)
class Inspection:
    """The results of inspecting an etcd database. Sizes are in bytes."""

    file_size: int
    content_size: int
    data_size: int
    page_size: int
    page_count: int
    reachable_pages: int
    hash: int
    element_count: int
    element_bytes: int
    """The total size of all elements in leaf pages, which is a lower bound on the size of a database file that contains them."""
    buckets: dict[bytes, int]
    root_strays: tuple[bytes, ...]
    nested_buckets: tuple[bytes, ...]
    records: KeyspaceTotals
    contents: Contents
    attached_leases: frozenset[int]
    trailer: Trailer
    hash_kv: HashKV | None
    structure_findings: tuple[Finding, ...]
    record_findings: tuple[Finding, ...]
    classification: Classification | None = field(default=None, repr=False, compare=False)
    """The per-record flags and hashes that a backup needs. They are set only if the caller requested them and they
    could be computed without an extra pass over the database.
    """

    @property
    def compact_revision(self) -> Revision:
        """The higher of the scheduled and finished compaction revisions."""
        return hashkv.compact_revision_of(self.contents.scheduled_compact, self.contents.finished_compact)

    @property
    def current_revision(self) -> Revision:
        """The revision that etcd would report after starting from this database."""
        return Revision(max(self.records.last_revision, self.compact_revision, 1))

    @property
    def findings(self) -> tuple[Finding, ...]:
        """All findings from the inspection, with structural findings first."""
        return (*self.structure_findings, *self.record_findings, *self.contents.findings)
