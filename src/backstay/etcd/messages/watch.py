"""Types for watch requests and events, and the position from which a watch resumes after a lost connection.

Both clients use this module. `WatchPosition` ensures that each event is delivered exactly once and in revision order.
"""

import re
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import NamedTuple, cast

from backstay import errors
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.grpc_errors import StatusCode, translate_text
from backstay.etcd.messages.results import Header, KeyValue, header_of, key_value_of
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import Revision

NOW = Revision(0)
"""The `start_revision` value that watches only future changes."""

SEALED = 1000
"""A `WatchCreateRequest` filter that only `backstay serve` supports. etcd ignores unknown filters. See `WatchRequest.sealed`."""

_COMPACTED = "required revision has been compacted"


class EventType(IntEnum):
    """The type of change in a watch event."""

    PUT = 0
    DELETE = 1


class Event(NamedTuple):
    """A watch event. For a DELETE, `item` contains only `key` and `mod_revision`, which is the revision of the deletion."""

    type: EventType
    item: KeyValue
    previous: KeyValue | None

    @property
    def is_create(self) -> bool:  # used by: programs
        """Whether this event created the key."""
        return self.type is EventType.PUT and self.item.create_revision == self.item.mod_revision


@dataclass(frozen=True, slots=True)
class WatchBatch:
    """The events in one watch response.

    An empty batch is a progress notification, which means that all events up to `header.revision` have been delivered.
    Older etcd versions do not guarantee this for a notification that the client requested (see
    `reports_progress_in_order`).

    If `is_fragment` is true, the next batch may contain more events from the same revision.
    """

    header: Header
    events: tuple[Event, ...]
    is_fragment: bool = False

    @property
    def is_progress(self) -> bool:
        """Whether this batch is a progress notification without events."""
        return not self.events


@dataclass(frozen=True, slots=True)
class WatchRequest:
    """The parameters of a watch. A `start_revision` of 0 watches only future changes, and `range_end` works as in
    `kv.range`.

    `fragment` allows etcd to split responses larger than about 2 MiB. `progress_notify` requests periodic progress
    notifications while the watch is idle, by default every 10 minutes.

    `sealed` asks the embedded server (`backstay serve`) not to decrypt values that it has encrypted at rest. Such a
    watch stops when the encryption keys change. In backstay 0.2 and earlier, it stops at the latest revision. Other
    servers ignore this option.

    `follows_progress` is intended for long-lived watches. While the watch is idle, the client requests progress
    notifications so that it can resume even after older revisions are compacted. The client also switches to another
    member if the current one loses its leader.
    """

    key: bytes
    range_end: bytes = b""
    start_revision: Revision = NOW
    previous: bool = False
    progress_notify: bool = False
    fragment: bool = False
    no_put: bool = False
    no_delete: bool = False
    sealed: bool = False
    follows_progress: bool = False

    def message(self) -> rpc.WatchRequest:
        """Return the protobuf request that creates this watch."""
        filters = [rpc.WatchCreateRequest.NOPUT] * self.no_put + [rpc.WatchCreateRequest.NODELETE] * self.no_delete
        filters += [cast("rpc.WatchCreateRequest.FilterType", SEALED)] * self.sealed
        return rpc.WatchRequest(
            create_request=rpc.WatchCreateRequest(
                key=self.key,
                range_end=self.range_end,
                start_revision=self.start_revision,
                progress_notify=self.progress_notify or self.follows_progress,
                filters=filters,
                prev_kv=self.previous,
                fragment=self.fragment,
            )
        )


PROGRESS_REQUEST = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())


def reports_progress_in_order(version: str) -> bool:
    """Check whether this etcd version responds to a progress request only after sending all earlier events. Older
    versions respond immediately.
    """
    numbers = tuple(int(part) for part in re.findall(r"\d+", version)[:3])
    return numbers >= (3, 5, 13) or (3, 4, 31) <= numbers < (3, 5)


class WatchPosition:
    """The position from which a watch resumes after a lost connection.

    etcd's periodic progress notifications always advance the position. A response to an explicit progress request
    advances it only if `trusts_reports` is set, because older etcd versions send that response ahead of pending events
    (see `reports_progress_in_order`).
    """

    def __init__(self, request: WatchRequest) -> None:
        self._request = request
        self._watch_id = 0
        self._next = request.start_revision
        self._delivered_of_next = 0
        self._to_skip = 0
        self.trusts_reports: bool | None = None
        """Whether responses to progress requests are reliable on the current stream, or `None` until the member's
        version is known.
        """

    def request(self) -> WatchRequest:
        """Return the request that creates the watch at the current position."""
        return replace(self._request, start_revision=self._next)

    def accept(self, response: rpc.WatchResponse, endpoint: Endpoint) -> WatchBatch | None:
        """Advance the position past `response` and return the batch to deliver, or `None` if there is nothing to
        deliver.

        If etcd cancelled the watch, raise `RevisionCompacted` (with the compact revision in its message),
        `PermissionDenied`, `AuthenticationFailed` or `RequestRefused`.
        """
        if response.canceled:
            raise cancellation_error(response, endpoint, self._next)
        if response.created:
            self._watch_id = response.watch_id
            if self._next == 0:
                self._next = Revision(response.header.revision + 1)
            return None
        header = header_of(response.header)
        if not response.events:
            if (response.watch_id == self._watch_id or self.trusts_reports) and header.revision >= self._next:
                self._next, self._delivered_of_next = Revision(header.revision + 1), 0
            return WatchBatch(header, ())
        events = self._undelivered(response)
        last = Revision(response.events[-1].kv.mod_revision)
        if response.fragment:
            count = sum(1 for event in events if event.item.mod_revision == last)
            self._delivered_of_next = count + (self._delivered_of_next if last == self._next else 0)
            self._next = last
        else:
            self._next, self._delivered_of_next = Revision(last + 1), 0
        return WatchBatch(header, tuple(events), response.fragment) if events else None

    def begin_again(self) -> None:
        """Prepare to recreate the watch without delivering any event twice.

        If a revision was only partly delivered, etcd resends it from its first event, so the delivered events must be
        skipped.
        """
        self.trusts_reports = None
        self._to_skip += self._delivered_of_next
        self._delivered_of_next = 0

    def _undelivered(self, response: rpc.WatchResponse) -> list[Event]:
        events = [event_of(event) for event in response.events]
        if not self._to_skip:
            return events
        repeated = 0
        while repeated < min(self._to_skip, len(events)) and events[repeated].item.mod_revision == self._next:
            repeated += 1
        left = self._to_skip - repeated
        self._to_skip = left if repeated == len(events) else 0
        self._delivered_of_next += repeated
        return events[repeated:]


def cancellation_error(response: rpc.WatchResponse, endpoint: Endpoint, wanted: Revision) -> errors.BackstayError:
    """Return the error for a watch that etcd cancelled. `wanted` is the next revision that the watch needed."""
    reason = response.cancel_reason
    if response.compact_revision or _COMPACTED in reason:
        return WatchCompacted(
            f"the watch requires revision {wanted}, which has been compacted",
            where=str(endpoint),
            why=f"etcd was compacted at revision {response.compact_revision}",
            compact_revision=Revision(response.compact_revision),
            wanted=wanted,
        )
    return translate_text(StatusCode.UNKNOWN, reason or "etcd did not report a reason", endpoint, doing="the watch")


class WatchCompacted(errors.RevisionCompacted):
    """The watch needed revision `wanted`, but the history before `compact_revision` has been compacted."""

    def __init__(self, what: str, *, where: str, why: str, compact_revision: Revision, wanted: Revision) -> None:
        super().__init__(what, where=where, why=why)
        self.compact_revision = compact_revision
        self.wanted = wanted


def event_of(message: kv.Event) -> Event:
    """Convert a protobuf event message to an `Event`."""
    previous = key_value_of(message.prev_kv) if message.HasField("prev_kv") else None
    return Event(
        EventType.DELETE if message.type == kv.Event.DELETE else EventType.PUT, key_value_of(message.kv), previous
    )


def message_of(batch: WatchBatch) -> rpc.WatchResponse:
    """Convert `batch` back to a `WatchResponse` message, for callers that print or forward it."""
    header, events = batch.header, batch.events
    return rpc.WatchResponse(
        header=rpc.ResponseHeader(
            cluster_id=header.cluster_id,
            member_id=header.member_id,
            revision=header.revision,
            raft_term=header.raft_term,
        ),
        events=[
            kv.Event(
                type=kv.Event.DELETE if event.type is EventType.DELETE else kv.Event.PUT,
                kv=kv.KeyValue(**event.item._asdict()),
                prev_kv=kv.KeyValue(**event.previous._asdict()) if event.previous is not None else None,
            )
            for event in events
        ],
    )
