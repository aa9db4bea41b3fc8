"""Reads keys from a running etcd. Range reads are paginated, and all pages are read at the same revision.

`open.py` creates the source from a connected client, and closing the source closes the client. For users with
restricted permissions, `live_access.py` determines which keys are readable.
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
    """A source that reads from a running etcd. Reads are linearizable, except for those used to find the compact
    revision.

    By default, a request fails if it includes keys that the user is not permitted to read. If `in_part` is true, those
    keys are omitted instead, and the omission is reported in `findings`.
    """

    def __init__(self, client: Client, *, in_part: bool = False) -> None:
        self._client = client
        self._in_part = in_part
        self._readable: tuple[KeyRange, ...] = ()
        """The key ranges that the user is permitted to read. Empty until `_probe` has determined them."""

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
        return None  # A running etcd does not expose the marker that identifies salvaged data.

    @property
    def file_size(self) -> int:
        return self._client.maintenance.status().database_size_bytes

    def keys_of_version_2(self) -> Finding | None:
        """Return a finding if etcd also contains v2 API keys, which this source does not read."""
        return live_access.keys_of_version_2(self._client)

    def lease(self, lease: LeaseId) -> LeaseTimeToLive:
        """Return the granted and remaining TTL of a lease."""
        return self._client.lease.time_to_live(lease)

    def quota(self) -> int | None:
        """Return the database quota in bytes, or None if etcd does not report it. etcd 3.6 and later include the quota
        in the status response.
        """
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
        """Return the mod revision of each key. This puts less load on etcd than `keys`, which also has to fetch lease IDs."""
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
        """Yield changes to the selected keys after revision `after` as they occur. Stop after `seconds`, or continue
        indefinitely if `seconds` is None.
        """
        matches = selection.matches
        key, range_end = _range_of(selection)
        for record in live_history.follow(self._client, key, range_end, after, seconds):
            if matches(record.item.key):
                yield record

    def require_unchanged(self) -> None:
        """Do nothing. Unlike a file, a running etcd needs no modification check because every response is consistent
        with the requested revision.
        """

    def close(self) -> None:
        self._client.close()

    def _first_between(self, keys: Sequence[bytes], revision: Revision) -> dict[bytes, KeyValue]:
        """Try to fetch `keys` with a single range request, from the first key to the last and limited to `len(keys)`
        results. Other keys may lie in between, but the requested keys are usually adjacent, so the result usually
        contains all of them.
        """
        if len(keys) == 1 or not keys[0] or self._permitted() != _EVERYTHING:
            return {}
        page = self._client.kv.range(keys[0], range_end=keys[-1] + b"\0", revision=revision, limit=len(keys))
        return {item.key: live_history.as_stored(item) for item in page.items}

    def _probe(self, revision: int = NEWEST, *, serializable: bool = False) -> RangeResult:
        """Get the current revision and check that `revision` can be read. This sends a count-only range request for a
        key that the user may read, which fails if `revision` is unavailable.
        """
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
        """Return the key ranges that the user is permitted to read."""
        if not self._readable:
            self._probe()
        return self._readable

    def _may_read(self, key: bytes) -> bool:
        """Check whether `key` should be requested from etcd. If the source was opened with `in_part`, keys that the
        user may not read are skipped. Otherwise, every key is requested and etcd enforces the permissions.
        """
        return not self._in_part or any(permitted.holds(key) for permitted in self._permitted())

    def _ranges(self, selection: Selection) -> list[tuple[bytes, bytes]]:
        """Return the key and range end of each request needed to read `selection`."""
        whole = _range_of(selection)
        if not self._in_part:
            return [whole]
        common = (live_access.common_part(key_range(*whole), permitted) for permitted in self._permitted())
        return [(permitted.start, live_access.request_end(permitted)) for permitted in common if not permitted.is_empty]

    def _pages(self, selection: Selection, revision: Revision, *, keys_only: bool = False) -> Iterator[RangeResult]:
        """Yield the keys of `selection` page by page, reading all pages at the same revision."""
        for key, range_end in self._ranges(selection):
            for page in self._client.kv.range_pages(key, range_end=range_end, revision=revision, keys_only=keys_only):
                revision = revision or page.header.revision
                yield page

    def _with_leases(self, items: Sequence[results.KeyValue], revision: Revision) -> Sequence[results.KeyValue]:
        """Return the `items` of a keys-only page with their lease IDs filled in.

        Since 3.7, etcd serves keys-only requests from its index, which does not contain leases. Sorting by value forces
        etcd to read the stored records without sending their values. A second request is needed because results sorted
        by value cannot be paginated.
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
        except errors.PermissionDenied:  # Only etcd's root user is allowed to request the status.
            return False


def _range_of(selection: Selection) -> tuple[bytes, bytes]:
    """Return a key range that covers every key that the selection can match."""
    return selection.prefix or _ANY_KEY, prefix_end(selection.prefix)
