"""While the store's thread waits, the wire's thread answers a few short calls itself. One thread at a time uses the store."""

import asyncio
import threading
import time
from collections.abc import Callable, Sequence

import grpc
import pytest

from backstay import errors
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.server.calls.contract import Call, Reply
from backstay.server.calls.methods import PATHS, Op
from tests.support.server.store_servers import SECONDS, RecordingServer, answering, needs_native, on_a_loop, serving
from tests.unit.server.scripted_handler import HeldJournal

GET = rpc.RangeRequest(key=b"k").SerializeToString()
PAGE = rpc.RangeRequest(key=b"a", range_end=b"z", limit=500).SerializeToString()
PUT = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()
Answers = tuple[list[Reply], Sequence[bytes]]


@pytest.fixture(autouse=True)
def _native() -> None:
    needs_native()


def is_on_wire() -> bool:
    return threading.current_thread() is not threading.main_thread()


def call_until(address: str, op: Op, body: bytes, is_enough: Callable[[], bool]) -> None:
    """Call from this thread, so that the event loop has nothing to do."""
    with grpc.insecure_channel(address) as channel:
        while not is_enough():
            channel.unary_unary(PATHS[op])(body, timeout=SECONDS)


def test_no_work_of_the_loop_runs_during_a_call_on_the_wire() -> None:
    users, most_users, on_wire = [], [0], []

    def use_store() -> None:
        users.append(None)
        time.sleep(0.0002)  # lets every other thread run
        most_users[0] = max(most_users[0], len(users))
        users.pop()

    def answers(served: RecordingServer, calls: list[Call]) -> Answers:
        on_wire.append(is_on_wire())
        served.server.inbox.post(use_store)
        use_store()
        return answering(served, calls)

    async def story() -> None:
        async with serving(answers, native=True) as served:
            clients = [(Op.RANGE, GET), (Op.PUT, PUT)]
            await asyncio.gather(
                *(asyncio.to_thread(call_until, served.address, *each, lambda: sum(on_wire) >= 50) for each in clients)
            )

    on_a_loop(story)
    assert most_users == [1]


@pytest.mark.parametrize(("op", "body"), [(Op.RANGE, PAGE), (Op.DELETE_RANGE, b"")])
def test_a_call_that_can_take_long_is_never_answered_on_the_wire(op: Op, body: bytes) -> None:
    on_wire = []

    def answers(served: RecordingServer, calls: list[Call]) -> Answers:
        on_wire.append(is_on_wire())
        return answering(served, calls)

    async def story() -> None:
        async with serving(answers, native=True) as served:
            await asyncio.to_thread(call_until, served.address, op, body, lambda: len(on_wire) >= 50)

    on_a_loop(story)
    assert not any(on_wire)


def test_a_put_on_the_wire_is_not_answered_before_the_disk_has_it() -> None:
    is_held = threading.Event()

    def answers(served: RecordingServer, calls: list[Call]) -> Answers:
        if not is_on_wire():
            return [6] * len(calls), []
        is_held.set()
        return answering(served, calls)

    def put_until_held(address: str) -> grpc.StatusCode:
        with grpc.insecure_channel(address) as channel, pytest.raises(grpc.RpcError) as raised:
            while not is_held.is_set():
                channel.unary_unary(PATHS[Op.PUT])(PUT, timeout=2)
        return raised.value.code()

    async def story() -> None:
        async with serving(answers, journal=HeldJournal(), native=True) as served:
            assert await asyncio.to_thread(put_until_held, served.address) is grpc.StatusCode.DEADLINE_EXCEEDED

    on_a_loop(story)
    assert is_held.is_set()


def test_an_error_of_the_handler_on_the_wire_stops_the_server_before_any_other_work() -> None:
    has_failed, later = threading.Event(), []

    def answers(served: RecordingServer, calls: list[Call]) -> Answers:
        if has_failed.is_set():
            later.append(calls)
        elif is_on_wire():
            has_failed.set()
            served.server.inbox.post(lambda: later.append("a post"))
            raise ZeroDivisionError
        return answering(served, calls)

    async def story() -> None:
        async with serving(answers, native=True) as served:
            client = asyncio.create_task(asyncio.to_thread(call_until, served.address, Op.RANGE, GET, lambda: False))
            with pytest.raises(errors.StoreDefect):
                await served.server.wait()
        with pytest.raises(grpc.RpcError):
            await client

    on_a_loop(story)
    assert later == []
