"""The keys that etcd has changed since the last look.

A request for a range makes etcd read all its values, whatever the filter is. A watch makes it read only the changed ones. Where
this run's archive has read them already, it passes them on, and only the rest is watched.
"""

import threading
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from backstay import errors
from backstay.backups.archive.watch import Watch
from backstay.etcd.change_stream import FIRST_KEY
from backstay.etcd.client import Client
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
from backstay.formats.mvcc import decode_key_value
from backstay.repository.records import StoredRecord

_HEARTBEATS = tuple(prefix + name for prefix in KUBERNETES_PREFIXES for name in (b"leases/", b"events/"))
"""Most changes are of these keys, and none of them matters here."""
_MOST_REVISIONS = 100_000
"""etcd reads a whole backlog into its memory. Beyond this, a list of the namespaces costs less."""
_WAIT_SECONDS = 5.0
_POLL_SECONDS = 0.01


class Change(NamedTuple):
    """One write. As in etcd, `version` is 1 for a creation, and 0 for a deletion."""

    revision: int
    key: bytes
    version: int


class Changes:
    """The changes after the revision `since`, as far as they were read."""

    def __init__(self, since: int) -> None:
        self._since = since
        self._until = since
        self._found: list[Change] = []
        self._lock = threading.Lock()

    def add_archived(self, records: Sequence[StoredRecord]) -> None:
        """Take whole revisions in their order. The archive of each repository calls this from its own thread."""
        if records:
            wanted = (record for record in records if not record.key.startswith(_HEARTBEATS))
            changes = (Change(one.main, one.key, decode_key_value(one.value).version) for one in wanted)
            self._add(changes, records[0].main, records[-1].main)

    def up_to(self, client: Client, revision: int) -> list[Change] | None:
        """All changes up to `revision`; None after a gap. Raises the client's errors."""
        if revision < self._since or revision - self._until > _MOST_REVISIONS:
            return None
        if self._until < revision:
            with suppress(errors.RevisionCompacted, errors.EventsWrong):  # a restore may have raised the revision
                self._watch(client, self._until, revision)
        return [change for change in self._found if change.revision <= revision] if self._until >= revision else None

    def _add(self, changes: Iterable[Change], first: int, last: int) -> None:
        with self._lock:
            if first - 1 <= self._until < last:
                self._found += [change for change in changes if change.revision > self._until]
                self._until = last

    def _watch(self, client: Client, after: int, revision: int) -> None:
        """Watch all keys: each revision changes one, so the end is known without asking for the progress."""
        client.kv.range(FIRST_KEY, revision=after, count_only=True)  # a watch may miss the deletions at a compaction
        deadline = time.monotonic() + _WAIT_SECONDS
        with Watch.of_etcd(client, after + 1) as watch:
            while watch.taken < revision and time.monotonic() < deadline:
                self.add_archived(watch.take(_POLL_SECONDS))
