"""The interface of every source of keys, and the values that it returns.

`stored.py` (files and directories) and `live.py` implement it; `tests/contract/test_sources.py` tests all of them against the
same rules.
"""

from collections.abc import Iterator, Sequence
from types import TracebackType
from typing import NamedTuple, Protocol, Self

from backstay.errors.findings import Finding
from backstay.text.values import LeaseId, Revision
lazy from backstay.formats.mvcc import KeyValue, Record
lazy from backstay.sources.selection import Selection

NEWEST = Revision(0)
"""As a revision argument, this means the newest revision."""
FIRST = Revision(1)
"""The first revision of every etcd."""


class Entry(NamedTuple):
    """A key at some revision, without its value. `size` is the length of the value in bytes; None if it was not requested."""

    key: bytes
    create_revision: Revision
    mod_revision: Revision
    version: int
    lease: LeaseId
    size: int | None


type EntryFields = tuple[bytes, int, int, int, int, int | None]
"""An `Entry`, or a plain tuple with its fields."""


class Counts(NamedTuple):
    """The number of keys, and the bytes of their values if requested."""

    keys: int
    value_bytes: int | None


class Source(Protocol):
    """A source of keys. Use it in a `with` block.

    Every revision argument accepts `NEWEST`. For revisions that the source does not have, the methods raise `RevisionCompacted` or
    `RevisionFuture`. A damaged file raises `FormatError` when the damaged part is read.
    """

    def describe(self) -> str:
        """A description of the source in one line, for people."""
        ...

    @property
    def findings(self) -> tuple[Finding, ...]:
        """Problems found on opening, such as a damaged log; the content itself is not checked."""
        ...

    @property
    def revision(self) -> Revision:
        """The newest revision."""
        ...

    @property
    def compact_revision(self) -> Revision:
        """The oldest revision that can be read; `NO_COMPACTION` if all revisions can be read."""
        ...

    @property
    def salvaged_at(self) -> Revision | None:
        """The revision at which `snapshot salvage` wrote the store; keys may be missing up to it. None for other stores."""
        ...

    @property
    def file_size(self) -> int:
        """The size of etcd's database file in bytes, with its free pages."""
        ...

    def keys(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Iterator[Entry]:
        """The keys that exist at `revision`, in the order of their bytes."""
        ...

    def count(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Counts:
        """The number of keys that `keys` would return and, with `sizes`, the size of their values."""
        ...

    def get(self, key: bytes, revision: Revision = NEWEST) -> KeyValue | None:
        """One key with its value; None if it does not exist at `revision`."""
        ...

    def items(self, selection: Selection, revision: Revision = NEWEST) -> Iterator[KeyValue]:
        """The keys that exist at `revision` with their values, in the order of their bytes. Use it to read many keys."""
        ...

    def items_of(self, keys: Sequence[bytes], revision: Revision = NEWEST) -> Iterator[KeyValue]:
        """The items with these keys, which must be sorted. Use it for a part of a long list."""
        ...

    def history(self, key: bytes) -> Iterator[Record]:
        """Every stored revision of one key, oldest first, tombstones included; empty for an unknown key."""
        ...

    def versions(self, key: bytes) -> Iterator[Record]:
        """Like `history`. For a backup in a repository, this includes compacted revisions that earlier backups still have."""
        ...

    def records(self, selection: Selection, first: Revision = FIRST) -> Iterator[Record]:
        """Every stored revision of the selected keys from `first` on, in the order of revisions, tombstones included."""
        ...

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if the source is a file that has been changed since it was opened.

        Call it before you publish a result that was made from the source.
        """
        ...

    def close(self) -> None:
        """Close the source's files and connections."""
        ...

    def __enter__(self) -> Self: ...

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None: ...
