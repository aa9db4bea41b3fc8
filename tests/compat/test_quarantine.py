"""The etcd that proves a restore serves the whole cluster, and is reached by nobody but who started it."""

import contextlib
import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.quarantine import quarantined
from backstay.etcd.client import Client
from backstay.runtime.clock import SystemClock
from tests.support.commands.other_user import BECOME_NOBODY, CAN_BE_STARTED, listening_ports
from tests.support.harness.peers import Peer

CONNECT = "import socket, sys; socket.socket(socket.AF_UNIX).connect(sys.argv[1])"


def test_no_other_user_reaches_the_etcd_of_a_drill(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a login on the drill's etcd, every process of the host could read the cluster's Secrets."""
    monkeypatch.setenv("BACKSTAY_PASSPHRASE", "a passphrase")
    program = EtcdProgram(newest_peer.etcd, newest_peer.version)
    with quarantined(program, tmp_path / "data", tmp_path / "log", SystemClock()) as server:
        with Client(server.options) as client:
            client.kv.put(b"/registry/secrets/default/token", b"secret")
        (endpoint,) = server.options.endpoints
        socket = Path(endpoint.address)
        assert socket.is_socket()
        assert socket.parent.stat().st_mode & 0o777 == 0o700
        (etcd,) = _running(newest_peer.etcd, socket.parent)
        assert not listening_ports(etcd)
        assert re.findall(rb"BACKSTAY\w*", Path(f"/proc/{etcd}/environ").read_bytes()) == [b"BACKSTAY_SANDBOX"]
        assert connect(endpoint.address) == b""
        if CAN_BE_STARTED:  # else the mode of the directory has to do
            assert b"Permission denied" in connect(endpoint.address, BECOME_NOBODY)
    assert not socket.parent.exists()


def _running(program: Path, directory: Path) -> list[int]:
    """The processes of `program` that work in `directory`."""
    found = []
    for process in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            links = [os.readlink(f"/proc/{process}/{each}") for each in ("exe", "cwd")]
            if links == [str(program.resolve()), str(directory)]:
                found.append(int(process))
    return found


def connect(address: str, first: str = "") -> bytes:
    command = [sys.executable, "-I", "-c", f"import socket; {first}{CONNECT}", address]
    return subprocess.run(command, check=False, capture_output=True, timeout=60).stderr


DRILL = """
import sys
from pathlib import Path
from backstay.runtime.clock import SystemClock
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.quarantine import quarantined
from backstay.durable import scratch_directory
place, etcd, version = sys.argv[1:]
with scratch_directory(Path(place), in_clear=True) as scratch:
    (scratch / "value").write_bytes(b"in clear")
    with quarantined(EtcdProgram(Path(etcd), version), scratch / "data", scratch / "log", SystemClock()) as server:
        print(server.options.endpoints[0].address, flush=True)
        sys.stdin.read()
"""


def test_a_killed_drill_leaves_no_server_and_nothing_in_clear(newest_peer: Peer, tmp_path: Path) -> None:
    command = [sys.executable, "-c", DRILL, str(tmp_path), str(newest_peer.etcd), newest_peer.version]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as drill:
        assert drill.stdout is not None
        place = Path(drill.stdout.readline().decode().strip()).parent
        assert _running(newest_peer.etcd, place)
        assert list(tmp_path.rglob("value"))
        drill.kill()
    until = time.monotonic() + 60
    while (_running(newest_peer.etcd, place) or list(tmp_path.iterdir())) and time.monotonic() < until:
        time.sleep(0.05)
    assert not _running(newest_peer.etcd, place)
    assert not list(tmp_path.iterdir())
