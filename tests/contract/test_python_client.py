"""What the Python client promises besides its page: watches outlive their server, locks exclude, errors name the argument."""

import asyncio
import threading
from pathlib import Path

import pytest
import trustme

from backstay import connect, connect_async, errors
from backstay.client import Etcd, Value, key, put
from backstay.errors import BackstayError
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd, Tls, free_ports
from tests.support.faults.faulty_proxy import PASS, REFUSE, FaultyProxy
from tests.support.harness.peers import Peer


def test_a_watch_goes_on_after_a_restart_and_misses_nothing(newest_peer: Peer, start_etcd: StartEtcd) -> None:
    server = start_etcd(newest_peer)
    with connect(server.endpoint) as etcd:
        changes = etcd.watch(prefix="n/")
        etcd.put("n/1", "before")
        assert next(changes).value == b"before"
        server.kill()
        server.start()
        with connect(server.endpoint) as other:
            other.put("n/2", "after")
        change = next(changes)
        assert (change.key, change.value) == ("n/2", b"after")
        changes.close()


def test_a_learner_among_the_endpoints_is_passed_over(newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path) -> None:
    voter, (port,) = start_etcd(newest_peer), free_ports(1)
    voter.etcdctl("member", "add", "learner", "--learner", f"--peer-urls=http://127.0.0.1:{port}")
    with (
        EtcdProcess(
            newest_peer, tmp_path / "learner", name="learner", peer_port=port, ready_path="/version",
            initial_cluster=f"{voter.name}={voter.peer_url},learner=http://127.0.0.1:{port}", initial_cluster_state="existing",
        ) as learner,
        connect([learner.endpoint, voter.endpoint], timeout=60) as etcd,
    ):  # fmt: skip
        etcd.put("color", "blue")
        assert etcd.get("color") == b"blue"


@pytest.mark.slow
def test_a_forwarder_that_closes_tls_connections_is_an_outage_that_may_pass(newest_peer: Peer, tmp_path: Path) -> None:
    authority, tls = trustme.CA(), Tls(tmp_path / "ca.crt", tmp_path / "server.crt", tmp_path / "server.key")
    issued = authority.issue_cert("127.0.0.1")
    authority.cert_pem.write_to_path(tls.authority)
    issued.cert_chain_pems[0].write_to_path(tls.certificate)
    issued.private_key_pem.write_to_path(tls.key)
    with (
        EtcdProcess(newest_peer, tmp_path / "etcd", tls=tls) as server,
        FaultyProxy(int(server.endpoint.rpartition(":")[2])) as forwarder,
        connect(f"https://127.0.0.1:{forwarder.port}", ca=tls.authority) as etcd,
    ):
        etcd.put("color", "blue")
        forwarder.behave(REFUSE)
        with pytest.raises(errors.EndpointUnreachable):
            etcd.get("color")
        forwarder.behave(PASS)
        assert etcd.get("color") == b"blue"


@pytest.mark.slow
def test_client_and_async_client_keep_their_contract_with_one_server(
    newest_peer: Peer, start_backstay: StartEtcd
) -> None:
    address = start_backstay(newest_peer).endpoint
    with connect(address) as etcd:
        keys_are_like_the_prefix(etcd)
        wrong_arguments_are_named(etcd)
        a_lock_excludes(etcd)
        asyncio.run(async_locks_exclude_the_others(address, etcd))


def keys_are_like_the_prefix(etcd: Etcd) -> None:
    etcd.put(b"k/\xff", b"\x00")
    assert list(etcd.get(prefix=b"k/")) == [b"k/\xff"]
    (name,) = etcd.get(prefix="k/")
    found = etcd.get(name)
    assert isinstance(found, Value)
    assert (found, found.version, found.lease) == (b"\x00", 1, 0)
    assert etcd.get("k/") is None
    before = etcd.put("k/\xe4", "1")
    etcd.put("k/\xe4", "2")
    assert etcd.get("k/\xe4", revision=before) == b"1"


def wrong_arguments_are_named(etcd: Etcd) -> None:
    with pytest.raises(TypeError, match="value must be str or bytes, got 5 of type int"):
        etcd.put("k", 5)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="either a key or prefix="):
        etcd.delete()


def a_lock_excludes(etcd: Etcd) -> None:
    with etcd.lock("job") as lock:
        with pytest.raises(BackstayError) as raised, etcd.lock("job", wait=0.2):
            pass
        assert isinstance(raised.value, errors.DeadlineExceeded)
        assert etcd.transact(when=[lock.is_held()], then=[put("written", "yes")])
        order: list[str] = []

        def second() -> None:
            with etcd.lock("job"):
                order.append("second")

        waiting = threading.Thread(target=second)
        waiting.start()
        order.append("first")
    waiting.join(30)
    assert order == ["first", "second"]
    assert not etcd.transact(when=[lock.is_held()], then=[put("written", "late")])
    assert not etcd.get(prefix="job/")


async def async_locks_exclude_the_others(address: str, etcd: Etcd) -> None:
    async with connect_async(address) as other:
        with etcd.lock("job"), pytest.raises(TimeoutError):
            async with other.lock("job", wait=0.2):
                pass
        with etcd.lock("job"):  # whose place in the queue is lost does not hold the lock when his turn comes
            waiting = asyncio.ensure_future(other.lock("job").__aenter__())
            while len(queue := etcd.get(prefix="job/")) < 2:
                await asyncio.sleep(0.01)
            await other.delete(max(queue, key=lambda name: queue[name].created))
        with pytest.raises(BackstayError) as raised:
            await waiting
        assert isinstance(raised.value, errors.SessionEnded)
        async with other.lock("job", wait=10) as lock:
            assert await other.transact(when=[lock.is_held(), key("new").is_missing()], then=[put("new", "1")])
        assert await other.get(prefix="job/") == {}
        assert await other.delete("new") == 1
