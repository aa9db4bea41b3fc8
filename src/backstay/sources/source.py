"""Defines the interface for sources of etcd keys and the types that it returns.

Implementations include `stored.py` (files and data directories) and `live.py`. They are all tested against the same
contract in `tests/contract/test_sources.py`.
"""

from collections.abc import Iterator, Sequence
from types import TracebackType
from typing import NamedTuple, Protocol, Self

from backstay.errors.findings import Finding
from backstay.text.values import LeaseId, Revision
lazy from backstay.formats.mvcc import KeyValue, Record
lazy from backstay.sources.selection import Selection

NEWEST = Revision(0)
"""A special revision argument that selects the latest revision."""
FIRST = Revision(1)
"""The initial revision of an etcd cluster."""


class Entry(NamedTuple):
    """The metadata of a key at a given revision. `size` is the length of the value in bytes, or None if sizes were not
    requested.
    """

    key: bytes
    create_revision: Revision
    mod_revision: Revision
    version: int
    lease: LeaseId
    size: int | None


type EntryFields = tuple[bytes, int, int, int, int, int | None]
"""An `Entry`, or a plain tuple with the same fields."""


class Counts(NamedTuple):
    """The number of keys and, if requested, the total size of their values in bytes."""

    keys: int
    value_bytes: int | None


class Source(Protocol):
    """A readable source of etcd keys, to be used as a context manager.

    Arguments named `revision` accept `NEWEST`. Methods raise `RevisionCompacted` or `RevisionFuture` if that revision
    is not available. If a file is corrupt, `FormatError` is raised when the corrupt part is read.
    """

    def describe(self) -> str:
        """Return a one-line, human-readable description of the source."""
        ...

    @property
    def findings(self) -> tuple[Finding, ...]:
        """Problems detected when the source was opened, such as a corrupt WAL. The data itself is not verified on opening."""
        ...

    @property
    def revision(self) -> Revision:
        """The latest revision in the source."""
        ...

    @property
    def compact_revision(self) -> Revision:
        """The oldest readable revision, or `NO_COMPACTION` if no revisions have been compacted."""
        ...

    @property
    def salvaged_at(self) -> Revision | None:
        """The revision at which `snapshot salvage` wrote the database, or None if it is not known to be salvaged. Keys
        written up to this revision may be missing.
        """
        ...

    @property
    def file_size(self) -> int:
        """The size of etcd's database file in bytes, including free pages."""
        ...

    def keys(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Iterator[Entry]:
        """Iterate over the selected keys that exist at `revision`, in lexicographic byte order."""
        ...

    def count(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Counts:
        """Count the selected keys that exist at `revision`. If `sizes` is true, also sum the sizes of their values."""
        ...

    def get(self, key: bytes, revision: Revision = NEWEST) -> KeyValue | None:
        """Return a key and its value, or None if the key does not exist at `revision`."""
        ...

    def items(self, selection: Selection, revision: Revision = NEWEST) -> Iterator[KeyValue]:
        """Iterate over the selected keys and their values at `revision`, in lexicographic byte order. Use this method
        for bulk reads.
        """
        ...

    def items_of(self, keys: Sequence[bytes], revision: Revision = NEWEST) -> Iterator[KeyValue]:
        """Iterate over the given keys and their values. `keys` must be sorted. Use this method to read the values of
        some of the keys in a long listing.
        """
        ...

    def history(self, key: bytes) -> Iterator[Record]:
        """Iterate over every stored revision of `key`, oldest first, including tombstones. The result is empty if the
        key is unknown.
        """
        ...

    def versions(self, key: bytes) -> Iterator[Record]:
        """Iterate over the revisions of `key`, like `history`. For a backup in a repository, also include compacted
        revisions that earlier backups still contain.
        """
        ...

    def records(self, selection: Selection, first: Revision = FIRST) -> Iterator[Record]:
        """Iterate over every stored revision of the selected keys from revision `first` onwards, in revision order,
        including tombstones.
        """
        ...

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if the source file was modified while open, unless etcd has locked it.

        Call this before publishing any result derived from the source.
        """
        ...

    def close(self) -> None:
        """Close the source's files and connections."""
        ...

    def __enter__(self) -> Self: ...

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None: ...
