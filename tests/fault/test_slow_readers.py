"""A client that is still receiving long answers: its other calls are answered, or wait, but are not refused."""

import asyncio
from collections.abc import Sequence

import grpc
import pytest

from backstay.server.calls.contract import Call, Reply
from backstay.server.calls.methods import PATHS, Op
from backstay.server.native import frontend
from tests.support.server import http2_bytes
from tests.support.server.store_servers import RecordingServer, answering, call, needs_native, on_a_loop, serving

LONG = bytes(5 << 20)
DATA, SETTINGS, PING, WINDOW_UPDATE = 0, 4, 6, 8
END_STREAM = 1


class LongAnswers:
    """Answers Hash with five megabytes, and counts the puts."""

    puts = 0

    def __call__(self, served: RecordingServer, calls: list[Call]) -> tuple[list[Reply], Sequence[bytes]]:
        self.puts += sum(each[0] is Op.PUT for each in calls)
        replies, entries = answering(served, calls)
        return [LONG if each[0] is Op.HASH else reply for each, reply in zip(calls, replies, strict=True)], entries


def request(stream: int, op: Op) -> bytes:
    head = http2_bytes.headers(stream, http2_bytes.call(PATHS[op].encode()))
    return head + http2_bytes.frame(DATA, END_STREAM, stream, bytes(5))


async def read_until(reader: asyncio.StreamReader, kind: int, stream: int) -> None:
    while True:
        head = await reader.readexactly(9)
        await reader.readexactly(int.from_bytes(head[:3]))
        if (head[3], int.from_bytes(head[5:])) == (kind, stream):
            return


@pytest.mark.parametrize("limit", [frontend.UNDELIVERED_BYTES, 1 << 20])
def test_calls_beside_long_answers_are_not_refused(limit: int, monkeypatch: pytest.MonkeyPatch) -> None:
    needs_native()
    monkeypatch.setattr(frontend, "UNDELIVERED_BYTES", limit)

    async def story() -> None:
        options = [("grpc.max_receive_message_length", -1)]
        async with (
            serving(LongAnswers(), native=True) as served,
            grpc.aio.insecure_channel(served.address, options) as channel,
        ):

            async def lists() -> list[int]:
                return [len(await call(channel, Op.HASH)) for _ in range(4)]

            assert await asyncio.gather(*(lists() for _ in range(5))) == [[len(LONG)] * 4] * 5

    on_a_loop(story)


def test_a_call_waits_until_its_client_has_read_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    needs_native()
    monkeypatch.setattr(frontend, "UNDELIVERED_BYTES", 1 << 20)
    answers = LongAnswers()

    async def story() -> None:
        async with serving(answers, native=True) as served:
            reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
            writer.write(http2_bytes.PREFACE + http2_bytes.frame(SETTINGS, 0, 0, b"") + request(1, Op.HASH))
            await read_until(reader, DATA, 1)
            writer.write(request(3, Op.PUT) + http2_bytes.frame(PING, 0, 0, bytes(8)))
            await read_until(reader, PING, 0)
            async with grpc.aio.insecure_channel(served.address) as other:
                await call(other, Op.STATUS)  # the store has handled everything that reached it before this call
            assert answers.puts == 0
            more = (2 * len(LONG)).to_bytes(4)
            writer.write(http2_bytes.frame(WINDOW_UPDATE, 0, 0, more) + http2_bytes.frame(WINDOW_UPDATE, 0, 1, more))
            await read_until(reader, DATA, 3)
            assert answers.puts == 1
            writer.close()
            await writer.wait_closed()

    on_a_loop(story)
