"""The request and the events of a watch as values, and the position from which it resumes after a broken connection.

Both clients use this module. `WatchPosition` guarantees that each event is delivered once, and that all events of a revision
come before those of the next.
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
"""As `start_revision`: only future changes."""

SEALED = 1000
"""A filter of `WatchCreateRequest` that only `backstay serve` has; etcd ignores unknown filters. See `WatchRequest.sealed`."""

_COMPACTED = "required revision has been compacted"


class EventType(IntEnum):
    """What happened to the key."""

    PUT = 0
    DELETE = 1


class Event(NamedTuple):
    """One change. For a DELETE, `item` has only `key` and `mod_revision`, the revision of the deletion."""

    type: EventType
    item: KeyValue
    previous: KeyValue | None

    @property
    def is_create(self) -> bool:  # used by: programs
        """Whether the key did not exist before."""
        return self.type is EventType.PUT and self.item.create_revision == self.item.mod_revision


@dataclass(frozen=True, slots=True)
class WatchBatch:
    """One response. A batch without events reports progress: every event up to `header.revision` has been delivered.

    If `is_fragment` is true, the next batch may have more events of the last revision.
    """

    header: Header
    events: tuple[Event, ...]
    is_fragment: bool = False

    @property
    def is_progress(self) -> bool:
        """Whether the batch has no events, and only reports progress."""
        return not self.events


@dataclass(frozen=True, slots=True)
class WatchRequest:
    """What to watch. `start_revision` 0 means only future changes; `range_end` works as in `kv.range`.

    `fragment` allows etcd to split responses of more than about 2 MiB. `progress_notify` requests regular progress reports
    while nothing changes, by default every 10 minutes.

    With `sealed`, a `backstay serve` that encrypts its values sends them as they are stored. Then the events end when its keys
    change, and up to version 0.2 at the newest revision. Other servers ignore this.

    `follows_progress` is for a watch that stands for long. While it is quiet, the client asks for progress reports, so that it
    can resume although older revisions were compacted. It also leaves a member that has lost its leader.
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
        """The request that creates this watch."""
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
    """Whether a release answers a progress request only after all earlier events. Older ones answer at once."""
    numbers = tuple(int(part) for part in re.findall(r"\d+", version)[:3])
    return numbers >= (3, 5, 13) or (3, 4, 31) <= numbers < (3, 5)


class WatchPosition:
    """The position of a watch, from which it can be created again after a broken connection.

    The periodic progress report of a watch moves the position. The answer to an explicit progress request does so only if
    `trusts_reports` is set; see `reports_progress_in_order`.
    """

    def __init__(self, request: WatchRequest) -> None:
        self._request = request
        self._watch_id = 0
        self._next = request.start_revision
        self._delivered_of_next = 0
        self._to_skip = 0
        self.trusts_reports: bool | None = None
        """For the present stream; None while its member's release is unknown."""

    def request(self) -> WatchRequest:
        """The request for creating the watch now."""
        return replace(self._request, start_revision=self._next)

    def accept(self, response: rpc.WatchResponse, endpoint: Endpoint) -> WatchBatch | None:
        """The batch to deliver; None if the response contains nothing for the caller.

        Raises `RevisionCompacted` (with `compact_revision` in its text), `PermissionDenied`, `AuthenticationFailed` or
        `RequestRefused` if etcd has cancelled the watch.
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
        """Call this before the watch is created again, so that no event is delivered twice.

        If only some fragments of a revision were delivered, etcd sends that revision again from its first event.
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
    """The error of a watch that etcd has cancelled when it needed the revision `wanted`."""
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
    """`RevisionCompacted` with the numbers: the history before `compact_revision` is deleted; the watch needed `wanted`."""

    def __init__(self, what: str, *, where: str, why: str, compact_revision: Revision, wanted: Revision) -> None:
        super().__init__(what, where=where, why=why)
        self.compact_revision = compact_revision
        self.wanted = wanted


def event_of(message: kv.Event) -> Event:
    """The values of an event."""
    previous = key_value_of(message.prev_kv) if message.HasField("prev_kv") else None
    return Event(
        EventType.DELETE if message.type == kv.Event.DELETE else EventType.PUT, key_value_of(message.kv), previous
    )


def message_of(batch: WatchBatch) -> rpc.WatchResponse:
    """The batch as etcd's message, for callers that print or forward it."""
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
