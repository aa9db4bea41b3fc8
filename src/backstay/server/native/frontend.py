"""The native frontend, which starts the Rust transport with the configured settings and sockets, and stops it once all
clients have received a response or the grace period has expired.
"""

import asyncio
import logging
import resource
import socket
from collections.abc import Sequence
from itertools import zip_longest

from backstay.errors import BackstayError
from backstay.runtime import native
from backstay.server.calls.call_counters import HANDLING_BOUNDS, Traffic
from backstay.server.calls.contract import Handler, Journal
from backstay.server.calls.methods import CLIENT_STREAMS, PATHS, STREAMS, Op
from backstay.server.calls.options import METADATA_LIMIT, CallOptions, InboxLimits
from backstay.server.calls.range_put_codec import LONGEST_HOT_RANGE
from backstay.server.calls.reflection import PATH_OF_OLD_CLIENTS
from backstay.server.calls.send_queue import UNREAD_BYTES
from backstay.server.identity import MemberIdentity
from backstay.server.listeners import timeouts
from backstay.server.listeners.frontend import HTTP2_LOG, HttpProtocol
from backstay.server.listeners.listener import Listener, Serves, TlsFiles
from backstay.server.listeners.sockets import SocketFile, bind
from backstay.server.native.inbox import FIRST_NUMBER, WireInbox
from backstay.server.native.notices import NoticeHandler
from backstay.server.shutdown import Shutdown, WaitFor
from backstay.telemetry.histograms import Durations
lazy from backstay.runtime.native import extension
lazy from backstay.server.listeners.mtls_certificates import ListenerCertificates
lazy from backstay.server.native.tls import wire_tls

OWN_FILES = 64
"""The number of file descriptors reserved for the WAL, checkpoints and HTTP/1.1 clients, capped at a quarter of the
process's limit. Each HTTP/1.1 client needs three.
"""

MOST_STREAMS = 100_000
"""The maximum number of concurrent streams per connection, unless `--max-concurrent-streams` is lower."""

UNDELIVERED_BYTES = 64 << 20
"""The number of response bytes that a client may leave unread before the server stops handling its calls. The limit is
high so that a large list response does not delay the client's other calls.
"""

Bound = Sequence[socket.socket]


class NativeFrontend:
    """The Rust-based implementation of `Frontend`. The constructor raises `Unservable` for unsupported TLS settings."""

    def __init__(
        self,
        handler: Handler,
        journal: Journal,
        identity: MemberIdentity,
        listeners: Sequence[Listener],
        calls: CallOptions,
        bound: Bound = (),
    ) -> None:
        self._certificates = {
            index: _certificates(listener.tls) for index, listener in enumerate(listeners) if listener.tls is not None
        }
        watermark = journal.watermark or native.extension.Watermark()
        self._wire = native.extension.Wire(
            _methods(), _EVENTS, (identity.cluster, identity.member, identity.term), _options(calls), watermark
        )
        self.inbox = WireInbox(handler, journal, self._wire, watermark, failed=self._failed)
        self.traffic = WireTraffic(self._wire, journal)
        self.ports: tuple[int, ...] = ()
        self._listeners = listeners
        self._bound = bound
        self._names: list[SocketFile] = []
        self._notices: NoticeHandler | None = None
        self._over: asyncio.Future[None] | None = None
        self._is_stopping = False
        self._shutdown = Shutdown(self._end)

    async def start(self, http: HttpProtocol) -> None:
        ports = []
        for index, (listener, bound) in enumerate(zip_longest(self._listeners, self._bound)):
            listening = bound or bind(listener)
            if listener.unix_path:
                self._names.append(SocketFile(listener.unix_path))
            ports.append(0 if listener.unix_path else listening.getsockname()[1])
            tls = self._certificates[index].current if listener.tls is not None else None
            with_http = bool(listener.serves & (Serves.HTTP | Serves.METRICS))
            self._wire.listen(
                listening.detach(), bool(listener.unix_path), Serves.GRPC in listener.serves, with_http, tls
            )
        self.ports = tuple(ports)
        self._over = asyncio.get_running_loop().create_future()
        self._notices = NoticeHandler(self._wire, self.inbox, self._listeners, self._certificates, http, self._ended)
        self.inbox.start()
        self._notices.open()
        self._wire.start()

    async def wait(self) -> None:
        assert self._over is not None, "wait comes after start"
        await asyncio.shield(self._over)

    def refuse_new(self) -> None:
        if self._is_stopping or self._over is None:
            return
        self._is_stopping = True
        for name in self._names:
            name.remove()
        self._wire.refuse_new()
        self.inbox.refuse_new()
        self.inbox.end_streams()

    async def stop(self, grace_seconds: float) -> None:
        if self._notices is not None:
            await self._shutdown.run(grace_seconds)

    async def _end(self, wait_for: WaitFor) -> None:
        assert self._over is not None and self._notices is not None
        self.refuse_new()
        await wait_for(self.inbox.idle())
        self._notices.close()
        await asyncio.to_thread(self._wire.finish)  # Fails the remaining calls with "server stopped".
        self.inbox.close()
        if not self._over.done():
            self._over.set_result(None)

    def reload_certificates(self) -> None:
        for index, certificates in self._certificates.items():
            certificates.reload()
            self._wire.renew(index, certificates.current)

    def _failed(self, failure: BackstayError) -> None:
        if self._over is not None and not self._over.done():
            self._over.set_exception(failure)

    def _ended(self, why: str) -> None:
        if not self._is_stopping:
            self.inbox.stop_for_defect("the server stopped because its connection thread terminated unexpectedly", why)


_EVENTS = (Op.OPEN, Op.MESSAGE, Op.HALF_CLOSE, Op.CANCEL)


def _certificates(files: TlsFiles) -> ListenerCertificates[extension.TlsConfig]:
    return ListenerCertificates(files, wire_tls)


def _methods() -> list[tuple[str, Op, str]]:
    """Return each gRPC path with its operation code and call type (see `Kind` in `native/src/wire/methods.rs`)."""
    kinds = {Op.RANGE: "range", Op.PUT: "put", Op.REFLECTION: "reflection"}

    def kind(op: Op) -> str:
        return kinds.get(op) or (
            "bidi_stream" if op in CLIENT_STREAMS else "server_stream" if op in STREAMS else "unary"
        )

    known = [(path, op, kind(op)) for op, path in PATHS.items()]
    return [*known, (PATH_OF_OLD_CLIENTS, Op.REFLECTION, "reflection")]


def highest_file() -> int:
    """Return the highest file descriptor allowed for a client socket. The Rust transport rejects connections that
    receive a higher descriptor.
    """
    allowed, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return 2**31 - 1 if allowed == resource.RLIM_INFINITY else allowed - 1 - min(OWN_FILES, allowed // 4)


def _options(calls: CallOptions) -> dict[str, object]:
    limits = InboxLimits()
    return {
        "highest_file": highest_file(),
        "message_bytes": calls.message_limit,
        "longest_range": LONGEST_HOT_RANGE,
        "streams": min(calls.max_concurrent_streams, MOST_STREAMS),
        "header_bytes": METADATA_LIMIT,
        "waiting_calls": limits.calls,
        "waiting_bytes": limits.size_bytes,
        "unread_bytes": UNREAD_BYTES,
        "undelivered_bytes": UNDELIVERED_BYTES,
        "handshake_seconds": timeouts.HANDSHAKE_SECONDS,
        "silence_seconds": timeouts.SILENCE_SECONDS,
        "keepalive_seconds": calls.keepalive_interval_seconds,
        "keepalive_answer_seconds": calls.keepalive_timeout_seconds,
        "keepalive_least_seconds": calls.keepalive_min_seconds,
        "slow_seconds": calls.slow_call_seconds,
        "tells_authority": logging.getLogger(HTTP2_LOG).isEnabledFor(logging.DEBUG),
        "handling_bounds": HANDLING_BOUNDS if calls.extensive_metrics else (),
        "first_number": FIRST_NUMBER,
    }


# --- call counters ---
#
# Merge the Rust transport's counters into `Traffic` when they are read.


class WireTraffic(Traffic):
    """The `Traffic` counters for the native transport."""

    def __init__(self, wire: extension.Wire, journal: Journal) -> None:
        super().__init__()
        self._wire = wire
        self._journal = journal

    def update(self) -> None:
        for op, started, received, sent, ended, handling, seconds, held, held_seconds in self._wire.take_counts():
            self.started[op] += started
            self.received[op] += received
            self.sent[op] += sent
            for status, number in enumerate(ended):
                if number:
                    self.ended[op, status] += number
            if handling:
                durations = self.handling.setdefault(op, Durations(HANDLING_BOUNDS))
                durations.add(handling, seconds)
            if self._journal.watermark is not None and any(held):
                self._journal.waited(op, held, held_seconds)
        received_bytes, sent_bytes = self._wire.take_bytes()
        self.received_bytes += received_bytes
        self.sent_bytes += sent_bytes
        for streams, version, calls in self._wire.take_versions():
            self.by_version["stream" if streams else "unary", version] += calls
