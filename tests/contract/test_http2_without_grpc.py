"""HTTP/2 clients that do not speak gRPC, such as health checks of proxies: the native wire answers them as etcd does."""

import asyncio
import ssl
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from backstay.server.calls.contract import Conn
from backstay.server.calls.methods import Op
from backstay.server.listeners.listener import Listener, Serves
from backstay.server.native import frontend
from tests.support.server import http2_bytes
from tests.support.server.http2_bytes import PREFACE, frame, headers, literal
from tests.support.server.store_servers import Certificates, RecordingServer, needs_native, on_a_loop, serving

GET, POST = b"\x82", b"\x83"
SETTINGS = frame(4, 0, 0, b"\0\4" + (1 << 30).to_bytes(4)) + frame(8, 0, 0, (1 << 30).to_bytes(4))
"""With windows for any answer."""
HEALTHY = b'{"health":"true","reason":""}'
DATA, HEADERS, RST_STREAM = 0, 1, 3
END_STREAM = 1


def _request(stream: int, method: bytes, path: bytes, body: bytes = b"", *more: bytes) -> bytes:
    """A request whose body, if it has one, comes in two DATA frames."""
    block = method + b"\x87" + literal(4, path) + literal(1, b"localhost") + b"".join(more)
    if not body:
        return headers(stream, block, end_stream=True)
    half = len(body) // 2
    return headers(stream, block) + frame(0, 0, stream, body[:half]) + frame(0, 1, stream, body[half:])


def _frames(data: bytes) -> Iterator[tuple[int, int, int, bytes]]:
    """Type, flags, stream and payload of every whole frame."""
    while len(data) >= 9 and len(data) >= 9 + int.from_bytes(data[:3]):
        end = 9 + int.from_bytes(data[:3])
        yield data[3], data[4], int.from_bytes(data[5:9]), data[9:end]
        data = data[end:]


async def _ask(
    served: RecordingServer, request: bytes, stream: int = 1, context: ssl.SSLContext | None = None
) -> bytes:
    """The status and the body of the answer, or the frame that resets the stream."""
    reader, writer = await asyncio.open_connection("127.0.0.1", served.port, ssl=context)
    writer.write(PREFACE + SETTINGS + request)
    received, answer = b"", b""
    async with asyncio.timeout(10):
        while True:
            received += await reader.read(1 << 16) or pytest.fail("the server closed the connection")
            of_stream = [each for each in _frames(received) if each[2] == stream]
            if of_stream and (of_stream[-1][1] & END_STREAM or of_stream[-1][0] == RST_STREAM):
                break
    writer.close()
    with suppress(OSError):
        await writer.wait_closed()
    for kind, _, _, payload in of_stream:
        answer += payload[2:5] + b" " if kind == HEADERS else payload
    return answer


@pytest.fixture(autouse=True)
def _native() -> None:
    needs_native()


def test_a_client_that_offers_only_h2_reads_health_and_the_gateway(tmp_path: Path) -> None:
    """Each was refused with 405 or 415."""
    certificates = Certificates.make(tmp_path)
    context = ssl.create_default_context(cafile=str(tmp_path / "ca.crt"))
    context.set_alpn_protocols(["h2"])

    async def story() -> None:
        async with serving(listeners=[certificates.listener()], native=True) as served:
            assert await _ask(served, _request(1, GET, b"/health"), context=context) == b"200 " + HEALTHY
            assert (await _ask(served, _request(1, GET, b"/version"), context=context)).startswith(b'200 {"etcdserver"')
            assert b"\n# TYPE " in await _ask(served, _request(1, GET, b"/metrics"), context=context)
            assert (await _ask(served, _request(1, GET, b"/nope"), context=context)).startswith(b"404 ")
            for length in ((), (literal(28, b"14"),)):
                asked = _request(1, POST, b"/v3/kv/range", b'{"key":"YQ=="}', *length)
                assert (await _ask(served, asked, context=context)).startswith(b'200 {"header":')

    on_a_loop(story)


def test_a_client_that_offers_h2_and_http_1_1_gets_h2(tmp_path: Path) -> None:
    """A gRPC proxy that offers both got 404."""
    certificates = Certificates.make(tmp_path)
    context = ssl.create_default_context(cafile=str(tmp_path / "ca.crt"))
    context.set_alpn_protocols(["http/1.1", "h2"])

    async def story() -> None:
        async with serving(listeners=[certificates.listener()], native=True) as served:
            _, writer = await asyncio.open_connection("127.0.0.1", served.port, ssl=context)
            assert writer.get_extra_info("ssl_object").selected_alpn_protocol() == "h2"
            writer.transport.abort()
            assert await _ask(served, _request(1, GET, b"/health"), context=context) == b"200 " + HEALTHY

    on_a_loop(story)


def test_the_server_announces_how_many_streams_it_takes() -> None:
    async def story() -> None:
        async with serving(native=True) as served:
            reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
            writer.write(PREFACE + SETTINGS)
            assert b"\0\3" + frontend.MOST_STREAMS.to_bytes(4) in await reader.readexactly(27)
            writer.transport.abort()

    on_a_loop(story)


def test_a_listener_for_http_serves_it_over_http2_and_no_grpc() -> None:
    async def story() -> None:
        async with serving(listeners=[Listener("127.0.0.1", 0, serves=Serves.HTTP)], native=True) as served:
            assert await _ask(served, _request(1, GET, b"/health")) == b"200 " + HEALTHY
            call = headers(1, http2_bytes.call(b"/etcdserverpb.KV/Range"), end_stream=True)
            assert (await _ask(served, call)).startswith(b"404 ")

    on_a_loop(story)


def test_a_request_that_its_client_cancels_ends_for_the_store_too() -> None:
    connected: list[Conn] = []

    async def story() -> None:
        async with serving(lambda _, calls: ([None] * len(calls), ()), native=True) as served:
            _, writer = await asyncio.open_connection("127.0.0.1", served.port)
            writer.write(PREFACE + SETTINGS + _request(1, POST, b"/v3/watch", b'{"create_request":{"key":"YQ=="}}'))
            while Op.MESSAGE not in {each[0] for each in served.handler.calls}:
                await asyncio.sleep(0.005)
            writer.write(frame(RST_STREAM, 0, 1, (8).to_bytes(4)))
            while served.handler.calls[-1][0] is not Op.CANCEL:
                await asyncio.sleep(0.005)
            connected.append(served.handler.calls[-1][1])
            writer.close()
            await writer.wait_closed()

    on_a_loop(story)
    assert connected
