"""What every transport must do for handler and clients, over real sockets: grpcio and the native wire."""

import asyncio
import os
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from pathlib import Path

import grpc
import pytest

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.runtime import native
from backstay.server.calls.contract import (
    COUNT_ONLY,
    IGNORE_LEASE,
    KEYS_ONLY,
    PREV_KV,
    SERIALIZABLE,
    SORT_ORDER_SHIFT,
    SORT_TARGET_SHIFT,
    Call,
    Reply,
)
from backstay.server.calls.methods import PATHS, Op
from backstay.server.listeners.listener import Listener
from backstay.server.listeners.sockets import bind
from backstay.server.native import frontend
from tests.support.server import http2_bytes
from tests.support.server.http2_bytes import PREFACE, frame, headers
from tests.support.server.store_servers import (
    SECONDS,
    Certificates,
    RecordingServer,
    call,
    needs_native,
    on_a_loop,
    serving,
)
from tests.unit.server.scripted_handler import HeldJournal, QuickJournal

Pair = tuple[RecordingServer, grpc.aio.Channel]
Transports = Callable[..., AbstractAsyncContextManager[Pair]]

LIMIT = 2_097_152
GZIP = grpc.Compression.Gzip


@pytest.fixture(params=["grpcio", "grpcio-tls", "native", "native-tls", "native-gate"])
def transports(request: pytest.FixtureRequest, tmp_path: Path) -> Transports:
    """A function that opens a transport and a channel to it."""
    kind, _, more = request.param.partition("-")
    is_native = kind == "native"
    if is_native:
        needs_native()
    certificates = Certificates.make(tmp_path) if more == "tls" else None

    @asynccontextmanager
    async def served(journal: HeldJournal | None = None) -> AsyncIterator[Pair]:
        if more == "gate":  # as with the journal in Rust
            journal = journal or QuickJournal()
            journal.watermark = native.extension.Watermark()
        listener = certificates.listener() if certificates else Listener("127.0.0.1", 0)
        async with serving(journal=journal, listeners=[listener], native=is_native) as served:
            open_channel = certificates.channel if certificates else grpc.aio.insecure_channel
            async with open_channel(served.address) as channel:
                yield served, channel

    return served


def test_a_range_and_a_put_arrive_as_tuples_and_leave_as_protobuf(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (served, channel):
            ranged = rpc.RangeRequest(
                key=b"a",
                range_end=b"b",
                limit=3,
                revision=-4,
                sort_order=rpc.RangeRequest.DESCEND,
                sort_target=rpc.RangeRequest.MOD,
                serializable=True,
                keys_only=True,
                count_only=True,
            )
            response = rpc.RangeResponse.FromString(await call(channel, Op.RANGE, ranged.SerializeToString()))
            assert (response.header.cluster_id, response.header.member_id) == (7, 8)
            assert (response.header.revision, response.header.raft_term) == (5, 2)
            put = rpc.PutRequest(key=b"k", value=b"v", lease=9, prev_kv=True, ignore_lease=True)
            assert rpc.PutResponse.FromString(await call(channel, Op.PUT, put.SerializeToString())).header.revision == 6
            bits = SERIALIZABLE | KEYS_ONLY | COUNT_ONLY | 2 << SORT_ORDER_SHIFT | 3 << SORT_TARGET_SHIFT
            first, second = served.handler.calls
            assert first[0] is Op.RANGE and first[2:] == (None, b"a", b"b", 3, -4, bits)
            assert second[0] is Op.PUT and second[2:] == (None, b"k", b"v", 9, PREV_KV | IGNORE_LEASE)

    on_a_loop(story)


@pytest.mark.parametrize(
    "request_",
    [
        rpc.RangeRequest(key=b"a", min_mod_revision=1),
        rpc.RangeRequest(key=b"a", sort_order=7),  # type: ignore[arg-type]
        rpc.RangeRequest(key=b"a", range_end=b"b", limit=3, revision=4),
    ],
)
def test_a_range_that_says_more_than_its_tuple_arrives_as_it_came(
    transports: Transports, request_: rpc.RangeRequest
) -> None:
    async def story() -> None:
        async with transports() as (served, channel):
            body = request_.SerializeToString()
            await call(channel, Op.RANGE, body)
            (received,) = served.handler.calls
            assert len(received) == 5 and received[3] == body

    on_a_loop(story)


def test_a_refusal_arrives_with_its_code_and_its_very_words(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (_, channel):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await call(channel, Op.TXN)
            assert caught.value.code() is grpc.StatusCode.INVALID_ARGUMENT
            assert caught.value.details() == "etcdserver: nö, 100 %"

    on_a_loop(story)


@pytest.mark.parametrize(
    ("path", "words"),
    [
        ("/etcdserverpb.KV/Nope", "unknown method Nope for service etcdserverpb.KV"),
        ("/nosuch.Service/Method", "unknown service nosuch.Service"),
        ("/x", 'malformed method name: "/x"'),
    ],
)
def test_an_unknown_method_is_unimplemented_in_gos_words(transports: Transports, path: str, words: str) -> None:
    async def story() -> None:
        async with transports() as (_, channel):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await channel.unary_unary(path)(b"", timeout=SECONDS)
            assert (caught.value.code(), caught.value.details()) == (grpc.StatusCode.UNIMPLEMENTED, words)

    on_a_loop(story)


def test_a_message_that_is_too_large_is_refused_in_gos_words(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (served, channel):
            await call(channel, Op.STATUS, bytes(LIMIT))
            for op in (Op.STATUS, Op.PUT):
                with pytest.raises(grpc.aio.AioRpcError) as caught:
                    await call(channel, op, bytes(LIMIT + 1))
                assert caught.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
                said = f"grpc: received message larger than max ({LIMIT + 1} vs. {LIMIT})"
                assert caught.value.details() == said
            stream = channel.stream_stream(PATHS[Op.WATCH])(timeout=SECONDS)
            await stream.write(bytes(LIMIT + 1))
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await stream.read()
            assert caught.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
            assert [each[0] for each in served.handler.calls if each[0] < 100] == [Op.STATUS]

    on_a_loop(story)


def test_a_client_may_pack_its_messages_with_gzip(transports: Transports) -> None:
    """As etcd lets it from 3.5 on; what comes out may be no longer than any other message."""

    async def story() -> None:
        async with transports() as (served, channel):
            await call(
                channel, Op.PUT, rpc.PutRequest(key=b"k", value=bytes(9000)).SerializeToString(), compression=GZIP
            )
            await call(channel, Op.STATUS, bytes(LIMIT), compression=GZIP)
            put, status = served.handler.calls
            assert (put[4], status[3]) == (bytes(9000), bytes(LIMIT))
            watch = channel.stream_stream(PATHS[Op.WATCH])
            stream = watch(timeout=SECONDS, compression=GZIP)
            for body in (bytes(9000), b"short"):
                await stream.write(body)
                assert await stream.read() == body
            await stream.write(bytes(LIMIT + 1))
            for refused in (stream.read(), call(channel, Op.STATUS, bytes(3 * LIMIT), compression=GZIP)):
                with pytest.raises(grpc.aio.AioRpcError) as caught:
                    await refused
                assert caught.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
                said = f"grpc: received message after decompression larger than max {LIMIT}"
                assert caught.value.details() == said
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await call(channel, Op.STATUS, bytes(9000), compression=grpc.Compression.Deflate)
            assert caught.value.code() is grpc.StatusCode.UNIMPLEMENTED

    on_a_loop(story)


def test_malformed_messages_are_refused(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (served, channel):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await call(channel, Op.PUT, b"\xff\xff")
            assert caught.value.code() is grpc.StatusCode.INTERNAL
            assert (caught.value.details() or "").startswith("grpc: error unmarshalling request")
            assert served.handler.calls == []

    on_a_loop(story)


@pytest.mark.parametrize(
    ("metadata", "token"),
    [
        ((), None),
        ((("token", "a"),), b"a"),
        ((("authorization", "Bearer b"),), b"Bearer b"),
        ((("authorization", "b"), ("token", "a")), b"a"),
        ((("authorization", "b"), ("authorization", "c")), b"b"),
        ((("token", ""), ("token", "a"), ("authorization", "b")), b""),
    ],
)
def test_the_token_comes_from_its_metadata(
    transports: Transports, metadata: tuple[tuple[str, str], ...], token: bytes | None
) -> None:
    """Some proxies add a second token; etcd uses the first."""

    async def story() -> None:
        async with transports() as (served, channel):
            await call(channel, Op.STATUS, metadata=metadata)
            stream = channel.stream_stream(PATHS[Op.WATCH])(metadata=metadata, timeout=SECONDS)
            await stream.write(b"x")
            assert await stream.read() == b"x"
            assert {each[2] for each in served.handler.calls} == {token}
            stream.cancel()

    on_a_loop(story)


def test_a_stream_sends_the_handlers_messages_and_ends_with_a_status(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (_, channel):
            stream = channel.stream_stream(PATHS[Op.LEASE_KEEP_ALIVE])(timeout=SECONDS)
            for body in (b"one", b"", b"three" * 1000):
                await stream.write(body)
                assert await stream.read() == body
            await stream.done_writing()
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await stream.read()
            assert (caught.value.code(), caught.value.details()) == (
                grpc.StatusCode.OUT_OF_RANGE,
                "etcdserver: enough",
            )

    on_a_loop(story)


def test_a_producer_streams_to_its_end(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (_, channel):
            got = [body async for body in channel.unary_stream(PATHS[Op.SNAPSHOT])(b"", timeout=SECONDS)]
            assert got == [b"one", b"two"]

    on_a_loop(story)


def test_a_client_that_cancels_a_stream_is_news_to_the_handler(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (served, channel):
            stream = channel.stream_stream(PATHS[Op.WATCH])(timeout=SECONDS)
            await stream.write(b"x")
            await stream.read()
            stream.cancel()
            await _until(lambda: served.handler.calls[-1][0] is Op.CANCEL)

    on_a_loop(story)


def test_a_deadline_ends_a_call_and_notifies_its_handler(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (served, channel):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await channel.unary_unary(PATHS[Op.LOCK])(b"", timeout=0.3)
            assert caught.value.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            await _until(lambda: served.handler.calls[-1][0] is Op.CANCEL)
            lock, cancel = served.handler.calls
            assert lock[4] == cancel[3]

    on_a_loop(story)


def test_a_call_that_is_put_off_may_be_answered_within_the_same_list(transports: Transports) -> None:
    """A Lock waits, an Unlock comes in the same list, and a request for progress hands out what that has changed."""

    def at_once(served: RecordingServer, calls: list[Call]) -> tuple[list[Reply], Sequence[bytes]]:
        for each in calls:
            served.server.inbox.answer(each[4], b"yours")  # type: ignore[arg-type]
        return [None] * len(calls), ()

    async def story() -> None:
        async with transports() as (served, channel):
            served.handler.answers = partial(at_once, served)
            assert await call(channel, Op.LOCK) == b"yours"

    on_a_loop(story)


def test_a_write_whose_client_left_is_done_all_the_same(transports: Transports) -> None:
    async def story() -> None:
        journal = HeldJournal()
        async with transports(journal=journal) as (_, channel):
            put = channel.unary_unary(PATHS[Op.PUT])(rpc.PutRequest(key=b"k").SerializeToString())
            await _until(lambda: bool(journal.submitted))
            put.cancel()
            journal.sync()
            assert journal.submitted[0][0] == [b"put"]
            again = asyncio.ensure_future(call(channel, Op.STATUS))
            assert rpc.StatusResponse.FromString(await again).version == "3.7.3"

    on_a_loop(story)


def test_no_write_is_acknowledged_before_it_is_on_disk(transports: Transports) -> None:
    async def story() -> None:
        journal = HeldJournal()
        async with transports(journal=journal) as (_, channel):
            put = asyncio.ensure_future(call(channel, Op.PUT, rpc.PutRequest(key=b"k").SerializeToString()))
            await _until(lambda: bool(journal.submitted))
            read = asyncio.ensure_future(call(channel, Op.RANGE, rpc.RangeRequest(key=b"k").SerializeToString()))
            done, _ = await asyncio.wait((put, read), timeout=0.3)
            assert not done
            journal.sync()
            await asyncio.gather(put, read)

    on_a_loop(story)


def test_a_journal_that_fails_ends_the_wait_with_the_reason(transports: Transports) -> None:
    async def story() -> None:
        journal = HeldJournal()
        async with transports(journal=journal) as (served, channel):
            put = channel.unary_unary(PATHS[Op.PUT])(rpc.PutRequest(key=b"k").SerializeToString(), timeout=SECONDS)
            await _until(lambda: bool(journal.submitted))
            journal.fail()
            with pytest.raises(Exception, match="can no longer write to its write-ahead log"):
                await served.server.wait()
            await served.server.stop(0)
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await put
            assert caught.value.code() is grpc.StatusCode.UNAVAILABLE

    on_a_loop(story)


def test_a_server_that_stops_ends_streams_as_unavailable_and_finishes_calls(transports: Transports) -> None:
    async def story() -> None:
        journal = HeldJournal()
        async with transports(journal=journal) as (served, channel):
            stream = channel.stream_stream(PATHS[Op.WATCH])(timeout=SECONDS)
            await stream.write(b"x")
            await stream.read()
            put = asyncio.ensure_future(call(channel, Op.PUT, rpc.PutRequest(key=b"k").SerializeToString()))
            await _until(lambda: bool(journal.submitted))
            stopping = asyncio.ensure_future(served.server.stop(10))
            await asyncio.sleep(0)
            journal.sync()
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await stream.read()
            await stopping
            assert (caught.value.code(), caught.value.details()) == (
                grpc.StatusCode.UNAVAILABLE,
                "etcdserver: server stopped",
            )
            assert rpc.PutResponse.FromString(await put).header.revision == 6
            await served.server.wait()

    on_a_loop(story)


def test_pending_calls_get_unavailable_at_shutdown(transports: Transports) -> None:
    """grpcio ends the remaining calls with CANCELLED, which clients do not retry."""

    async def story() -> None:
        async with transports(journal=HeldJournal()) as (served, channel):
            lock = channel.unary_unary(PATHS[Op.LOCK])(b"", timeout=20)
            put = channel.unary_unary(PATHS[Op.PUT])(rpc.PutRequest(key=b"k").SerializeToString(), timeout=20)
            await _until(lambda: len(served.handler.calls) == 2)
            await served.server.stop(0)
            for waiting in (lock, put):
                with pytest.raises(grpc.aio.AioRpcError) as caught:
                    await waiting
                assert caught.value.code() is grpc.StatusCode.UNAVAILABLE

    on_a_loop(story)


def test_a_connection_keeps_its_number_and_another_has_another(transports: Transports) -> None:
    async def story() -> None:
        async with transports() as (served, channel):
            for _ in range(3):
                await call(channel, Op.STATUS)
            numbers = {each[1] for each in served.handler.calls}
            assert len(numbers) == 1
            assert served.server.inbox.peer(numbers.pop()).address.startswith("127.0.0.1:")

    on_a_loop(story)


def test_a_tls_client_that_takes_its_time_gets_the_end_of_an_answer_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What TLS has taken and the socket has not is sent without anything new to say."""
    needs_native()
    certificates = Certificates.make(tmp_path)

    def narrow(listener: Listener) -> socket.socket:
        listening = bind(listener)
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        return listening

    def read_slowly(port: int) -> None:
        trusting = ssl.create_default_context(cafile=certificates.directory / "ca.crt")
        trusting.set_alpn_protocols(["h2"])
        widest = (2**31 - 1 - 65_535).to_bytes(4)
        settings, window = frame(4, 0, 0, b"\0\4" + widest), frame(8, 0, 0, widest)
        asked = headers(1, http2_bytes.call(PATHS[Op.STATUS].encode())) + frame(0, 1, 1, bytes(5))
        with socket.socket() as plain:
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            plain.settimeout(10)
            plain.connect(("127.0.0.1", port))
            with trusting.wrap_socket(plain, server_hostname="localhost") as client:
                client.sendall(PREFACE + settings + window + asked)
                end = b""
                while b"grpc-status" not in end:
                    piece = client.recv(1 << 16)
                    assert piece, "the server closed the connection before the end of its answer"
                    end = end[-20:] + piece

    async def story() -> None:
        monkeypatch.setattr(frontend, "bind", narrow)
        async with serving(listeners=[certificates.listener()], native=True) as served:
            served.handler.answers = lambda calls: ([bytes(500_000)] * len(calls), ())
            await asyncio.to_thread(read_slowly, served.port)

    on_a_loop(story)


def test_data_on_a_closed_stream_does_not_block_other_calls() -> None:
    """A list of which nothing was left for the store was taken for the end of what there is, and nothing woke Python again."""
    needs_native()
    message = frame(0, 0, 1, bytes(5))

    async def story() -> None:
        def end_while_the_client_talks(
            served: RecordingServer, calls: list[Call]
        ) -> tuple[list[Reply], Sequence[bytes]]:
            for each in calls:
                if each[0] is Op.MESSAGE:
                    client.sendall(message)
                    while not served.server.inbox._is_busy:
                        time.sleep(0.001)
                    served.server.inbox.finish(each[3])  # type: ignore[arg-type]
                    ended.set()
            return [b"" if each[0] is Op.STATUS else None for each in calls], ()

        ended = asyncio.Event()
        async with serving(end_while_the_client_talks, native=True) as served:
            with socket.create_connection(("127.0.0.1", served.port)) as client:
                opened = headers(1, http2_bytes.call(PATHS[Op.WATCH].encode()))
                client.sendall(PREFACE + frame(4, 0, 0, b"") + opened + message)
                await ended.wait()
                async with grpc.aio.insecure_channel(served.address) as channel:
                    await call(channel, Op.STATUS)

    on_a_loop(story)


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(0.005)


def test_a_client_is_refused_at_once_at_the_open_file_limit(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Otherwise the client would wait until its timeout, and the store would have no file left for its log."""
    needs_native()

    taken = os.listdir("/dev/fd")
    highest = max(map(int, taken)) + 40
    free = highest + 1 - len(taken)
    monkeypatch.setattr(frontend, "highest_file", lambda: highest)

    async def is_let_in(address: str) -> bool:
        host, _, port = address.rpartition(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        held.append(writer)
        writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes((0, 0, 0, 4, 0, 0, 0, 0, 0)))
        try:
            return await asyncio.wait_for(reader.read(1), 10) != b""
        except ConnectionError:
            return False

    async def story() -> None:
        async with serving(listeners=[Listener("127.0.0.1", 0)], native=True) as served:
            while await is_let_in(served.address):
                assert len(held) < free
            assert len(held) > 1
            for writer in held:
                writer.close()
            while not await is_let_in(served.address):  # as soon as the server has seen them go
                held.pop().close()
            held.pop().close()

    held: list[asyncio.StreamWriter] = []
    on_a_loop(story)
    assert [record.message for record in caplog.records if "ulimit -n" in record.message]
