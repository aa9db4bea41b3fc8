"""What a program learns of its locks, leases, elections and watches; also in a forked child, and under a signal."""

import asyncio
import pickle
import signal
import subprocess
import sys
import textwrap
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from backstay import connect, connect_async, errors
from backstay.client import Etcd, WaitTimeout, key, put
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

SECONDS = 60


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("client") / "etcd") as process:
        yield process


@pytest.fixture
def client(server: EtcdProcess) -> Iterator[Etcd]:
    with connect(server.endpoint, timeout=SECONDS) as opened:
        yield opened


def program(server: EtcdProcess, text: str) -> list[str]:
    head = f"import os, signal, sys, threading\nfrom backstay import connect\netcd = connect('{server.endpoint}', timeout=60)\n"
    return [sys.executable, "-W", "ignore::DeprecationWarning", "-c", head + textwrap.dedent(text)]


@pytest.mark.parametrize("way", ["revocation", "deletion"])
def test_a_program_can_ask_wait_or_be_called_when_its_lock_is_taken_away(way: str, client: Etcd) -> None:
    called = threading.Event()
    with client.lock(way) as lock:
        lock.on_lost(called.set)
        assert (bool(lock.is_held()), lock.is_lost, lock.wait_lost(0)) == (True, False, False)
        _ = client.raw.lease.revoke(lock.lease_id) if way == "revocation" else client.delete(lock.key)
        assert not lock.is_held()
        assert called.wait(SECONDS)
        assert lock.wait_lost()
        assert not client.transact(when=[lock.is_held()], then=[put("late", "")])


def test_a_lock_that_is_released_is_not_held_and_not_lost(client: Etcd) -> None:
    with client.lock("released") as lock:
        pass
    assert (bool(lock.is_held()), lock.is_lost, lock.wait_lost()) == (False, False, False)


def test_the_async_client_learns_of_a_lost_lock_and_a_lost_lease(server: EtcdProcess, client: Etcd) -> None:
    async def main() -> None:
        called = asyncio.Event()

        async def callback() -> None:
            called.set()

        async with connect_async(server.endpoint, timeout=SECONDS) as etcd:
            async with etcd.lock("async") as lock:
                lock.on_lost(callback)
                assert lock.is_held() and await lock.is_held()
                client.delete(lock.key)
                await asyncio.wait_for(called.wait(), SECONDS)
                assert not lock.is_held() and not await lock.is_held()
            async with etcd.lease(seconds=3) as lease:
                client.raw.lease.revoke(lease.lease_id)
                assert await lease.wait_lost(SECONDS)

    asyncio.run(main())


def test_the_end_of_asyncio_run_releases_the_lock_of_a_task(server: EtcdProcess, client: Etcd) -> None:
    async def hold(has_it: asyncio.Event) -> None:
        async with connect_async(server.endpoint, timeout=SECONDS) as etcd, etcd.lock("abandoned"):
            has_it.set()
            await asyncio.Future()

    async def main() -> asyncio.Task[None]:
        task = asyncio.create_task(hold(has_it := asyncio.Event()))
        await has_it.wait()
        return task

    assert asyncio.run(main()).cancelled()
    assert not client.get(prefix="abandoned/")


def test_a_lease_outside_its_block_writes_no_key_that_never_expires(client: Etcd) -> None:
    with pytest.raises(errors.BackstayError, match="has not been granted"):
        client.put("forever", "", lease=client.lease(5))
    assert client.get("forever") is None


def test_a_pickled_lock_guards_a_transaction(client: Etcd) -> None:
    with client.lock("pickled") as lock:
        copy = pickle.loads(pickle.dumps(lock))
        assert client.transact(when=[copy.is_held()], then=[put("guarded", "")])
    assert not client.transact(when=[copy.is_held()], then=[put("guarded", "")])


def test_another_condition_warns_in_an_if() -> None:
    with pytest.warns(RuntimeWarning, match="transact"):
        assert not key("a").equals("b")


def test_one_error_for_a_lock_is_caught_by_both_released_clauses(client: Etcd) -> None:
    with client.lock("taken"), pytest.raises(WaitTimeout, match="it is held by another client") as raised:
        client.lock("taken", wait=0).__enter__()
    assert isinstance(raised.value, TimeoutError) and isinstance(raised.value, errors.DeadlineExceeded)
    assert str(pickle.loads(pickle.dumps(raised.value))) == str(raised.value)
    assert client.get(prefix="taken/") == {}


def test_a_watch_goes_on_after_its_time_limit(server: EtcdProcess, client: Etcd) -> None:
    with client.watch("slow", timeout=0.05) as changes:
        with pytest.raises(WaitTimeout):
            next(changes)
        changes.timeout = SECONDS
        client.put("slow", "1")
        assert next(changes).value == b"1"

    async def main() -> None:
        async with connect_async(server.endpoint) as etcd, etcd.watch("slow", timeout=0.05) as changes:
            with pytest.raises(WaitTimeout):
                await anext(changes)
            changes.timeout = SECONDS
            await etcd.put("slow", "2")
            assert (await anext(changes)).value == b"2"

    asyncio.run(main())


def test_a_watch_that_nobody_reads_pauses_and_loses_nothing(client: Etcd) -> None:
    with client.watch("large", timeout=SECONDS) as changes:
        revisions = [client.put("large", bytes(500_000)) for _ in range(20)]
        assert [next(changes).revision for _ in revisions] == revisions


def test_a_key_with_a_ttl_expires_although_its_client_lives(client: Etcd) -> None:
    with client.watch("brief", timeout=SECONDS) as changes:
        client.put("brief", "here", ttl=1)
        assert [next(changes).value, next(changes).value] == [b"here", None]
    with pytest.raises(TypeError, match="whole number"):
        client.put("brief", "here", ttl=0)


def test_an_election_shows_each_leader_and_each_of_its_values(client: Etcd) -> None:
    seen = client.observe("chair")
    assert (next(seen), client.leader("chair")) == (None, None)
    with client.campaign("chair", "anna") as leadership:
        with pytest.raises(WaitTimeout):
            client.campaign("chair", "ben", wait=0).__enter__()
        leadership.proclaim("anna, tired")
        assert client.leader("chair") == b"anna, tired"
    assert [next(seen) for _ in range(3)] == [b"anna", b"anna, tired", None]
    with pytest.raises(errors.SessionEnded):
        leadership.proclaim("anna again")
    seen.close()


@pytest.mark.slow
def test_a_forked_child_leaves_the_connection_and_the_lock_of_its_parent_alone(server: EtcdProcess) -> None:
    text = """
        with etcd, etcd.lock("forked") as lock, etcd.watch("news") as changes:
            if not (child := os.fork()):
                etcd.put("news", "from the child")
                sys.exit(next(changes).value != b"from the child")
            print(os.waitpid(child, 0)[1], bool(lock.is_held()), next(changes).value.text)
    """
    done = subprocess.run(program(server, text), capture_output=True, text=True, timeout=SECONDS, check=False)
    assert (done.stdout, done.stderr) == ("0 True from the child\n", "")


@pytest.mark.slow
@pytest.mark.parametrize(
    "wait", ["next(etcd.watch('none'))", "next(etcd.raw.watch(b'none'))", "etcd.lease().__enter__().wait_lost()"]
)
def test_a_wait_ends_although_another_thread_has_got_the_signal(wait: str, server: EtcdProcess) -> None:
    text = f"""
        signal.signal(signal.SIGINT, signal.default_int_handler)
        threading.Timer(0.5, lambda: signal.pthread_kill(threading.get_ident(), signal.SIGINT)).start()
        {wait}
    """
    done = subprocess.run(program(server, text), capture_output=True, timeout=30, check=False)
    assert done.returncode == -signal.SIGINT


def test_a_lock_is_acquired_and_released_without_a_block(client: Etcd) -> None:
    first, second = client.lock("by-hand", ttl=30), client.lock("by-hand")
    assert first.acquire(blocking=False) and first.is_held()
    with pytest.raises(errors.Usage):
        first.acquire()
    assert not second.acquire(timeout=0.01)
    second.release()
    assert list(client.get(prefix=b"by-hand/")) == [first.key]
    first.release()
    assert second.acquire() and not first.is_held()
    second.release()
    assert not client.get(prefix="by-hand/")


def test_a_lock_decorates_a_function_for_several_threads(client: Etcd) -> None:
    @client.lock("decorated")
    def count(_: int) -> None:
        client.put("count", bytes(client.get("count") or b"") + b"x")

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(count, range(3)))
    assert client.get("count") == b"xxx"


def test_the_async_client_takes_a_ttl_and_acquires_a_lock(server: EtcdProcess, client: Etcd) -> None:
    async def work() -> None:
        async with connect_async(server.endpoint, timeout=SECONDS) as etcd, etcd.lease(ttl=77) as lease:
            assert client.raw.lease.renew(lease.lease_id).TTL == 77
            lock = etcd.lock("awaited")
            assert await lock.acquire()
            assert not await etcd.lock("awaited").acquire(blocking=False)
            await lock.release()
            assert not await etcd.get(prefix="awaited/")

    asyncio.run(work())
