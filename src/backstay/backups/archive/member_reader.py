"""Read a cluster's changes from one member, failing over to the next member if it fails or lags.

A lagging member looks the same as an idle one, so the watch is compared with the linearizable reads made by `Seconds`.
The watch and the revision samples are discarded together when a connection closes, because the next connection may
reach a restored etcd.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.archive.backlog import SharedSnapshot
from backstay.backups.archive.continuity import HistoryEndsError, require_reached, require_same
from backstay.backups.archive.intervals import Intervals
from backstay.backups.archive.revision_times import MOST_NOTES, Seconds
from backstay.backups.archive.root_backup import End, end_of
from backstay.backups.archive.watch import Watch
from backstay.etcd.change_stream import newest_revision
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.watch import WatchCompacted
from backstay.repository.archive.notes import Pair
from backstay.repository.records import StoredRecord
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.snapshot.preferred_members import with_majority_first
from backstay.text.values import Revision

_WAIT_SECONDS = 10.0
"""The initial timeout for a member to send the next changes. It doubles after each failure, up to the maximum below."""
_MAX_WAIT_SECONDS = 320.0
_REVISIONS_A_SECOND = 100
"""The assumed number of revisions that etcd reads per second. It is used to extend the timeout for a large backlog,
because etcd reads the whole backlog before it sends anything.
"""


class Changes(NamedTuple):
    """The records of zero or more complete revisions, in order. `seconds` contains (time in seconds, revision) pairs
    that show when etcd was at each sampled revision, up to the last revision read.
    """

    records: Sequence[StoredRecord]
    seconds: Sequence[Pair]


class Members(Closing):
    """A reader of changes from the members of one cluster. Use it as a context manager to close the connection.

    Members that the state directory `state` lists as inconsistent with their peers are tried last.
    """

    def __init__(
        self,
        options: ConnectionOptions,
        clock: Clock,
        intervals: Intervals,
        snapshot: SharedSnapshot,
        state: Path | None = None,
    ) -> None:
        self._state = state
        self._options = options
        self._snapshot = snapshot
        self._clock = clock
        self._intervals = intervals
        self._number = 0
        self._timeout_seconds = _WAIT_SECONDS
        self._client: Client | None = None
        self._seconds: Seconds | None = None
        self._notes = deque[Pair](maxlen=MOST_NOTES)
        """Samples of etcd's revision over time, as (second, revision) pairs. A sample is kept here until the watch has
        reached its revision.
        """
        self._watch: Watch | None = None
        self._end: End | None = None
        """The last revision received from the watch. It is None until the watch's events have been verified to follow
        on from the archived changes.
        """
        self._opened_at = 0
        """etcd's current revision at the time the watch was opened."""
        self._heard = (0, 0.0)
        """The number of watch responses received, and the time at which the wait for the next one began."""

    def read(self, end: End, seconds: float) -> Changes | None:
        """Return the changes after the last archived revision (`end`) that arrive within `seconds`, up to a few MiB.
        The result is normally None until etcd's history is known to continue from the archive.

        Raises `HistoryEndsError` if etcd's history has diverged or `end` has been compacted, and `MemberLags` if the
        member does not send its changes in time. `EventsWrong` and client errors are propagated.
        """
        try:
            return self._read(end, seconds)
        except WatchCompacted as problem:
            if (
                self._watch is not None
                and self._watch.start < end.revision
                and problem.compact_revision <= end.revision
            ):
                # The last archived revision has not been compacted, so a new watch can start there.
                self._close_watch()
                return None
            self.close()
            raise HistoryEndsError(
                f"etcd has compacted revision {end.revision}, from which archiving must resume; the oldest available "
                f"revision is {problem.compact_revision}"
            ) from None
        except errors.BackstayError, HistoryEndsError:
            self._use_next()
            raise

    def require_continued(self, end: End, seconds: float) -> None:
        """Verify that etcd's revision history contains `end`. Raises the same errors as `read`, and `MemberLags` if the
        check takes longer than `seconds`.
        """
        deadline = self._clock.monotonic() + seconds
        while self.read(end, self._intervals.poll) is None:
            if self._clock.monotonic() >= deadline:
                raise errors.MemberLags(f"etcd did not send revision {end.revision} within {seconds:g} seconds")

    def watch_from_now(self) -> None:
        """Start watching before a backup is taken so that there is no gap after its snapshot."""
        self.close()
        try:
            self._opened_at = newest_revision(self._connected().kv)
        except errors.BackstayError:
            self._use_next()  # The backup tries all members and reports any error.
        else:
            self._noting()
            self._open(self._opened_at)

    def granted_seconds(self, leases: Sequence[int]) -> Mapping[int, int]:
        """Return the granted TTL of each lease, in seconds. Leases that no longer exist or cannot be queried are omitted."""
        found = {}
        for lease in leases:
            try:
                granted = self._connected().lease.time_to_live(lease).granted_ttl_seconds
            except errors.BackstayError as problem:
                if problem.kind.retryable:
                    break  # Stop here, because every remaining lease would hit the same timeout.
                continue  # A restore uses a default TTL for keys whose lease TTL is unknown.
            if granted > 0:
                found[lease] = granted
        return found

    def value_at(self, key: bytes, revision: int) -> bytes | None:
        """Return the value of `key` at `revision` as a client sees it, or None if the revision is compacted or the key
        was deleted in that revision.
        """
        try:
            items = self._connected().kv.range(key, revision=Revision(revision)).items
        except errors.RevisionCompacted:
            return None
        return items[0].value if items else None

    def close(self) -> None:
        """Close the connection. Safe to call more than once."""
        self._close_watch()
        if self._seconds is not None:
            self._seconds.close()
        if self._client is not None:
            self._client.close()
        self._client = self._seconds = None
        self._notes.clear()

    def _read(self, end: End, seconds: float) -> Changes | None:
        noting, watch = self._noting(), self._watch
        if watch is None or watch.is_exhausted or (end != self._end and watch.taken >= end.revision):
            self._opened_at = newest_revision(self._connected().kv)
            require_reached(self._opened_at, end)
            watch = self._open(end.revision, follows_snapshot=watch is not None and watch.is_exhausted)
        elif end != self._end:
            self._end = None
        was_proven = self._end is not None
        records = self._after(end, watch.take(seconds), watch.taken)
        notes = noting.take()
        self._notes += (pair for pair in notes if pair[1] >= end.revision)
        if noting.problem is not None:
            watch.end(noting.problem)
        if watch.problem is not None:
            return Changes(records, ()) if records else None
        # etcd's history is normally verified by having the watch resend the last archived revision. Some etcd releases
        # send no event for that revision if it was a deletion and has been compacted. In that case, continue archiving
        # and leave the verification to the next backup.
        is_proven = self._end is not None or (end.is_deletion and self._opened_at == end.revision)
        reached = max(watch.taken, end.revision) if is_proven else watch.taken
        if was_proven and any(revision < end.revision for _, revision in notes):
            # A linearizable read returned a lower revision than the history already verified. Reconnect and verify the
            # history again.
            self.close()
            return Changes(records, ())
        self._check_silence(watch, reached, max(noting.newest, end.revision))
        if not is_proven:
            return None
        return Changes(records, self._take_notes(reached))

    def _take_notes(self, reached: int) -> list[Pair]:
        """Remove and return the (second, revision) samples up to revision `reached`."""
        taken = []
        while self._notes and self._notes[0][1] <= reached:
            taken.append(self._notes.popleft())
        return taken

    def _after(self, end: End, records: list[StoredRecord], last: int) -> list[StoredRecord]:
        """Return the records that are newer than `end`, the last archived revision. Raises `OtherHistoryError` if
        etcd's records for that revision differ from the archived records.
        """
        if self._end is None and last >= end.revision:
            require_same([record for record in records if record.main == end.revision], end)
            self._end = end
            self._timeout_seconds = _WAIT_SECONDS
        records = [record for record in records if record.main > end.revision]
        if records:
            self._end = end_of(last, records)
        return records

    def _check_silence(self, watch: Watch, reached: int, newest: int) -> None:
        """Close the watch if it has stalled. `reached` is the last revision that it delivered, and `newest` is etcd's
        current revision.
        """
        now, (responses, since) = self._clock.monotonic(), self._heard
        timeout = min(self._timeout_seconds + (newest - reached) // _REVISIONS_A_SECOND, _MAX_WAIT_SECONDS)
        if reached >= newest or watch.responses != responses:
            self._heard = (watch.responses, now)
        elif reached >= self._opened_at and now - since >= self._intervals.watch_overdue:
            # With encryption enabled, `backstay serve` can end a watch without sending a message (see `WatchRequest`).
            self._close_watch()
        elif now - since >= timeout:
            what = f"etcd did not send the changes up to revision {newest} within {timeout:g} seconds"
            watch.end(errors.MemberLags(what, why=f"the last revision received was {reached}"))
            self._timeout_seconds = min(2 * self._timeout_seconds, _MAX_WAIT_SECONDS)

    def _open(self, start: int, *, follows_snapshot: bool = False) -> Watch:
        """Start reading changes at revision `start`, from a snapshot if that is cheaper than a watch.

        After a snapshot ends, the next read uses a watch. Otherwise, a snapshot that did not help could be downloaded
        again and again.
        """
        self._close_watch()
        client = self._connected()
        if not follows_snapshot and self._snapshot.suits(client, start, self._opened_at):
            self._watch = Watch(start, self._snapshot.portions(client, start, self._opened_at))
        else:
            self._watch = Watch.of_etcd(client, start)
        self._heard = (0, self._clock.monotonic())
        return self._watch

    def _close_watch(self) -> None:
        if self._watch is not None:
            self._watch.close()
        self._watch = self._end = None

    def _use_next(self) -> None:
        self.close()
        self._number += 1

    def _noting(self) -> Seconds:
        if self._seconds is None:
            self._seconds = Seconds(partial(newest_revision, self._connected().kv), self._clock, self._intervals.poll)
        return self._seconds

    def _connected(self) -> Client:
        if self._client is None:
            endpoints = with_majority_first(self._options, self._state).endpoints
            self._client = Client(self._options.only(endpoints[self._number % len(endpoints)]))
        return self._client
