"""The host of the README: a control plane whose etcd runs, with a shop in it and an empty place for backups."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.errors import ExitStatus
from backstay.host import systemd
from backstay.lab.cluster.certificates import make_certificates
from backstay.lab.cluster.control_plane import config_map
from backstay.runtime.machine import SANDBOX_VARIABLE
from backstay.testing import Etcd
from tests.docs.shop_scenes import shop
from tests.support.harness import peers
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.kubernetes.small_api_server import small_api_server

_MANIFEST = """\
apiVersion: v1
kind: Pod
metadata: {{name: etcd}}
spec:
  containers:
    - name: etcd
      image: registry.k8s.io/etcd:3.7.3-0
      command: [etcd, --name=control-plane, --data-dir=/var/lib/etcd, "--listen-client-urls={url}", "--advertise-client-urls={url}"]
"""


def first_hour(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """`backstay` finds the etcd by itself, as on a control plane; commands are typed in /srv."""
    with control_plane(root, patch):
        yield


def deleted_namespace(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The set-up of the README. The timer has run since the namespace shop was deleted."""
    with control_plane(root, patch) as etcd, etcd.client() as client:
        for number in range(20):  # shop is a small part of the cluster
            client.kv.put(*config_map("default", f"settings-{number}", {}))
        set_up(root)
        for item in client.kv.range(b"/", range_end=b"0").items:
            if b"/shop" in item.key:
                client.kv.delete_range(item.key)
        _type(root, "run", "--once")
        with small_api_server(etcd.endpoint, root / "etc/kubernetes/admin.conf"):
            yield


def first_night(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The set-up of the README, with one backup."""
    with control_plane(root, patch):
        set_up(root)
        yield


def set_up(root: Path) -> None:
    """Step 2 of the README, without alerts and systemd."""
    places = ("--to", f"{root}/mnt/backups", "--to", f"{root}/mnt/nas")
    tier = ("--schedule", "02:00", "--keep-daily", "7", "--keep-weekly", "4")
    _type(root, "config", "init", *places, *tier, f"{root}/etc/backstay/backstay.toml")
    _type(root, "run", "--now")


def _type(root: Path, *words: str) -> None:
    status = run(list(words), {"BACKSTAY_HOST_ROOT": str(root), "PATH": os.environ["PATH"]})
    assert status in (ExitStatus.OK, ExitStatus.WARNINGS)


@contextmanager
def control_plane(root: Path, patch: pytest.MonkeyPatch) -> Iterator[Etcd]:
    """The host of `first_hour`, and its etcd."""
    programs = peers.newest().etcd.parent
    for directory in ("etc/kubernetes/manifests", "mnt", "srv", "var/lib/etcd"):
        (root / directory).mkdir(parents=True)
    make_certificates(root / "etc/kubernetes/pki")
    patch.setenv(SANDBOX_VARIABLE, str(root))
    patch.setattr(systemd, "running_systemd", lambda: UnitRunner(root / "etc/systemd/system"))
    patch.setattr(sys, "argv", ["backstay/__main__.py"])
    patch.setenv("HOME", str(root / "srv"))
    patch.setenv("PATH", str(programs))
    with Etcd(in_process=True) as etcd:
        with etcd.client() as client:
            for key, value in shop().live().items():
                client.kv.put(key, value)
        (root / "etc/kubernetes/manifests/etcd.yaml").write_text(_MANIFEST.format(url=etcd.endpoint))
        patch.chdir(root / "srv")
        yield etcd
