"""Stream all key changes from a given revision, in chunks of bounded size and with minimal load on etcd.

An ordinary watch is expensive for two reasons (docs/decisions/0090):

* etcd sends historical events 1,000 revisions at a time. For each batch, it rereads all remaining revisions and blocks
  writes while doing so. One such read serves every lagging watch, so a backlog is split into parts of 1,000 revisions
  that are watched concurrently.
* etcd takes quadratic time to fragment a response, so fragmentation is not requested. Large responses are split on the
  client as they arrive.

Each part uses its own stream with a small flow-control window, so the parts can be read in order while later ones wait
in etcd.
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
"""The number of revisions that etcd sends to a lagging watch at a time (`watchBatchMaxRevs`)."""
MOST_PARTS = 128
"""The maximum number of concurrent watches. Each one buffers up to two flow-control windows in memory."""

_PART_WINDOW = 128 << 10
_PIECE_BYTES = 2 << 20
_CANCEL = methods.WATCH.serialize(rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=0)))
"""The serialised request that cancels the first watch on a stream."""


def newest_revision(kv: KV) -> int:
    """Return the cluster's current revision, using a linearizable read."""
    return int(kv.range(FIRST_KEY, keys_only=True, limit=1).header.revision)


def part_starts(start: int, newest: int) -> range:
    """Split a backlog of revisions into at most `MOST_PARTS` parts to be watched concurrently, and return the first
    revision of each.

    Consecutive parts overlap by one revision, because compaction may have removed some records from a part's first
    revision. The last 1,000 revisions do not need a separate part, because etcd no longer pauses between reads once a
    watch has caught up that far.
    """
    return range(start, newest - PART_REVISIONS + 1, PART_REVISIONS - 1)[:MOST_PARTS]


class ChangeStream:
    """An iterable of all changes from revision `start`, with values exactly as etcd stores them.

    All watches share one connection, because another connection could reach a server with a different revision history.
    The stream therefore fails if that connection is lost. Iteration can raise `WatchCompacted` and the usual client
    errors.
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
        """Cancel the stream. Safe to call from another thread and more than once."""
        self._is_cancelled.set()
        self._cancel_calls()

    @property
    def _position(self) -> int:
        """The revision at which the next watch starts."""
        return max(self._start, self._reached)

    def _backlog(self) -> Iterator[WatchBatch]:
        while starts := part_starts(self._position, newest_revision(KV(self._caller))):
            parts = [(start, self._open(start, is_part=True)) for start in starts]
            for start, call in parts:
                yield from self._batches(call, is_part=True)
                call.cancel()
                # Each part is sized to fit one of etcd's batches. If the watch delivered less than a whole part, this
                # server uses a different batch size, so fall back to a single watch.
                if self._reached < start + PART_REVISIONS - 1:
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
        # A watch on one part of a backlog needs only two responses: the confirmation and the events. Cancel it as soon
        # as the second response starts to arrive. Otherwise, etcd would keep reading further revisions until the client
        # had consumed the part.
        call.read_in_pieces(at_second_answer=_CANCEL if is_part else None)
        self._calls.append(call)
        if self._is_cancelled.is_set():
            raise CallFailed(StatusCode.CANCELLED, "the call was cancelled")
        # Request values as stored (`sealed`), because backups of an encrypted embedded server also contain the
        # encrypted values.
        request = WatchRequest(FIRST_KEY, FROM_KEY, Revision(start), sealed=True)
        call.write(methods.WATCH.serialize(request.message()))
        return call

    def _batches(self, call: RunningCall, *, is_part: bool) -> Iterator[WatchBatch]:
        """Yield the events from one watch, skipping those that have already been yielded.

        Set `is_part` if the watch covers only one part of a long backlog. Iteration then stops after the first response
        that contains events.
        """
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
    """Reassemble watch responses from `pieces`, and yield each with a flag that indicates whether more fragments
    follow.

    Large responses are split at field boundaries, which works because any sequence of complete fields is a valid
    protobuf message. At least one field is held back, so the final fragment is never empty.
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
