"""The hosts of the pages about an etcd that was suspended, killed or not started yet. Each asks only addresses of its own."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay.host import LocalHost
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.harness.suspension import suspend
from tests.support.samples import golden

KILLED = (
    "etcd.service: A process of this unit has been killed by the OOM killer.",
    "etcd.service: Main process exited, code=killed, status=9/KILL",
    "etcd.service: Failed with result 'oom-kill'.",
)
"""Lines of systemd in the journal of the unit."""
_MANAGER = """\
apiVersion: v1
kind: Pod
metadata: {name: etcd-manager-main, namespace: kube-system}
spec:
  containers:
    - name: etcd-manager
      image: registry.k8s.io/etcd-manager/etcd-manager-slim:v3.0.20250704
      command:
        - /bin/sh
        - -c
        - exec /etcd-manager --cluster-name=etcd --containerized=true >> /var/log/etcd.log 2>&1
"""


def suspended_etcd(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A real etcd that SIGSTOP has suspended."""
    data = root / "var/lib/etcd"
    data.mkdir(parents=True, mode=0o700)
    with EtcdProcess(peers.newest(), data) as etcd:
        _write_unit(root, etcd.peer, etcd.endpoint)
        assert etcd.pid is not None
        suspend(etcd.pid)
        try:
            yield
        finally:
            etcd.kill()  # a suspended process ignores SIGTERM


def killed_for_memory(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Sound data, no process, and a journal that says why."""
    golden.unpack("3.5.35/killed", root / "var/lib/etcd")
    (root / "var/lib/etcd").chmod(0o700)
    patch.setattr(LocalHost, "journal", lambda *_: KILLED)
    with _silent_address() as address:
        _write_unit(root, peers.peer("3.5.35"), f"http://{address}")
        yield


def waiting_manager(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A control plane of kops whose etcd-manager has not started etcd."""
    manifests = root / "etc/kubernetes/manifests"
    manifests.mkdir(parents=True)
    (manifests / "main.manifest").write_text(_MANAGER)
    yield


@contextmanager
def _silent_address() -> Iterator[str]:
    """An address that refuses connections, and that no other program can take meanwhile."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


def _write_unit(root: Path, peer: peers.Peer, url: str) -> None:
    unit, program = root / "etc/systemd/system/etcd.service", root / "usr/bin/etcd"
    for each in (unit, program):
        each.parent.mkdir(parents=True)
    program.symlink_to(peer.etcd)
    unit.write_text(
        "[Service]\nType=notify\nExecStart=/usr/bin/etcd --data-dir=/var/lib/etcd "
        f"--listen-client-urls={url} --advertise-client-urls={url}\n"
    )
