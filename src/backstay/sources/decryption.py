"""Decrypts values that were encrypted at rest by `backstay serve`."""

from collections.abc import Callable, Iterator, Sequence

from backstay.errors.findings import Finding
from backstay.formats.mvcc import KeyValue, Record
from backstay.runtime.closeable import Closing
from backstay.sources.selection import Selection
from backstay.sources.source import FIRST, NEWEST, Counts, Entry, Source
from backstay.text.values import Revision


class DecryptedSource(Closing):
    """A wrapper around `source` that decrypts each value with `open_value(key, value)`. Reported sizes refer to the
    encrypted values.
    """

    def __init__(self, source: Source, open_value: Callable[[bytes, bytes], bytes]) -> None:
        self._source = source
        self._open_value = open_value

    @property
    def encrypted(self) -> Source:
        """The underlying source, which returns the values still encrypted."""
        return self._source

    def describe(self) -> str:
        return self._source.describe()

    @property
    def findings(self) -> tuple[Finding, ...]:
        return self._source.findings

    @property
    def revision(self) -> Revision:
        return self._source.revision

    @property
    def compact_revision(self) -> Revision:
        return self._source.compact_revision

    @property
    def salvaged_at(self) -> Revision | None:
        return self._source.salvaged_at

    @property
    def file_size(self) -> int:
        return self._source.file_size

    def keys(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Iterator[Entry]:
        return self._source.keys(selection, revision, sizes=sizes)

    def count(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Counts:
        return self._source.count(selection, revision, sizes=sizes)

    def get(self, key: bytes, revision: Revision = NEWEST) -> KeyValue | None:
        item = self._source.get(key, revision)
        return self._opened(item) if item is not None else None

    def items(self, selection: Selection, revision: Revision = NEWEST) -> Iterator[KeyValue]:
        return map(self._opened, self._source.items(selection, revision))

    def items_of(self, keys: Sequence[bytes], revision: Revision = NEWEST) -> Iterator[KeyValue]:
        return map(self._opened, self._source.items_of(keys, revision))

    def history(self, key: bytes) -> Iterator[Record]:
        return map(self._opened_record, self._source.history(key))

    def versions(self, key: bytes) -> Iterator[Record]:
        return map(self._opened_record, self._source.versions(key))

    def records(self, selection: Selection, first: Revision = FIRST) -> Iterator[Record]:
        return map(self._opened_record, self._source.records(selection, first))

    def require_unchanged(self) -> None:
        self._source.require_unchanged()

    def close(self) -> None:
        self._source.close()

    def _opened_record(self, record: Record) -> Record:
        return record._replace(item=self._opened(record.item))

    def _opened(self, item: KeyValue) -> KeyValue:
        return item._replace(value=self._open_value(item.key, item.value)) if item.value else item
