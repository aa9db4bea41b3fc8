"""Handle notifications from the Rust transport, such as certificates to check, new HTTP/1.1 connections and slow calls to log."""

import asyncio
import logging
import socket
from collections.abc import Callable, Mapping, Sequence

from google.protobuf.message import DecodeError

from backstay.server.calls import reflection
from backstay.server.calls.contract import Conn, Peer, StreamId
from backstay.server.calls.methods import PATHS, Op
from backstay.server.calls.status_codes import UNDECODABLE
from backstay.server.listeners.frontend import HTTP2_LOG, HttpProtocol
from backstay.server.listeners.listener import Listener
from backstay.server.listeners.mtls_certificates import ListenerCertificates
from backstay.server.native.inbox import WireInbox
from backstay.telemetry.log import fields
lazy from backstay.runtime.native import extension
lazy from backstay.server.native.signatures import is_valid

_Joining = asyncio.Task[tuple[asyncio.Transport, asyncio.BaseProtocol]]

_WARN_AGAIN_SECONDS = 60.0

_http2_log = logging.getLogger(HTTP2_LOG)
_log = logging.getLogger(__name__)


class NoticeHandler:
    """The dispatcher for notifications from the Rust transport. It runs on the event loop thread."""

    def __init__(
        self,
        wire: extension.Wire,
        inbox: WireInbox,
        listeners: Sequence[Listener],
        certificates: Mapping[int, ListenerCertificates[extension.TlsConfig]],
        http: HttpProtocol,
        ended: Callable[[str], None],
    ) -> None:
        self._wire = wire
        self._inbox = inbox
        self._listeners = listeners
        self._certificates = certificates
        """The certificates of each TLS listener, keyed by listener index."""
        self._http = http
        self._http_clients: dict[Conn, tuple[Conn, _Joining]] = {}
        """The open HTTP/1.1 connections, keyed by the Rust transport's connection ID. Each value contains the
        connection's ID in the inbox and the task that sets the connection up.
        """
        self._answers: dict[str, Callable[..., None]] = {
            "durable": inbox.watermark_advanced,
            "journal_failed": inbox.journal_failed,
            "room": inbox.producer.make_more,
            "abandoned": inbox.producer.abandon,
            "handshake": self._handshake,
            "certificate": self._check_certificate,
            "refused": self._refused,
            "http1": self._serve_http1,
            "http1_closed": self._http1_closed,
            "reflection": self._reflect,
            "slow": self._slow,
            "authority": self._authority,
            "ended": ended,
            "too_many_files": self._too_many_files,
        }
        self._warned_at = float("-inf")

    def open(self) -> None:
        """Start handling notifications on the running event loop."""
        asyncio.get_running_loop().add_reader(self._wire.notices_descriptor, self._read)

    def close(self) -> None:
        """Stop handling notifications, and close HTTP/1.1 connections once their buffered data has been sent."""
        asyncio.get_running_loop().remove_reader(self._wire.notices_descriptor)
        for _, joining in self._http_clients.values():
            joining.add_done_callback(lambda joined: joined.result()[0].close())

    def _read(self) -> None:
        for what, *details in self._wire.notices():
            try:
                self._answers[what](*details)
            except Exception:  # An error must not prevent later notifications from being handled.
                _log.exception("failed to handle a connection event: %s", what)

    def _handshake(self, conn: Conn, listener_index: int) -> None:
        certificates = self._certificates[listener_index]
        certificates.reload_if_changed()
        self._wire.renew(listener_index, certificates.current)
        self._wire.decide(conn, True)

    def _check_certificate(
        self, conn: Conn, listener_index: int, certificate: bytes, unverified: tuple[int, bytes, bytes] | None = None
    ) -> None:
        peer = self._certificates[listener_index].peer("", certificate)
        if peer is not None and unverified is not None:
            peer = peer if is_valid(certificate, *unverified) else None
            if peer is None:
                self._refused(self._inbox.peer(conn).address, "the client's signature is invalid")
        if peer is None:
            self._wire.decide(conn, False)
        else:
            self._wire.decide(conn, True, peer.common_name, list(peer.alternative_names))

    def _refused(self, address: str, why: str) -> None:
        about = fields(remote_addr=address, error=why)
        _log.warning("rejected connection on client endpoint", extra=about)  # Same message as etcd.

    def _serve_http1(self, conn: Conn, listener_index: int, descriptor: int) -> None:
        peer, listener = self._inbox.peer(conn), self._listeners[listener_index]
        number = self._inbox.connect(
            Peer(peer.address)
        )  # As in etcd, the HTTP gateway ignores the common name in the client certificate.
        protocol = self._http(number, listener.serves, peer, listener.tls is not None)
        end = socket.socket(fileno=descriptor)
        joining = asyncio.get_running_loop().connect_accepted_socket(lambda: protocol, end)
        self._http_clients[conn] = number, asyncio.get_running_loop().create_task(joining)

    def _http1_closed(self, conn: Conn) -> None:
        client = self._http_clients.pop(conn, None)
        if client is not None:
            self._inbox.disconnect(client[0])

    def _reflect(self, event: Op, stream: StreamId, body: bytes) -> None:
        """Respond to a gRPC reflection request directly, bypassing the request handler."""

        def answer() -> None:
            try:
                if event is Op.MESSAGE:
                    self._inbox.send(stream, reflection.answer(body))
                elif event is Op.HALF_CLOSE:
                    self._inbox.finish(stream)
            except DecodeError:
                self._inbox.finish(stream, *UNDECODABLE)

        self._inbox.post(answer)

    def _too_many_files(self) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._warned_at >= _WARN_AGAIN_SECONDS:
            self._warned_at = now
            _log.warning(
                "rejected a client because the server has too many open files; increase LimitNOFILE= in the systemd "
                "unit (or `ulimit -n`) and restart the server"
            )

    def _slow(self, op: Op, seconds: float, asked: int, answered: int) -> None:
        spent = f"{seconds * 1000:.3f}ms"
        about = fields(method=PATHS[op], time_spent=spent, request_size=asked, response_size=answered)
        _log.warning("request stats", extra=about)  # Same message as etcd.

    def _authority(self, name: str) -> None:
        _http2_log.debug('http2: decoded hpack field header field ":authority" = "%s"', name)
