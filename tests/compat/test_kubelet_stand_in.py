"""The etcd of a test's control plane does not outlive the test, however that ends."""

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.harness.peers import Peer

REPOSITORY = Path(__file__).resolve().parents[2]
SECONDS = 60.0
RUN = """
import sys, time
from pathlib import Path
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
with ControlPlane(Path(sys.argv[1]) / "host", peers.peer(sys.argv[2])) as plane:
    plane.wait_ready()  # a program that is still starting has not yet asked to end with its parent
    print(plane.kubelet.process("etcd").pid, flush=True)
    time.sleep(600)
"""


@pytest.mark.parametrize("sent", [signal.SIGTERM, signal.SIGKILL])
def test_a_control_plane_ends_with_the_test_that_was_ended(
    sent: signal.Signals, newest_peer: Peer, tmp_path: Path
) -> None:
    line = [sys.executable, "-c", RUN, str(tmp_path), newest_peer.version]
    with subprocess.Popen(line, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True) as test:
        assert test.stdout is not None
        etcd = Path(f"/proc/{int(test.stdout.readline())}/stat")
        test.send_signal(sent)
    until = time.monotonic() + SECONDS
    while etcd.exists() and etcd.read_text().rpartition(") ")[2][0] != "Z":
        assert time.monotonic() < until, "etcd runs on"
        time.sleep(0.01)
