"""A running etcd as a source. A range is read in several pages, all at the same revision.

`open.py` creates it with a connected client; closing the source closes the client. A user with restricted permissions can read
some of the keys: `live_access.py` finds out which.
"""

import heapq
from collections.abc import Iterator, Sequence
from functools import cached_property, partial
from itertools import batched, groupby

from backstay import errors
from backstay.errors.findings import Finding
from backstay.etcd.client import Client
from backstay.etcd.compaction import find_compact_revision
from backstay.etcd.messages import results
from backstay.etcd.messages.results import LeaseTimeToLive, RangeResult
from backstay.etcd.messages.transactions import prefix_end
from backstay.etcd.metrics_page import read_metric
from backstay.formats.mvcc import KeyValue, Record
from backstay.formats.requests import SortTarget
from backstay.runtime.closeable import Closing
from backstay.sources import live_access, live_history
from backstay.sources.selection import Selection
from backstay.sources.source import FIRST, NEWEST, Counts, Entry
from backstay.store.key_ranges import KeyRange, key_range
from backstay.text.values import LeaseId, Revision

_ANY_KEY = b"\x00"
_EVERYTHING = (KeyRange(_ANY_KEY, None),)
_QUOTA = "etcd_server_quota_backend_bytes"
_KEYS_AT_ONCE = 50
_RELEASES_WITH_LEASES = ("3.3.", "3.4.", "3.5.", "3.6.")


class LiveSource(Closing):
    """The data of a running etcd. Reads are linearizable, except those that search for the compact revision.

    If the user may not read every key, a request for more than the permitted keys fails. With `in_part`, the other keys are left
    out instead, and `findings` says so.
    """

    def __init__(self, client: Client, *, in_part: bool = False) -> None:
        self._client = client
        self._in_part = in_part
        self._readable: tuple[KeyRange, ...] = ()
        """The keys that the user may read; empty before the first request."""

    def describe(self) -> str:
        endpoints = ", ".join(str(endpoint) for endpoint in self._client.options.endpoints)
        return f"running etcd at {endpoints}"

    @property
    def findings(self) -> tuple[Finding, ...]:
        if not self._in_part or self._permitted() == _EVERYTHING:
            return ()
        return (live_access.keys_withheld(self._client, self._permitted()),)

    @property
    def revision(self) -> Revision:
        return self._probe().header.revision

    @property
    def compact_revision(self) -> Revision:
        return find_compact_revision(partial(self._probe, serializable=True), self.revision)

    @property
    def salvaged_at(self) -> Revision | None:
        return None  # a running etcd does not show the mark

    @property
    def file_size(self) -> int:
        return self._client.maintenance.status().database_size_bytes

    def keys_of_version_2(self) -> Finding | None:
        """The finding if etcd also has keys of the API v2, which this source never returns."""
        return live_access.keys_of_version_2(self._client)

    def lease(self, lease: LeaseId) -> LeaseTimeToLive:
        """The granted and the remaining time of a lease."""
        return self._client.lease.time_to_live(lease)

    def quota(self) -> int | None:
        """The quota for the database in bytes; None if etcd does not report it. 3.6 and later have it in their status."""
        status = self._client.maintenance.status()
        options = self._client.options
        found = status.quota_bytes or read_metric(options, options.endpoints[0], _QUOTA)
        return int(found) if found else None

    def keys(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Iterator[Entry]:
        matches = selection.matches
        for page in self._pages(selection, revision, keys_only=not sizes):
            revision = revision or page.header.revision
            items = page.items if sizes else self._with_leases(page.items, revision)
            for item in items:
                if matches(item.key):
                    size = len(item.value) if sizes else None
                    yield Entry(item.key, item.create_revision, item.mod_revision, item.version, item.lease, size)

    def mod_revisions(self, revision: Revision = NEWEST) -> dict[bytes, int]:
        """Return the revision of each key's last write. This is cheaper for etcd than `keys`, which also needs the leases."""
        pages = self._pages(Selection(), revision, keys_only=True)
        return {item.key: item.mod_revision for page in pages for item in page.items}

    def count(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Counts:
        if selection.pattern is None and not sizes:
            ranges = self._ranges(selection)
            read = self._client.kv.range
            return Counts(
                sum(read(key, range_end=end, revision=revision, count_only=True).count for key, end in ranges), None
            )
        keys = value_bytes = 0
        for entry in self.keys(selection, revision, sizes=sizes):
            keys += 1
            value_bytes += entry.size or 0
        return Counts(keys, value_bytes if sizes else None)

    def get(self, key: bytes, revision: Revision = NEWEST) -> KeyValue | None:
        found = self._client.kv.get(key, revision=revision) if key and self._may_read(key) else None
        return None if found is None else live_history.as_stored(found)

    def items(self, selection: Selection, revision: Revision = NEWEST) -> Iterator[KeyValue]:
        matches = selection.matches
        for page in self._pages(selection, revision):
            for item in page.items:
                if matches(item.key):
                    yield live_history.as_stored(item)

    def items_of(self, keys: Sequence[bytes], revision: Revision = NEWEST) -> Iterator[KeyValue]:
        for _, neighbours in groupby(keys, key=lambda key: key.rpartition(b"/")[0]):
            for some in batched(neighbours, _KEYS_AT_ONCE, strict=False):
                found = self._first_between(some, revision)
                yield from filter(None, (found.get(key) or self.get(key, revision) for key in some))

    def history(self, key: bytes) -> Iterator[Record]:
        if key and self._may_read(key):
            yield from live_history.records(self._client, key, b"", self.revision, self.compact_revision)

    def versions(self, key: bytes) -> Iterator[Record]:
        return self.history(key)

    def records(self, selection: Selection, first: Revision = FIRST) -> Iterator[Record]:
        matches = selection.matches
        newest, compacted = self.revision, self.compact_revision
        parts = [
            live_history.records(self._client, key, range_end, newest, compacted, first, selection.seek)
            for key, range_end in self._ranges(selection)
        ]
        for record in heapq.merge(*parts, key=lambda stored: stored.revision[:2]):
            if record.revision.main >= first and matches(record.item.key):
                yield record

    def follow(self, selection: Selection, after: Revision, *, seconds: float | None = None) -> Iterator[Record]:
        """Yield each change of the selected keys after revision `after`, as it happens. Stops after `seconds`; None means never."""
        matches = selection.matches
        key, range_end = _range_of(selection)
        for record in live_history.follow(self._client, key, range_end, after, seconds):
            if matches(record.item.key):
                yield record

    def require_unchanged(self) -> None:
        """Nothing to check: a running etcd is not a file, and every answer belongs to the requested revision."""

    def close(self) -> None:
        self._client.close()

    def _first_between(self, keys: Sequence[bytes], revision: Revision) -> dict[bytes, KeyValue]:
        """Read as many keys as `keys` has, from its range, in one request. Sorted keys of one directory are usually adjacent."""
        if len(keys) == 1 or not keys[0] or self._permitted() != _EVERYTHING:
            return {}
        page = self._client.kv.range(keys[0], range_end=keys[-1] + b"\0", revision=revision, limit=len(keys))
        return {item.key: live_history.as_stored(item) for item in page.items}

    def _probe(self, revision: int = NEWEST, *, serializable: bool = False) -> RangeResult:
        """The answer to a small request, for its revision or its error. It asks for a key that the user may read."""
        key = (self._readable or _EVERYTHING)[0].start
        try:
            found = self._client.kv.range(key, revision=revision, count_only=True, serializable=serializable)
        except errors.PermissionDenied:
            if self._readable:
                raise
            self._readable = live_access.readable_ranges(self._client)
            if not self._readable:
                raise
            return self._probe(revision, serializable=serializable)
        self._readable = self._readable or _EVERYTHING
        return found

    def _permitted(self) -> tuple[KeyRange, ...]:
        """The keys that the user may read."""
        if not self._readable:
            self._probe()
        return self._readable

    def _may_read(self, key: bytes) -> bool:
        """Whether to ask etcd for `key`. Without `in_part`, etcd itself refuses the request."""
        return not self._in_part or any(permitted.holds(key) for permitted in self._permitted())

    def _ranges(self, selection: Selection) -> list[tuple[bytes, bytes]]:
        """The key and the range end of each request that is necessary for `selection`."""
        whole = _range_of(selection)
        if not self._in_part:
            return [whole]
        common = (live_access.common_part(key_range(*whole), permitted) for permitted in self._permitted())
        return [(permitted.start, live_access.request_end(permitted)) for permitted in common if not permitted.is_empty]

    def _pages(self, selection: Selection, revision: Revision, *, keys_only: bool = False) -> Iterator[RangeResult]:
        """The keys of `selection` in pages, all at the same revision."""
        for key, range_end in self._ranges(selection):
            for page in self._client.kv.range_pages(key, range_end=range_end, revision=revision, keys_only=keys_only):
                revision = revision or page.header.revision
                yield page

    def _with_leases(self, items: Sequence[results.KeyValue], revision: Revision) -> Sequence[results.KeyValue]:
        """The `items` of a page that has only keys. From 3.7 on, etcd reads such a page from its index, which has no leases.

        To sort by value, it reads the records, and still sends no values. That order allows no paging, hence two requests.
        """
        if not items or self._sends_leases:
            return items
        found = self._client.kv.range(
            items[0].key,
            range_end=items[-1].key + b"\0",
            revision=revision,
            keys_only=True,
            sort_target=SortTarget.VALUE,
        )
        return sorted(found.items, key=lambda item: item.key)

    @cached_property
    def _sends_leases(self) -> bool:
        try:
            return self._client.maintenance.status().version.startswith(_RELEASES_WITH_LEASES)
        except errors.PermissionDenied:  # only root may ask
            return False


def _range_of(selection: Selection) -> tuple[bytes, bytes]:
    """The key range that contains every key that the selection can match."""
    return selection.prefix or _ANY_KEY, prefix_end(selection.prefix)
