"""The Python client in a program whose standard library eventlet has patched, as in OpenStack."""

import subprocess
import sys

import pytest

from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness import peers
from tests.support.harness.peers import Peer

PROGRAM = """
import sys
sys.path.append(sys.argv[1])
import eventlet
eventlet.monkey_patch()
from backstay import connect

def count(etcd):
    with etcd.lock("counter"):
        etcd.put("count", str(int(etcd.get("count") or 0) + 1))

with connect(sys.argv[2], timeout=30) as etcd, etcd.watch("count", timeout=30) as changes:
    for worker in [eventlet.spawn(count, etcd) for _ in range(5)]:
        worker.wait()
    print(*(next(changes).value.text for _ in range(5)))
"""


@pytest.mark.extended
def test_green_threads_share_a_client_its_locks_and_a_watch(newest_peer: Peer, start_etcd: StartEtcd) -> None:
    address = start_etcd(newest_peer).address.replace("127.0.0.1", "localhost")
    command = [sys.executable, "-c", PROGRAM, str(peers.tool("python-clients").directory / "site"), address]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.stdout == "1 2 3 4 5\n", done.stderr
