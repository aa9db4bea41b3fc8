"""The connection through which the archive reads a cluster. If a member does not answer or lags behind, the next one is used."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from backstay import errors
from backstay.closing import Closing
from backstay.etcd.client import Client
from backstay.etcd.connection import ConnectionOptions
from backstay.jobs.archive.looking import look, newest_revision
from backstay.jobs.archive.roots import End
from backstay.repository.records import StoredRecord
from backstay.values import Revision

_NO_RESUME_SECONDS = 0.001
"""This time is so short that a broken watch ends. A watch must not continue at another member, whose history may differ."""


class Members(Closing):
    """The members of one cluster. Use it as a context manager, which closes the connection."""

    def __init__(self, options: ConnectionOptions) -> None:
        self._options = replace(options, watch_resume_seconds=_NO_RESUME_SECONDS)
        self._number = 0
        self._client: Client | None = None

    def newest_revision(self) -> int:
        """The newest revision of the cluster."""
        return newest_revision(self._connected())

    def look(self, end: End, newest: int) -> list[StoredRecord]:
        """See `looking.look`. The member that reported the revision `newest` also has every earlier one."""
        return look(self._connected(), end, newest)

    def granted_seconds(self, leases: Sequence[int]) -> Mapping[int, int]:
        """The seconds that each lease was granted for. Leases that do not exist any more are left out."""
        found = {}
        for lease in leases:
            try:
                granted = self._connected().lease.time_to_live(lease).granted_ttl_seconds
            except errors.BackstayError:
                continue  # a restore uses a default time for such keys
            if granted > 0:
                found[lease] = granted
        return found

    def value_at(self, key: bytes, revision: int) -> bytes | None:
        """The value that a client gets for `key` at `revision`; None if the revision is compacted, or has deleted the key again."""
        try:
            items = self._connected().kv.range(key, revision=Revision(revision)).items
        except errors.RevisionCompacted:
            return None
        return items[0].value if items else None

    def use_next(self) -> None:
        """Use the next member from now on."""
        self.close()
        self._number += 1

    def close(self) -> None:
        """Close the connection. Idempotent."""
        client, self._client = self._client, None
        if client is not None:
            client.close()

    def _connected(self) -> Client:
        if self._client is None:
            endpoints = self._options.endpoints
            self._client = Client(self._options.only(endpoints[self._number % len(endpoints)]))
        return self._client
