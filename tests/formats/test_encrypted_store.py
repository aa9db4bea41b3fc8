"""A real etcd takes over from a killed encrypted store, and the store takes the directory back."""

from pathlib import Path

import pytest

from backstay.etcd import Client, Compare, ConnectionOptions, Operation
from backstay.store.encryption.key_file import new_key_file
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd
from tests.support.harness.peers import Peer
from tests.support.server.encrypted_store import MARKER, plain_values
from tests.support.server.etcd_server import BackstayServer


def client_of(process: EtcdProcess) -> Client:
    return Client(ConnectionOptions.of([process.endpoint]))


def write(client: Client) -> None:
    """Puts, deletes, leases, a compaction, an election, and transactions whose log entry differs from the request."""
    for number in range(60):
        client.kv.put(b"key-%d" % (number % 20), MARKER + b"-%d" % number)
    client.lease.grant(5000, lease_id=77)
    client.kv.put(b"leased", MARKER, lease=77)
    for number in range(10):
        is_same = Compare.value(b"key-0", "=", MARKER + b"-%d" % (40 + number % 2))
        taken, other = Operation.put(b"then", MARKER + b"-then"), Operation.put(b"else", MARKER + b"-else")
        client.kv.txn((is_same,), (taken, Operation.delete_range(b"key-1")), (other,))
    client.kv.compact(30)


@pytest.mark.extended
def test_etcd_replays_the_log_of_a_killed_encrypted_store(
    etcd_peer: Peer, start_backstay: StartEtcd, tmp_path: Path
) -> None:
    keys = tmp_path / "keys"
    keys.write_text(new_key_file(bytes(range(32))))
    store = start_backstay(etcd_peer, tmp_path / "data", extra_args=(f"--encryption-config={keys}",))
    assert isinstance(store, BackstayServer)
    with client_of(store) as client:
        write(client)
        wanted, kept = client.maintenance.hash_kv(0), client.kv.get(b"key-7")
    store.kill()
    assert not plain_values(store.data_dir)

    with store.as_etcd() as etcd:
        with client_of(etcd) as client:
            found = client.maintenance.hash_kv(wanted.revision)
            if etcd_peer.release >= (3, 5):  # 3.4 hashes other records after a compaction
                assert found.hash == wanted.hash
            client.kv.put(b"foreign", MARKER)
        etcd.kill_after_logging()
    assert plain_values(store.data_dir)

    store.start()
    with client_of(store) as client:
        assert client.kv.get(b"key-7") == kept
        assert (item := client.kv.get(b"foreign")) and item.value == MARKER
        assert not plain_values(store.data_dir)
    store.stop()
    keys.write_text("plain\n" + keys.read_text())
    store.start()
    store.stop()
    with store.as_etcd() as etcd:
        assert MARKER.decode() in etcd.etcdctl("get", "key-7").stdout
