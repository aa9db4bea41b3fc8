"""The result of reading a store once: counts, hashes, contents, and all findings."""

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
    """The result of comparing a file with the SHA-256 at its end."""

    RIGHT = "right"
    WRONG = "wrong"
    MISSING = "missing"
    NOT_COMPARED = "not compared"
    NOT_DUE = "not due"
    """The database in a data directory never has a SHA-256 at its end."""


@dataclass(frozen=True, slots=True)
class Inspection:
    """The facts about a store. Sizes are in bytes."""

    file_size: int
    content_size: int
    data_size: int
    page_size: int
    page_count: int
    reachable_pages: int
    hash: int
    element_count: int
    element_bytes: int
    """The total size of all elements in leaf pages. A database file with these elements cannot be smaller."""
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
    """The classification of records for a backup, if requested and possible without reading the store again."""

    @property
    def compact_revision(self) -> Revision:
        """The higher of the two compaction markers."""
        return hashkv.compact_revision_of(self.contents.scheduled_compact, self.contents.finished_compact)

    @property
    def current_revision(self) -> Revision:
        """The revision that a server has after starting with this store."""
        return Revision(max(self.records.last_revision, self.compact_revision, 1))

    @property
    def findings(self) -> tuple[Finding, ...]:
        """Everything that was found while reading, structure first."""
        return (*self.structure_findings, *self.record_findings, *self.contents.findings)
