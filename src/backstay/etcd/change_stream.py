"""Every change of every key from a revision on, at the least cost for etcd, and in pieces of a limited size.

Two habits of etcd make an ordinary watch expensive (docs/decisions/0090):

* etcd sends a watch 1,000 old revisions at a time. For each thousand, it reads all the rest again, and blocks writes meanwhile.
  But one such reading serves all watches that are behind. So a backlog gets one watch for each thousand, all at once.
* etcd cuts a response into fragments in quadratic time. So none are asked for. A large response is cut here, while it arrives.

Each part has a stream of its own, with a small window. So the parts can be read in order, while the later ones wait in etcd.
"""

import threading
from collections.abc import Iterable, Iterator

from backstay import errors
from backstay.etcd.grpc_errors import CallFailed, StatusCode, translate
from backstay.etcd.http2.session import END_OF_MESSAGE
from backstay.etcd.messages import methods
from backstay.etcd.messages.results import header_of
from backstay.etcd.messages.watch import WatchBatch, WatchRequest, cancellation_error, event_of
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.services.kv import KV
from backstay.etcd.transport.calls import Caller
from backstay.etcd.transport.connection import Connection, RunningCall
from backstay.formats.protowire import whole_fields_end
from backstay.text.values import Revision
lazy from backstay.etcd.messages.transactions import FROM_KEY

FIRST_KEY = b"\0"
PART_REVISIONS = 1000
"""etcd's `watchBatchMaxRevs`."""
MOST_PARTS = 128
"""So many watches are open at once. Each keeps up to two windows in memory."""

_PART_WINDOW = 128 << 10
_PIECE_BYTES = 2 << 20
_CANCEL = methods.WATCH.serialize(rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=0)))
"""Ends the first watch of a stream."""


def newest_revision(kv: KV) -> int:
    """The newest revision that the cluster has, by a linearizable read."""
    return int(kv.range(FIRST_KEY, keys_only=True, limit=1).header.revision)


def part_starts(start: int, newest: int) -> range:
    """The first revision of each part of a backlog.

    A part begins with the last revision of the one before, because a compaction may have removed some records of its first
    revision. The last thousand revisions get no part: after a watch has caught up, etcd would not pause before it reads again.
    """
    return range(start, newest - PART_REVISIONS + 1, PART_REVISIONS - 1)[:MOST_PARTS]


class ChangeStream:
    """The changes from revision `start` on, as they are stored.

    All watches use one connection, because another one may lead to another history. So the stream ends with that connection.
    The iteration raises `WatchCompacted`, and the errors of the client.
    """

    def __init__(self, caller: Caller, start: int) -> None:
        self._caller = caller
        self._start = start
        self._reached = start - 1
        self._connection: Connection | None = None
        self._endpoint = caller.options.endpoints[0]
        self._calls: list[RunningCall] = []
        self._is_cancelled = threading.Event()

    def __iter__(self) -> Iterator[WatchBatch]:
        try:
            yield from self._backlog()
            yield from self._batches(self._open(self._position, is_part=False), is_part=False)
        except CallFailed as problem:
            raise translate(problem, self._endpoint, doing=methods.WATCH.name) from problem
        finally:
            self.cancel()

    def cancel(self) -> None:
        """End the stream. Another thread may call it, and it may be called twice."""
        self._is_cancelled.set()
        self._cancel_calls()

    @property
    def _position(self) -> int:
        """Where the next watch begins."""
        return max(self._start, self._reached)

    def _backlog(self) -> Iterator[WatchBatch]:
        while starts := part_starts(self._position, newest_revision(KV(self._caller))):
            parts = [(start, self._open(start, is_part=True)) for start in starts]
            for start, call in parts:
                yield from self._batches(call, is_part=True)
                call.cancel()
                if self._reached < start + PART_REVISIONS - 1:  # another kind of server; one watch suits all
                    self._cancel_calls()
                    return
            self._cancel_calls()

    def _open(self, start: int, *, is_part: bool) -> RunningCall:
        link, token = self._caller.connected(None if self._connection is None else self._endpoint)
        if self._connection is None:
            assert link.connection is not None, "`connected` connects"
            self._connection = link.connection
            self._endpoint = link.endpoint
        if is_part:
            self._connection.narrow_windows(_PART_WINDOW)
        requires_leader = self._caller.options.requires_leader
        call = self._connection.open(methods.WATCH.path, seconds=None, token=token, requires_leader=requires_leader)
        # The first answer confirms the watch. If a part were cancelled only after it was read, etcd would go on reading for it.
        call.read_in_pieces(at_second_answer=_CANCEL if is_part else None)
        self._calls.append(call)
        if self._is_cancelled.is_set():
            raise CallFailed(StatusCode.CANCELLED, "the call was cancelled")
        # `sealed`, because backups of an encrypted store have the encrypted values too.
        request = WatchRequest(FIRST_KEY, FROM_KEY, Revision(start), sealed=True)
        call.write(methods.WATCH.serialize(request.message()))
        return call

    def _batches(self, call: RunningCall, *, is_part: bool) -> Iterator[WatchBatch]:
        """The events of one watch that are new. A part ends with its first response that has events."""
        assert self._connection is not None
        self._connection.widen_window(call)
        known = self._reached if self._reached >= self._start else 0
        header = rpc.ResponseHeader()
        for response, is_fragment in responses_of(_pieces(call)):
            if response.canceled:
                if is_part and not response.compact_revision and not response.created and not response.cancel_reason:
                    return
                raise cancellation_error(response, self._endpoint, Revision(self._position))
            if response.HasField("header"):
                header = response.header
            if events := tuple(event_of(event) for event in response.events if event.kv.mod_revision > known):
                self._reached = events[-1].item.mod_revision
                yield WatchBatch(header_of(header), events, is_fragment)
            if is_part and response.events and not is_fragment:
                return
        raise errors.StreamBroken("etcd closed the watch stream")

    def _cancel_calls(self) -> None:
        calls, self._calls = self._calls, []
        for call in calls:
            call.cancel()


def _pieces(call: RunningCall) -> Iterator[bytes]:
    while pieces := call.read():
        yield from pieces


def responses_of(pieces: Iterable[bytes], piece_bytes: int = _PIECE_BYTES) -> Iterator[tuple[rpc.WatchResponse, bool]]:
    """The responses in the `pieces` of a call, each with whether it is a fragment that the next one continues.

    Any series of whole fields is a valid protobuf message. A fragment always leaves a field, so the last one is never empty.
    """
    gathered: list[bytes] = []
    size = 0
    limit = piece_bytes
    for piece in pieces:
        if piece == END_OF_MESSAGE:
            yield methods.WATCH.parse(b"".join(gathered)), False
            gathered = []
            size = 0
            limit = piece_bytes
            continue
        gathered.append(piece)
        size += len(piece)
        if size > limit:
            data = b"".join(gathered)
            end = whole_fields_end(data, len(data) - 1)
            yield methods.WATCH.parse(data[:end]), True
            gathered = [data[end:]]
            size = len(data) - end
            limit = size + piece_bytes
