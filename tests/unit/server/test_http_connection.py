"""A connection of HTTP/1.1 stays when an answer has promised it, whenever the rest of the request arrives."""

import asyncio
from collections.abc import Callable

import pytest

from backstay.server.calls.contract import Conn
from backstay.server.http.connection import UNWANTED_BYTES, HttpConnection, Serve
from backstay.server.http.messages import TEXT, Exchange, Response

HEAD = "POST /nothing HTTP/1.1\r\nHost: here\r\nContent-Length: {}\r\n\r\n"


async def refuse(exchange: Exchange) -> None:
    exchange.respond(Response(404, TEXT, b"no"))  # before the body has arrived


async def talk(work: Callable[[asyncio.StreamReader, asyncio.StreamWriter], object], serve: Serve = refuse) -> None:
    server = await asyncio.get_running_loop().create_server(lambda: HttpConnection(serve, Conn(1)), "127.0.0.1", 0)
    async with server:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        await work(reader, writer)  # type: ignore[misc]
        writer.close()


async def answer(reader: asyncio.StreamReader) -> bytes:
    async with asyncio.timeout(30):
        head = await reader.readuntil(b"\r\n\r\n")
        assert (await reader.readexactly(2)) == b"no"
    return head


def test_a_body_that_comes_after_its_answer_leaves_the_connection_for_the_next_request() -> None:
    async def late(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for body in (b"{}", b"x" * 100_000, b"{}"):
            writer.write(HEAD.format(len(body)).encode())
            assert b" 404 " in await answer(reader)
            writer.write(body)

    asyncio.run(talk(late))


def test_expect_100_continue_is_answered() -> None:
    """curl waits a second for the answer before it sends a large one."""
    body = b"x" * 100_000

    async def take(exchange: Exchange) -> None:
        wanted = exchange.request.path == "/wanted"
        exchange.respond(Response(200, TEXT, (await exchange.body(len(body)))[:2] if wanted else b"no"))

    async def ask(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for path in ("wanted", "wanted", "nothing"):
            head = HEAD.format(len(body)).replace("nothing", path).replace("Host", "Expect: 100-continue\r\nHost")
            writer.write(head.encode())
            async with asyncio.timeout(30):
                first = await reader.readuntil(b"\r\n\r\n")
                if path == "wanted":
                    assert first.startswith(b"HTTP/1.1 100 ")
                    writer.write(body)
                    assert (await reader.readuntil(b"xx")).startswith(b"HTTP/1.1 200 ")
                else:
                    assert b"Connection: close" in first
                    assert await reader.read() == b"no"

    asyncio.run(talk(ask, take))


def test_a_body_without_end_ends_the_connection() -> None:
    async def endless(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(HEAD.format(1 << 40).encode())
        await answer(reader)
        async with asyncio.timeout(30):
            try:
                writer.write(bytes(2 * UNWANTED_BYTES))
                await writer.drain()
                assert await reader.read() == b""
            except ConnectionError:
                return

    asyncio.run(talk(endless))


@pytest.mark.parametrize(
    ("fields", "body", "status"),
    [
        ("Content-Length: 4\r\nTransfer-Encoding: chunked", "0\r\n\r\n", b"HTTP/1.1 400 "),
        ("Transfer-Encoding: chunked", "10000000000000000\r\n", b""),
    ],
    ids=["two lengths", "a chunk size of 17 digits"],
)
def test_a_body_of_uncertain_length_is_refused(fields: str, body: str, status: bytes) -> None:
    """The first could be two requests for a proxy, and the server waited for the rest of the second."""

    async def read(exchange: Exchange) -> None:
        await exchange.body(1000)

    async def ask(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(f"POST / HTTP/1.1\r\nHost: here\r\n{fields}\r\n\r\n{body}".encode())
        async with asyncio.timeout(30):
            assert (await reader.read()).startswith(status)

    asyncio.run(talk(ask, read))
