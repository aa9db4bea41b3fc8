"""The request handler, which dispatches each call in a batch to its service and returns the replies. Its interface is
defined in `calls/contract.py`.
"""

from time import perf_counter

from google.protobuf.message import DecodeError

from backstay.errors import FormatError
from backstay.server.calls import status_codes
from backstay.server.calls.contract import Call, CallId, Reply, Status, StreamId, Transport
from backstay.server.calls.methods import Op
from backstay.server.handler.auth import AuthService
from backstay.server.handler.cluster import ClusterService
from backstay.server.handler.compaction_hashes import CompactionHashes
from backstay.server.handler.context import HandlerContext, status_of
from backstay.server.handler.election import ElectionService
from backstay.server.handler.health import HealthService
from backstay.server.handler.host_interface import Hosting, ServedMember
from backstay.server.handler.kv import KvService
from backstay.server.handler.lease import LeaseService
from backstay.server.handler.lock import LockService
from backstay.server.handler.lock_queue import LockQueue
from backstay.server.handler.long_reads import LongReads
from backstay.server.handler.maintenance import MaintenanceService
from backstay.server.handler.range_stream import RangeStream
from backstay.server.handler.service import Answer, Service, StreamMethod
from backstay.server.handler.watch import Watching
from backstay.server.runner.request_times import RequestTimes
from backstay.store.engine import Engine
from backstay.store.request_errors import Refused

_RANGE, _PUT = int(Op.RANGE), int(Op.PUT)
_LAST_WITH_ONE_ANSWER = 99
_PREFETCHED_FROM = 4
"""The minimum number of calls in a batch for which the handler prefetches records and combines single-key reads.
Smaller batches do not benefit from this.
"""
_OPEN, _MESSAGE, _HALF_CLOSE = int(Op.OPEN), int(Op.MESSAGE), int(Op.HALF_CLOSE)


class StoreHandler:
    """The dispatcher for all of a server's gRPC services. Call `attach` before handling the first call."""

    def __init__(self, engine: Engine, hosting: Hosting, member: ServedMember, term: int) -> None:
        self.context = HandlerContext(engine, hosting, member, term)
        self.times = RequestTimes()
        self._long_reads = LongReads(self.context)
        engine.before_compaction = self._finish_reads
        self.watching = Watching(self.context, self._long_reads)
        self._range_stream = RangeStream(self.context)
        hashes = CompactionHashes()
        self._kv = KvService(self.context, hashes, self._long_reads)
        self.auto_compact = self._kv.auto_compact
        self.forget_hashes = hashes.forget
        self._queue = LockQueue(self.context, self.watching)
        services: tuple[Service, ...] = (
            self._kv,
            LeaseService(self.context),
            ClusterService(self.context),
            MaintenanceService(self.context, hashes),
            AuthService(self.context),
            LockService(self.context, self._queue),
            ElectionService(self.context, self._queue, self.watching),
            HealthService(self.context),
        )
        self._answers: dict[int, Answer] = {
            op: answer for service in services for op, answer in service.answers.items()
        }
        self._streams: dict[int, StreamMethod] = {
            op: method for service in services for op, method in service.streams.items()
        }
        self._streams |= {Op.WATCH: self.watching, Op.RANGE_STREAM: self._range_stream}

    def attach(self, transport: Transport) -> None:
        """Set the transport used to send stream messages and deferred responses."""
        self.context.attach(transport)

    def __call__(self, calls: list[Call]) -> tuple[list[Reply], list[bytes]]:
        begun = perf_counter()
        replies: list[Reply] = []
        refused: list[int] = []
        put, read, answers = self._kv.put, self._kv.range, self._answers
        if len(calls) >= _PREFETCHED_FROM:
            self.context.engine.state.prefetch([call[3] for call in calls if len(call) == 7 or len(call) == 8])
            if calls[0][0] == _RANGE and (found := self._kv.get_all(calls)) is not None:
                self.times.handled(calls, refused, perf_counter() - begun)
                return found, self.context.take_entries()
        for call in calls:
            op = call[0]
            reply: Reply = None
            try:
                if op == _PUT and len(call) == 7:
                    reply = put(call)
                elif op == _RANGE and len(call) == 8:
                    reply = read(call)
                elif op <= _LAST_WITH_ONE_ANSWER:
                    _, conn, token, body, number = call  # type: ignore[misc] # the operation decides the length
                    reply = answers[op](conn, token, body, number)
                else:
                    self._stream_event(call)
            except (Refused, FormatError) as problem:
                self.context.note_raised()
                refused.append(op)
                reply = status_of(problem)
            except DecodeError:
                refused.append(op)
                reply = status_codes.UNDECODABLE
            replies.append(reply)
        self.times.handled(calls, refused, perf_counter() - begun)
        return replies, self.context.take_entries()

    def tick(self) -> list[bytes]:
        context = self.context
        context.entries += context.engine.tick(context.transport.delay())
        context.hosting.tick()
        self.watching.tick()
        self._range_stream.resume()
        return context.take_entries()

    def submitted(self) -> None:
        self.watching.hand_out()

    def _finish_reads(self, revision: int) -> None:
        # Send pending watch events first, because some may not have been read from the database yet.
        self.watching.hand_out()
        self._long_reads.finish_below(revision)

    def _stream_event(self, call: Call) -> None:
        event, conn, token, stream, method, body = call  # type: ignore[misc] # the operation decides the length
        if method <= _LAST_WITH_ONE_ANSWER:
            self._queue.give_up(CallId(stream))
            self._long_reads.give_up(CallId(stream))
            return
        handled = self._streams.get(method)
        if handled is None:
            return
        try:
            if event == _MESSAGE:
                handled.message(stream, body)
            elif event == _OPEN:
                handled.opened(stream, conn, token, body)
            elif event == _HALF_CLOSE:
                handled.half_closed(stream)
            else:
                handled.cancelled(stream)
        except (Refused, FormatError) as problem:
            self._end(handled, stream, status_of(problem))
        except DecodeError:
            self._end(handled, stream, status_codes.UNDECODABLE)

    def _end(self, method: StreamMethod, stream: StreamId, status: Status) -> None:
        method.cancelled(stream)
        self.context.transport.finish(stream, *status)
