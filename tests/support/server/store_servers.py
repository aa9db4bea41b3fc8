"""Store servers inside a test: a recording handler behind real sockets, in plaintext and TLS, on one event loop."""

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
"""Whether servers have native sockets, where nothing else is said and the extension is there; `each_transport` sets it."""


def on_a_loop(test: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run a test's story on an event loop of its own, not longer than `SECONDS`."""

    async def whole() -> None:
        await asyncio.wait_for(test(), SECONDS)
        for _ in range(TURNS_TO_CLOSE):
            await asyncio.sleep(0)  # what was closed last is gone after some turns of the loop

    event_loop.run(whole())


@dataclass
class RecordingServer:
    """A server with a recording handler."""

    server: StoreServer
    handler: RecordingHandler
    journal: HeldJournal

    @property
    def port(self) -> int:
        """Of the first listener."""
        return self.server.ports[0]

    @property
    def address(self) -> str:
        """Of the first listener."""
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
    """A server that answers with `answers` (by default as `answering` says), stopped at the end."""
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
    """Puts are journalled; Txn is refused; a Lock waits; streams say back what they hear.

    As in the store, a half-close ends every stream but a watch. grpcio may report one just before a cancellation.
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
    """An authority of a test, and what it made: a server's certificate and a client's."""

    authority: trustme.CA
    directory: Path

    @classmethod
    def make(cls, directory: Path) -> Certificates:
        """An authority, `server.crt` for 127.0.0.1 and localhost, and `client.crt` of `alice` for `client.example`."""
        authority = trustme.CA()
        made = cls(authority, directory)
        authority.cert_pem.write_to_path(directory / "ca.crt")
        made.issue("server", "127.0.0.1", "localhost")
        made.issue("client", "client.example", common_name="alice")
        return made

    def issue(self, name: str, *hosts: str, common_name: str | None = None) -> None:
        """Write NAME.crt and NAME.key."""
        issued = self.authority.issue_cert(*hosts, common_name=common_name)
        (self.directory / f"{name}.crt").write_bytes(b"".join(each.bytes() for each in issued.cert_chain_pems))
        issued.private_key_pem.write_to_path(self.directory / f"{name}.key")

    def files(self, **more: Any) -> TlsFiles:
        """For a listener."""
        return TlsFiles(self.directory / "server.crt", self.directory / "server.key", **more)

    def listener(self, serves: Serves = EVERYTHING, **more: Any) -> Listener:
        """On any free port of the loopback."""
        return Listener("127.0.0.1", 0, tls=self.files(**more), serves=serves)

    def channel(self, address: str, client: str | None = None) -> grpc.aio.Channel:
        """A channel that trusts the authority and shows the certificate of `client`."""
        chain = key = None
        if client is not None:
            chain = (self.directory / f"{client}.crt").read_bytes()
            key = (self.directory / f"{client}.key").read_bytes()
        credentials = grpc.ssl_channel_credentials((self.directory / "ca.crt").read_bytes(), key, chain)
        return grpc.aio.secure_channel(address, credentials)


async def call(channel: grpc.aio.Channel, op: Op, body: bytes = b"", **more: Any) -> bytes:
    """One call with one answer, as bytes."""
    method = channel.unary_unary(PATHS[op])
    return bytes(await method(body, timeout=SECONDS, **more))


def needs_native() -> None:
    """Skip the test, saying why, where the Rust extension is absent."""
    if extension.absent is not None:
        pytest.skip(f"runs on the native wire: {extension.absent}")


class NoStatistics:
    """A store that counts nothing."""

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
