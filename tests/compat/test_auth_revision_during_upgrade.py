"""Asking for the revision of users and roles must not crash the 3.4 members of a cluster that is being upgraded."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

from backstay import errors
from backstay.daemon.auth_watch import auth_state
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll
from backstay.runtime.workers import outcome
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness import peers


def test_a_cluster_of_3_4_and_3_5_reports_changes_and_keeps_its_quorum(tmp_path: Path) -> None:
    urls = [f"http://127.0.0.1:{port}" for port in free_ports(4)]
    members = {"3.5.35": urls[:2], "3.4.23": urls[2:]}
    initial = ",".join(f"{version}={peer_url}" for version, (_, peer_url) in members.items())
    options = ConnectionOptions.of(urls[:1])
    with ExitStack() as stack:
        for version, (client_url, peer_url) in members.items():
            flags = {
                "name": version,
                "data-dir": tmp_path / version,
                "initial-cluster": initial,
                **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), client_url),
                **dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), peer_url),
            }
            command = [peers.peer(version).etcd, *(f"--{name}={value}" for name, value in flags.items())]
            stack.callback(stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL)).kill)
        client = stack.enter_context(Client(options))
        writes = (outcome(lambda: client.kv.put(b"key", b"value")) for _ in poll(SystemClock(), timeout=60))
        assert any(not isinstance(result, errors.BackstayError) for result in writes)

        before = auth_state(options)
        client.auth.add_role("reader")
        assert auth_state(options) not in (None, before)
        client.kv.put(b"key", b"both members are needed for this write")
