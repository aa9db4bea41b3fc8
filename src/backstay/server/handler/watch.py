"""The Watch RPC, which multiplexes many watchers on one stream. The server also uses watchers internally, for example
when a Lock call waits for keys to be deleted.

After each batch of calls, events from the watch hub are encoded and sent. If more than `SLOW_BYTES` are queued on a
stream, the client is considered slow and delivery is paused. Once the backlog falls below half of `SLOW_BYTES`, the
missed events are replayed from the revision history. This bounds memory use without losing events.

Large event batches are encoded in slices, and later batches for the same stream are queued in the meantime.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from backstay.etcd.messages.watch import SEALED
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.server.calls.contract import Conn, StreamId, Token
from backstay.server.handler.context import HandlerContext
from backstay.server.handler.long_reads import LongReads
from backstay.server.handler.watch_messages import WatchMessages, watch_id_field
from backstay.store.engine.engine import NOBODY
from backstay.store.request_errors import Refused
from backstay.store.watch import Created, WatchBatch, Watcher, WatchSpec, WatchStream
from backstay.store.watch.events import UnreadEvents
from backstay.store.watch.hub import Delivery, joined
from backstay.store.watch.watcher_index import WatcherGroup

SLOW_BYTES = 16 << 20

_NOPUT, _NODELETE = rpc.WatchCreateRequest.NOPUT, rpc.WatchCreateRequest.NODELETE

_Routes = Sequence[tuple[Sequence[bytes], Sequence[StreamId]]]
"""The recipients of a `WatcherGroup`'s events, as pairs of (encoded watch IDs, streams). Streams that use the same
watch IDs share a pair because they receive identical messages.
"""

Sink = Callable[[WatchBatch], None]
"""A callback that receives each event batch for an internal watcher. It must not modify the database."""


@dataclass(slots=True)
class _Queued:
    """An event batch that is queued for sending. If its events are still being read from the database, it is not sent
    until `messages` has been set.
    """

    watcher: Watcher
    batch: WatchBatch
    messages: list[list[bytes]] | None = None


@dataclass(slots=True)
class _Client:
    """The state of one client's watch stream. `stream` is the transport's stream ID, and `watched` is the corresponding
    watch hub object.
    """

    stream: StreamId
    conn: Conn
    token: Token
    watched: WatchStream
    queue: deque[_Queued] = field(default_factory=deque)
    wants_progress: bool = False
    """Whether a progress request has been deferred until the queue is empty."""


class Watching:
    """The handler for the Watch RPC, which also delivers events to internal watchers."""

    def __init__(self, context: HandlerContext, long_reads: LongReads) -> None:
        self._long_reads = long_reads
        self._context = context
        self._hub = context.engine.hub
        self._clients: dict[StreamId, _Client] = {}
        self._of_watched: dict[WatchStream, _Client] = {}
        self._sinks: dict[WatchStream, Sink] = {}
        self._stalled: set[StreamId] = set()
        self._busy: set[StreamId] = set()
        self._is_going_on = False

    # --- the client's stream ---

    def opened(self, stream: StreamId, conn: Conn, token: Token, body: bytes) -> None:
        client = _Client(stream, conn, token, self._hub.open_stream())
        self._clients[stream] = client
        self._of_watched[client.watched] = client

    def message(self, stream: StreamId, body: bytes) -> None:
        client = self._clients.get(stream)
        if client is None:
            return
        asked = rpc.WatchRequest.FromString(body)
        kind = asked.WhichOneof("request_union")
        if kind == "create_request":
            self._create(client, asked.create_request)
        elif kind == "cancel_request":
            self._cancel(client, asked.cancel_request.watch_id)
        elif kind == "progress_request":
            self._progress(client)

    def half_closed(self, stream: StreamId) -> None:
        """Do nothing, because the client continues to receive events after it has stopped sending requests."""

    def cancelled(self, stream: StreamId) -> None:
        client = self._clients.pop(stream, None)
        if client is not None:
            self._stalled.discard(stream)
            self._busy.discard(stream)
            del self._of_watched[client.watched]
            self._hub.close_stream(client.watched)

    def _create(self, client: _Client, asked: rpc.WatchCreateRequest) -> None:
        filters = set(asked.filters)
        spec = WatchSpec(
            asked.key,
            asked.range_end,
            asked.start_revision,
            asked.watch_id,
            asked.progress_notify,
            wants_puts=_NOPUT not in filters,
            wants_deletes=_NODELETE not in filters,
            previous=asked.prev_kv,
            fragment=asked.fragment,
            sealed=SEALED in filters,
        )
        try:
            # A negative revision is rejected before the token is checked.
            identity = NOBODY if spec.start_revision < 0 else self._context.identify(client.conn, client.token)
        except Refused as refused:
            code, text = refused.refusal
            current = self._context.engine.state.revision
            created = Created(-1, current, f"rpc error: code = {code} desc = {text}")
        else:
            created = self._context.engine.watch(client.watched, spec, identity)
        response = rpc.WatchResponse(
            header=self._context.header(created.revision), watch_id=created.watch_id, created=True
        )
        if created.refusal:
            response.canceled = True
            response.cancel_reason = created.refusal
        self._context.transport.send(client.stream, response.SerializeToString())

    def _cancel(self, client: _Client, watch_id: int) -> None:
        # Flush events first, because none may follow the cancel response. Events that remain queued are dropped.
        self.hand_out()
        if self._hub.cancel(client.watched, watch_id):
            response = rpc.WatchResponse(header=self._context.header(), watch_id=watch_id, canceled=True)
            self._context.transport.send(client.stream, response.SerializeToString())

    def _progress(self, client: _Client) -> None:
        self.hand_out()
        client.wants_progress = client.watched.is_busy
        if not client.watched.is_ready:
            return
        revision = self._hub.progress(client.watched)
        if revision is not None:
            response = rpc.WatchResponse(header=self._context.header(revision), watch_id=-1)
            self._context.transport.send(client.stream, response.SerializeToString())

    # --- watchers of the server itself ---

    def watch(self, spec: WatchSpec, sink: Sink) -> WatchStream:
        """Create an internal watcher that passes events matching `spec` to `sink` until `stop` is called. The caller
        must check permissions.
        """
        watched = self._hub.open_stream()
        self._sinks[watched] = sink
        self._hub.create(watched, spec)
        return watched

    def stop(self, watched: WatchStream) -> None:
        """Stop an internal watcher created by `watch`."""
        self._sinks.pop(watched, None)
        self._hub.close_stream(watched)

    # --- sending events ---

    def hand_out(self) -> None:
        """Send pending watch events, and schedule another call if the watch hub has more."""
        self._send_all(self._hub.collect())
        self._report_refused()
        if self._hub.has_more and not self._is_going_on:
            self._is_going_on = True
            self._context.post(self._go_on)

    def tick(self) -> None:
        """Send any progress notifications that are due, and resume delivery to slow clients that have caught up."""
        self.hand_out()
        self._send_all(self._context.engine.progress_notes())
        for stream in list(self._stalled):
            if self._context.transport.waiting(stream) < SLOW_BYTES // 2:
                self._stalled.discard(stream)
                self._clients[stream].watched.is_stalled = False

    def _report_refused(self) -> None:
        for watcher, reason in self._hub.take_refused():
            if (client := self._of_watched.get(watcher.stream)) is not None:
                response = rpc.WatchResponse(
                    header=self._context.header(), watch_id=watcher.watch_id, canceled=True, cancel_reason=reason
                )
                self._context.transport.send(client.stream, response.SerializeToString())

    def _go_on(self) -> None:
        self._is_going_on = False
        self.hand_out()

    def _send_all(self, deliveries: Sequence[Delivery]) -> None:
        if not deliveries:
            return
        messages = WatchMessages(self._context)
        late: set[Watcher] = set()
        for watchers, batch in joined(deliveries):
            are_all_ready = not (self._stalled or self._busy)
            if batch.unread is not None:
                self._begin_to_read(watchers, batch, batch.unread, late)
            elif isinstance(watchers, WatcherGroup) and are_all_ready and (routes := self._routes(watchers)):
                self._send_together(routes, batch, messages)
            else:
                self._send_one_by_one(watchers, batch, messages, late)

    def _routes(self, group: WatcherGroup) -> _Routes:
        """Return the streams and watch IDs to which a watcher group's events can be sent together.

        The result is empty if any watcher is internal or accepts fragmented responses, because the events must then be
        sent to each watcher individually.
        """
        if group.routes is None:
            ids: dict[StreamId, list[bytes]] = {}
            for watcher in group:
                client = self._of_watched.get(watcher.stream)
                if client is None or watcher.spec.fragment:
                    ids.clear()
                    break
                ids.setdefault(client.stream, []).append(watch_id_field(watcher.watch_id))
            streams: dict[tuple[bytes, ...], list[StreamId]] = {}
            for stream, fields in ids.items():
                streams.setdefault(tuple(fields), []).append(stream)
            group.routes = tuple(streams.items())
        routes: _Routes = group.routes
        return routes

    def _send_together(self, routes: _Routes, batch: WatchBatch, messages: WatchMessages) -> None:
        transport = self._context.transport
        header, events = messages.parts(batch)
        for fields, streams in routes:
            if transport.send_all(streams, header, fields, events) > SLOW_BYTES:
                for stream in streams:
                    self._stall_if_slow(self._clients[stream], transport.waiting(stream))

    def _send_one_by_one(
        self, watchers: Sequence[Watcher], batch: WatchBatch, messages: WatchMessages, late: set[Watcher]
    ) -> None:
        transport = self._context.transport
        same: dict[
            int, bytes
        ] = {}  # Cache the encoded message by watch ID, because watchers on different streams often have the same ID.
        for watcher in watchers:
            client = self._of_watched.get(watcher.stream)
            if client is None:
                sink = self._sinks.get(watcher.stream)
                if sink is not None:
                    sink(batch)
            elif watcher.stream.is_busy:
                client.queue.append(_Queued(watcher=watcher, batch=batch))
            elif not watcher.stream.is_stalled or batch.compact_revision is not None:
                if watcher.spec.fragment:
                    for message in messages.fragments(watcher, batch):
                        waiting = transport.send(client.stream, message)
                else:
                    whole = same.get(watcher.watch_id)
                    if whole is None:
                        whole = same[watcher.watch_id] = messages.whole(watcher.watch_id, batch)
                    waiting = transport.send(client.stream, whole)
                self._stall_if_slow(client, waiting)
            else:
                self._fall_behind(watcher, batch, late)

    def _fall_behind(self, watcher: Watcher, batch: WatchBatch, late: set[Watcher]) -> None:
        if batch.first_revision and watcher not in late:
            late.add(watcher)
            self._hub.fall_behind(watcher, batch.first_revision)

    def _begin_to_read(
        self, watchers: Sequence[Watcher], batch: WatchBatch, unread: UnreadEvents, late: set[Watcher]
    ) -> None:
        waiting: list[_Queued] = []
        for watcher in watchers:
            client = self._of_watched.get(watcher.stream)
            if client is None:
                if (sink := self._sinks.get(watcher.stream)) is not None:
                    sink(WatchBatch(batch.revision, unread.read()))
            elif watcher.stream.is_stalled:
                self._fall_behind(watcher, batch, late)
            else:
                waiting.append(_Queued(watcher=watcher, batch=batch))
                client.queue.append(waiting[-1])
                client.watched.is_busy = True
                self._busy.add(client.stream)
        if waiting:
            self._long_reads.begin(unread, self._read(waiting, batch.revision, unread), unread.first - 1)

    def _read(self, waiting: list[_Queued], revision: int, unread: UnreadEvents) -> Iterator[None]:
        watchers = [queued.watcher for queued in waiting]
        messages = yield from WatchMessages(self._context).read_in_slices(watchers, revision, unread)
        for queued in waiting:
            queued.messages = messages.get(queued.watcher, [])
            if (client := self._of_watched.get(queued.watcher.stream)) is not None:
                self._send_queued(client)

    def _send_queued(self, client: _Client) -> None:
        """Send a client's queued event batches in order, stopping at the first batch that is still being read from the
        database. If the client falls too far behind, its queue is dropped and the events are replayed from the revision
        history later.
        """
        messages, queue, watched = WatchMessages(self._context), client.queue, client.watched
        late: set[Watcher] = set()
        watched.is_busy = False
        while queue and (watched.is_stalled or queue[0].batch.unread is None or queue[0].messages is not None):
            queued = queue.popleft()
            if not queued.watcher.is_open or queued.watcher in late:
                continue
            if queued.messages is None or watched.is_stalled:
                self._send_one_by_one((queued.watcher,), queued.batch, messages, late)
                continue
            for parts in queued.messages:
                self._stall_if_slow(client, self._context.transport.send_in_parts(client.stream, parts))
        watched.is_busy = bool(queue)
        if not queue:
            self._busy.discard(client.stream)
            if client.wants_progress:
                self._context.post(lambda: self._progress(client))

    def _stall_if_slow(self, client: _Client, waiting: int) -> None:
        """Pause event delivery to a client if more than `SLOW_BYTES` are queued on its stream."""
        if waiting > SLOW_BYTES:
            client.watched.is_stalled = True
            self._stalled.add(client.stream)
