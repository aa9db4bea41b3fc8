"""The hosts of the pages that look at Kubernetes objects: the cluster of the course, in two snapshots, and served."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.lab.cluster.control_plane import restore
from backstay.lab.course import read_snapshot
from backstay.testing import Etcd
from tests.docs.guide_runner import SERVED
from tests.support.kubernetes.small_api_server import small_api_server


def course(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Two backups: of Monday, and of Tuesday, when the namespace `production` had been deleted."""
    _unpack(root)
    patch.chdir(root)
    yield


def course_served(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Monday's backup, and an etcd that answers with what is in it."""
    _unpack(root)
    patch.chdir(root)
    with Etcd(flags={"from": str(root / "backup/monday.db")}) as etcd:
        (root / SERVED).write_text(etcd.address)
        yield


def course_living(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Monday's backup, and the running cluster of Tuesday with its API server."""
    _unpack(root)
    patch.chdir(root)
    restore(root / "backup/tuesday.db", root / "var/lib/etcd", "http://127.0.0.1:2380")
    admin = root / "etc/kubernetes/admin.conf"
    admin.parent.mkdir(parents=True)
    with Etcd(root / "var/lib/etcd") as etcd, small_api_server(etcd.endpoint, admin):
        yield


def _unpack(root: Path) -> None:
    (root / "backup").mkdir(parents=True)
    (root / "backup/monday.db").write_bytes(read_snapshot("before"))
    (root / "backup/tuesday.db").write_bytes(read_snapshot("after"))
