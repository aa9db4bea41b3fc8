"""Read the keys that have changed in etcd since the last check.

A range request makes etcd read every value in the range regardless of filters, whereas a watch reads only the changed
ones. Changes that this run has already read for archiving are reused, and a watch is opened only for the rest.
"""

import threading
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from backstay import errors
from backstay.etcd.client import Client
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
from backstay.formats.mvcc import decode_key_value
from backstay.repository.records import StoredRecord
lazy from backstay.backups.archive.watch import Watch
lazy from backstay.etcd.change_stream import FIRST_KEY

_HEARTBEATS = tuple(prefix + name for prefix in KUBERNETES_PREFIXES for name in (b"leases/", b"events/"))
"""The key prefixes of Leases and Events, which account for most changes and are irrelevant to deletion detection."""
_MOST_REVISIONS = 100_000
"""The maximum backlog to read with a watch. etcd loads the whole backlog into memory, so listing the namespaces is
cheaper beyond this limit.
"""
_WAIT_SECONDS = 5.0
_POLL_SECONDS = 0.01


class Change(NamedTuple):
    """A single write to a key. As in etcd, `version` is 1 for a creation and 0 for a deletion."""

    revision: int
    key: bytes
    version: int


class Changes:
    """The changes after revision `since` that have been read so far."""

    def __init__(self, since: int) -> None:
        self._since = since
        self._until = since
        self._found: list[Change] = []
        self._lock = threading.Lock()

    def add_archived(self, records: Sequence[StoredRecord]) -> None:
        """Add complete revisions, in order. Thread-safe, because each repository's archiver calls this from its own thread."""
        if records:
            wanted = (record for record in records if not record.key.startswith(_HEARTBEATS))
            changes = (Change(one.main, one.key, decode_key_value(one.value).version) for one in wanted)
            self._add(changes, records[0].main, records[-1].main)

    def up_to(self, client: Client, revision: int) -> list[Change] | None:
        """Return the changes up to `revision`, except for changes to Leases and Events. Returns None if there is a gap,
        or if the backlog is too long to read in time. Client errors are propagated.
        """
        if revision < self._since or revision - self._until > _MOST_REVISIONS:
            return None
        if self._until < revision:
            # A restore may have bumped the revision, leaving a gap.
            with suppress(errors.RevisionCompacted, errors.EventsWrong):
                self._watch(client, self._until, revision)
        return [change for change in self._found if change.revision <= revision] if self._until >= revision else None

    def _add(self, changes: Iterable[Change], first: int, last: int) -> None:
        with self._lock:
            if first - 1 <= self._until < last:
                self._found += [change for change in changes if change.revision > self._until]
                self._until = last

    def _watch(self, client: Client, after: int, revision: int) -> None:
        """Read the changes up to `revision` by watching all keys. Every revision changes at least one key, so no
        progress request is needed to detect the end.
        """
        # Fail if the start revision is compacted, because a watch can miss deletions at the compact revision.
        client.kv.range(FIRST_KEY, revision=after, count_only=True)
        deadline = time.monotonic() + _WAIT_SECONDS
        with Watch.of_etcd(client, after + 1) as watch:
            while watch.taken < revision and time.monotonic() < deadline:
                self.add_archived(watch.take(_POLL_SECONDS))
