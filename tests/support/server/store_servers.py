"""Runs a `StoreServer` inside a test, with a recording handler behind real plaintext or TLS sockets on one event loop."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
import pytest
import trustme

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.runtime import native as extension
from backstay.server import event_loop
from backstay.server.calls.contract import Call, Reply
from backstay.server.calls.methods import PATHS, Op
from backstay.server.etcd_version import CLUSTER_VERSION
from backstay.server.http.statistics import Statistics
from backstay.server.identity import MemberIdentity
from backstay.server.listeners.listener import EVERYTHING, Listener, Serves, TlsFiles
from backstay.server.store_server import ServerOptions, StoreServer
from backstay.telemetry.histograms import Durations
from backstay.text.values import ClusterId, MemberId
from tests.unit.server.scripted_handler import HeldJournal, QuickJournal, RecordingHandler

IDENTITY = MemberIdentity(ClusterId(7), MemberId(8), 2)
SECONDS = 30.0
TURNS_TO_CLOSE = 10

is_native = False
"""Whether servers use the Rust extension's sockets by default, if it is available. Set by `each_transport`."""


def on_a_loop(test: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run an async test on a new event loop, with a timeout of `SECONDS`."""

    async def whole() -> None:
        await asyncio.wait_for(test(), SECONDS)
        for _ in range(TURNS_TO_CLOSE):
            await asyncio.sleep(0)  # Give the loop a few iterations to finish closing connections.

    event_loop.run(whole())


@dataclass
class RecordingServer:
    """A test server whose handler records the calls that it receives."""

    server: StoreServer
    handler: RecordingHandler
    journal: HeldJournal

    @property
    def port(self) -> int:
        """The port of the first listener."""
        return self.server.ports[0]

    @property
    def address(self) -> str:
        """The address of the first listener."""
        return f"127.0.0.1:{self.port}"


@asynccontextmanager
async def serving(
    answers: Callable[[RecordingServer, list[Call]], tuple[list[Reply], Sequence[bytes]]] | None = None,
    *,
    listeners: Sequence[Listener] = (Listener("127.0.0.1", 0),),
    journal: HeldJournal | None = None,
    statistics: Statistics | None = None,
    native: bool | None = None,
    **options: Any,
) -> AsyncIterator[RecordingServer]:
    """Run a test server for the duration of the block. `answers` produces its replies and defaults to `answering`."""
    handler = RecordingHandler()
    journal = journal or QuickJournal()
    made_of = ServerOptions(IDENTITY, tuple(listeners), native=is_native if native is None else native, **options)
    server = StoreServer(handler, journal, statistics or NoStatistics(), made_of)
    served = RecordingServer(server, handler, journal)
    made = answers or answering
    handler.answers = lambda calls: made(served, calls)
    await server.start()
    try:
        yield served
    finally:
        await server.stop(0)


def answering(served: RecordingServer, calls: list[Call]) -> tuple[list[Reply], Sequence[bytes]]:
    """Return canned replies. A Put is written to the journal, a Txn is rejected, a Lock never completes, and streams
    echo their messages.

    As in the real server, a stream other than a watch ends when the client half-closes it. grpcio may also report a
    half-close just before a cancellation.
    """
    replies: list[Reply] = []
    entries: list[bytes] = []
    inbox = served.server.inbox
    for call in calls:
        reply: Reply = None
        op = call[0]
        if op is Op.RANGE:
            reply = (5, [], False, 0) if len(call) == 8 else b""
        elif op is Op.PUT:
            reply, entries = 6, [*entries, b"put"]
        elif op is Op.TXN:
            reply = (3, "etcdserver: nö, 100 %")
        elif op is Op.STATUS:
            reply = rpc.StatusResponse(version="3.7.3").SerializeToString()
        elif op is Op.MESSAGE:
            inbox.send(call[3], call[5])  # type: ignore[arg-type, misc]
        elif op is Op.HALF_CLOSE and call[4] is not Op.WATCH:
            inbox.finish(call[3], 11, "etcdserver: enough")  # type: ignore[arg-type]
        elif op is Op.OPEN and call[4] is Op.SNAPSHOT:
            inbox.produce(call[3], iter([b"one", b"two"]))  # type: ignore[arg-type]
        elif op < 100 and op is not Op.LOCK:
            reply = b""
        replies.append(reply)
    return replies, entries


@dataclass(frozen=True, slots=True)
class Certificates:
    """A test CA with a server certificate and a client certificate."""

    authority: trustme.CA
    directory: Path

    @classmethod
    def make(cls, directory: Path) -> Certificates:
        """Create a CA, `server.crt` for 127.0.0.1 and localhost, and `client.crt` for `client.example` with the common
        name `alice`.
        """
        authority = trustme.CA()
        made = cls(authority, directory)
        authority.cert_pem.write_to_path(directory / "ca.crt")
        made.issue("server", "127.0.0.1", "localhost")
        made.issue("client", "client.example", common_name="alice")
        return made

    def issue(self, name: str, *hosts: str, common_name: str | None = None) -> None:
        """Issue a certificate and write it to NAME.crt and NAME.key."""
        issued = self.authority.issue_cert(*hosts, common_name=common_name)
        (self.directory / f"{name}.crt").write_bytes(b"".join(each.bytes() for each in issued.cert_chain_pems))
        issued.private_key_pem.write_to_path(self.directory / f"{name}.key")

    def files(self, **more: Any) -> TlsFiles:
        """Return the server's certificate and key files for a TLS listener."""
        return TlsFiles(self.directory / "server.crt", self.directory / "server.key", **more)

    def listener(self, serves: Serves = EVERYTHING, **more: Any) -> Listener:
        """Return a TLS listener on a free loopback port."""
        return Listener("127.0.0.1", 0, tls=self.files(**more), serves=serves)

    def channel(self, address: str, client: str | None = None) -> grpc.aio.Channel:
        """Return a gRPC channel that trusts the test CA and, if `client` is given, presents that client's certificate."""
        chain = key = None
        if client is not None:
            chain = (self.directory / f"{client}.crt").read_bytes()
            key = (self.directory / f"{client}.key").read_bytes()
        credentials = grpc.ssl_channel_credentials((self.directory / "ca.crt").read_bytes(), key, chain)
        return grpc.aio.secure_channel(address, credentials)


async def call(channel: grpc.aio.Channel, op: Op, body: bytes = b"", **more: Any) -> bytes:
    """Make a unary gRPC call and return the raw response."""
    method = channel.unary_unary(PATHS[op])
    return bytes(await method(body, timeout=SECONDS, **more))


def needs_native() -> None:
    """Skip the test if the Rust extension is not available."""
    if extension.absent is not None:
        pytest.skip(f"runs on the native wire: {extension.absent}")


class NoStatistics:
    """A stub statistics provider that reports no metrics."""

    def numbers(self) -> Mapping[str, float]:
        return {}

    def durations(self) -> Mapping[str, Durations]:
        return {}

    def labelled_durations(self, name: str) -> Iterable[tuple[Mapping[str, str], Durations]]:
        return ()

    def alarms(self) -> Sequence[str]:
        return ()

    def auth_is_enabled(self) -> bool:
        return False

    def cluster_version(self) -> str:
        return CLUSTER_VERSION
