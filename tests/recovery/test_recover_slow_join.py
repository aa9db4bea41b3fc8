"""A member joins although its copy takes far longer than the kubelet's probe or systemd's start timeout allow."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme
import yaml

from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host import LocalHost
from backstay.host.start_limits import MARK, without_probes
from backstay.recover.join.facts import JoinOptions, gather_join
from backstay.recover.join.plan import plan_join
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentProgress
from tests.support.etcd.etcd_process import EtcdProcess, free_ports
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import DATA, ControlPlane
from tests.support.hosts.service_manager import UNIT, ImpatientUnits
from tests.support.hosts.three_hosts import recover
from tests.support.incidents.recoveries import recovery_on

LIMIT_SECONDS = 10.0
"""For kubeadm's four minutes. Enough for an etcd that starts with its data, also while other tests run."""
COPIES_SECONDS = 30.0
STORE_BYTES = 12 << 20
SHORT_LOG = ("--snapshot-count=5", "--snapshot-catchup-entries=1")
"""So that the leader sends its whole database, through the slow wire, and not the entries that the joiner asks for."""


class SlowWire:
    """A way to a peer port on which so many bytes pass in a second."""

    def __init__(self, port: int, target: int, bytes_per_second: float) -> None:
        self._target, self._pace = target, bytes_per_second
        self._listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self._target)) as server:
            answers = threading.Thread(target=self._pass, args=(server, client, 0.0))
            answers.start()
            self._pass(client, server, self._pace)
            answers.join()

    def _pass(self, source: socket.socket, target: socket.socket, pace: float) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(data)
                if pace:
                    time.sleep(len(data) / pace)
        for each in (source, target):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def probing(plane: ControlPlane) -> Iterator[list[int]]:
    """Ends etcd as the kubelet does where its manifest has a startupProbe and /readyz has not said yes in time; gives whom."""
    ended: list[int] = []
    is_over = threading.Event()

    def is_ready() -> bool:
        try:
            with plane.client() as client:
                return not client.maintenance.status().is_learner  # /readyz says no to learners
        except Exception:  # whatever a probe meets is a no
            return False

    def probe() -> None:
        seen: dict[int, float] = {}
        ready: set[int] = set()
        while not is_over.wait(0.2):
            process = plane.kubelet.process("etcd")
            with contextlib.suppress(OSError, KeyError, TypeError):
                pod = yaml.safe_load((plane.manifests / "etcd.yaml").read_text())
                if process is None or process.pid in ready or "startupProbe" not in pod["spec"]["containers"][0]:
                    continue
                since = seen.setdefault(process.pid, time.monotonic())
                if is_ready():
                    ready.add(process.pid)
                elif time.monotonic() - since > LIMIT_SECONDS:
                    process.terminate()
                    ended.append(process.pid)

    thread = threading.Thread(target=probe)
    thread.start()
    try:
        yield ended
    finally:
        is_over.set()
        thread.join()


def add_probes(plane: ControlPlane) -> str:
    """As kubeadm writes them; gives the manifest."""
    place = plane.manifests / "etcd.yaml"
    pod = yaml.safe_load(place.read_text())
    probe = {
        "httpGet": {"host": "127.0.0.1", "path": "/readyz", "port": 2381},
        "failureThreshold": 24,
        "periodSeconds": 10,
    }
    pod["spec"]["containers"][0] |= {"startupProbe": probe, "livenessProbe": {**probe, "failureThreshold": 8}}
    place.write_text(yaml.safe_dump(pod))
    return place.read_text()


def test_a_member_that_copies_longer_than_its_probe_allows_joins(newest_peer: Peer, tmp_path: Path) -> None:
    authority = trustme.CA()
    founder, joiner = (
        ControlPlane(tmp_path / name, newest_peer, name=name, authority=authority, starts=name == "cp1")
        for name in ("cp1", "cp2")
    )
    for plane in (founder, joiner):
        for name in ("kube-apiserver", "kube-controller-manager", "kube-scheduler"):
            (plane.manifests / f"{name}.yaml").unlink()
    manifest = joiner.manifests / "etcd.yaml"
    (behind,) = free_ports(1)
    wire = SlowWire(joiner.ports.peer, behind, STORE_BYTES / COPIES_SECONDS)
    founder.write_manifest("etcd", founder.etcd_command(*SHORT_LOG))
    add_probes(joiner)
    manifest.write_text(
        manifest.read_text().replace(
            f"listen-peer-urls={joiner.peer_url}", f"listen-peer-urls=https://127.0.0.1:{behind}"
        )
    )
    with founder, joiner, probing(joiner) as ended:
        founder.wait_for(
            lambda: founder.kubelet.process("etcd") is not None and _serves(founder), "etcd does not serve"
        )
        with founder.client() as client:
            for number in range(STORE_BYTES // 400_000):
                client.kv.put(f"/registry/secrets/default/{number}".encode(), bytes([number]) * 400_000)
        joiner.kubelet.go_on()
        begun = time.monotonic()
        report = recover(joiner, "--join", founder.endpoint)
        assert time.monotonic() - begun > 2 * LIMIT_SECONDS, "the copy was no test"
        wire.close()
        assert [each["role"] for each in report["members"]] == ["voter", "voter"]
        assert ended == []
        assert "startupProbe" in manifest.read_text()
        assert MARK not in manifest.read_text()


def test_a_unit_that_copies_longer_than_its_start_timeout_joins(newest_peer: Peer, tmp_path: Path) -> None:
    client, behind = free_ports(2)
    with (
        EtcdProcess(newest_peer, tmp_path / "founder", extra_args=SHORT_LOG) as founder,
        contextlib.ExitStack() as opened,
    ):
        with Client(ConnectionOptions.of([founder.endpoint])) as writer:
            for number in range(STORE_BYTES // 400_000):
                writer.kv.put(f"/registry/secrets/default/{number}".encode(), bytes([number]) * 400_000)
        (advertised,) = free_ports(1)
        wire = SlowWire(advertised, behind, STORE_BYTES / COPIES_SECONDS)
        opened.callback(wire.close)
        root = tmp_path / "host"
        (root / DATA.lstrip("/")).mkdir(parents=True)
        unit = root / UNIT.lstrip("/")
        unit.parent.mkdir(parents=True)
        flags = (
            f"--name=joiner --data-dir={DATA} --listen-client-urls=http://127.0.0.1:{client} "
            f"--advertise-client-urls=http://127.0.0.1:{client} --listen-peer-urls=http://127.0.0.1:{behind} "
            f"--initial-advertise-peer-urls=http://127.0.0.1:{advertised}"
        )
        unit.write_text(f"[Service]\nType=notify\nExecStart=/usr/bin/etcd {flags}\n")
        manager = ImpatientUnits(root, newest_peer.etcd, LIMIT_SECONDS)
        opened.callback(manager.close)
        host, clock = LocalHost(root, units=manager), SystemClock()
        options = JoinOptions(founder.endpoint)
        plan = plan_join(gather_join(options, host, clock, SilentProgress()), clock.now(), root)
        report = recovery_on(host).join(plan)
        assert [each["role"] for each in report.members] == ["voter", "voter"]
        assert not list((root / f"{UNIT}.d".lstrip("/")).glob("slow*")), "the unit has its own start timeout again"


def _serves(plane: ControlPlane) -> bool:
    try:
        with plane.client() as client:
            return bool(client.maintenance.status().leader)
    except BackstayError:
        return False


def test_only_a_manifest_with_probes_is_changed_for_the_time_of_the_copy(newest_peer: Peer, tmp_path: Path) -> None:
    plane = ControlPlane(tmp_path, newest_peer)
    manifest = plane.manifests / "etcd.yaml"
    assert without_probes(manifest.read_text()) == ""
    lent = without_probes(add_probes(plane))
    assert lent.startswith(MARK)
    assert "Probe" not in lent.removeprefix(MARK)
    with pytest.raises(ValueError, match="not a pod manifest"):
        without_probes("kind: Pod")
