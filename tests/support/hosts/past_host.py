"""Fixtures for a stopped host with snapshots and data directories from a real etcd, which `recover` can use as sources."""

import os
import re
import shlex
import shutil
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from backstay import errors
from tests.support.backups.protected_host import ProtectedHost
from tests.support.commands.repository_cli import forget_daily_keys
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane, Ports
from tests.support.incidents.broken_control_plane import copy
from tests.support.incidents.recoveries import fill, save

HOUR = 3600
ORDERS, LATE = 40, 25
NOW = 1_700_000_000
"""The reference time for file timestamps, which are set explicitly so that tests do not depend on how long the fixture took."""


class Past(NamedTuple):
    """The snapshots and data directories produced by one host. `place` contains them, and `revisions` maps most of
    their names to revisions.

    * `born`, `young.db`: the data directory of a new cluster, and an early backup of it.
    * `first.db`, `last.db`: two backups taken after the cluster was restored, so its WAL does not go back to its first
      start.
    * `crashed`: the cluster's data directory, `LATE` writes after the last backup.
    * `raised.db`: a test restore of `first.db` with a bumped revision.
    * `empty`, `empty.db`: a cluster that started on the wiped disk and has renewed a Lease many times, and its backup.
    * `used`, `used.db`: the same cluster after a user created one object.
    * `filled.db`: the same cluster after a user created `ORDERS` more objects.
    * `keys/`: a repository with the same backups as `first.db`, `last.db` and `empty.db`.
    """

    place: Path
    ports: Ports
    revisions: dict[str, int]


@pytest.fixture(scope="module")
def past(tmp_path_factory: pytest.TempPathFactory) -> Past:
    place, revisions = tmp_path_factory.mktemp("past"), {}
    with ControlPlane(place / "host", peers.newest(), starts=False) as plane:
        host = ProtectedHost(plane, place / "keys")
        host.configure()

        def started() -> None:
            plane.kubelet.go_on()
            plane.wait_ready()

        def stopped(name: str) -> None:
            plane.kubelet.pause()
            plane.kubelet.kill_all()
            for spare in (plane.data / "member/wal").glob("*.tmp"):
                spare.unlink()
            for segment in copy(plane.data, place / name).glob("member/wal/*.wal"):
                # Trim the preallocated space so that there is less to copy and read.
                os.truncate(segment, min(segment.stat().st_size, 1 << 18))

        def written(keys: list[str]) -> int:
            with plane.client() as client:
                return max(client.kv.put(key.encode(), os.urandom(8)).header.revision for key in keys)

        def saved(name: str, revision: int, *, in_repository: bool = False) -> None:
            revisions[name] = revision
            save(plane, place / name)
            assert not in_repository or host.run("backup", "near") == (3 if name == "empty.db" else 0)

        def restored(source: Path, target: Path, *options: str) -> None:
            member = (f"--name={plane.name}", f"--initial-advertise-peer-urls={plane.peer_url}")
            cluster = f"--initial-cluster={plane.name}={plane.peer_url}"
            assert host.run("snapshot", "restore", source, "--data-dir", target, *member, cluster, *options) == 0

        started()
        saved("young.db", fill(plane, 10))
        fill(plane, ORDERS)
        save(plane, place / "born.db")
        stopped("born")
        shutil.rmtree(plane.data)
        restored(place / "born.db", plane.data, "--keep-revision")
        started()
        saved("first.db", written([f"/registry/secrets/shop/first-{n}" for n in range(5)]), in_repository=True)
        saved("last.db", written([f"/registry/secrets/shop/last-{n}" for n in range(5)]), in_repository=True)
        revisions["crashed"] = written([f"/registry/secrets/shop/late-{n}" for n in range(LATE)])
        save(plane, place / "flushed.db")  # Taking a snapshot forces etcd to flush its database.
        stopped("crashed")
        shutil.rmtree(plane.data)
        started()
        written(["/registry/namespaces/default", "/registry/clusterroles/admin"])
        saved("empty.db", written(["/registry/leases/kube-system/kube-scheduler"] * 120), in_repository=True)
        stopped("empty")
        started()
        saved("used.db", written(["/registry/configmaps/default/is-it-back"]))
        stopped("used")
        started()
        saved("filled.db", written([f"/registry/secrets/other/{n}" for n in range(ORDERS)]))
        restored(place / "first.db", place / "raised")
        assert host.run("snapshot", "save", place / "raised.db", "--from", place / "raised") == 0
    assert revisions["empty.db"] > revisions["crashed"]
    return Past(place, plane.ports, revisions)


class Host(ProtectedHost):
    """A simulated host with no running processes."""

    def __init__(self, past: Past, directory: Path, capture: pytest.CaptureFixture[str]) -> None:
        super().__init__(
            ControlPlane(directory / "host", peers.newest(), ports=past.ports), directory / "keys", capture
        )
        self.past, self.data = past, self.plane.data

    def has_file(self, name: str, hours_ago: float, called: str = "") -> Path:
        """Copy a snapshot to /backup, with a modification time `hours_ago` hours before `NOW`."""
        path = self.plane.path(f"/backup/{called or name}")
        path.parent.mkdir(exist_ok=True)
        shutil.copyfile(self.past.place / name, path)
        os.utime(path, (NOW - hours_ago * HOUR,) * 2)
        return path

    def has_directory(self, name: str, hours_ago: float = 0, called: str = "etcd", *, is_damaged: bool = False) -> Path:
        """Copy a data directory to /var/lib, optionally corrupting its database."""
        path = self.data.with_name(called)
        shutil.rmtree(path, ignore_errors=True)
        copy(self.past.place / name, path)
        if is_damaged:
            (path / "member/snap/db").write_bytes(b"\xff" * 32768)
        for file in path.rglob("*"):
            os.utime(file, (NOW - hours_ago * HOUR,) * 2)
        return path

    def has_repository(self, *, with_key: bool = True) -> None:
        """Install backstay.toml, the repository and the local backup history on the host."""
        copy(self.past.place / "keys", self.place)
        for remembered in self.place.glob("state/history/*/*/*"):
            remembered.write_bytes(
                remembered.read_bytes().replace(bytes(self.past.place / "keys"), bytes(self.place), 1)
            )
        self.configure()
        if not with_key:
            self.key.unlink()
            forget_daily_keys(self.place / "state")

    def offered(self) -> list[int]:
        """Return the revisions that `recover` offers to restore. There is normally only one, from the source that
        `recover` selects. If it cannot decide between sources, it suggests a command for each, and all of their
        revisions are returned.
        """
        if self.run("recover", "--plan", "--yes") != errors.SourceUnclear.kind.exit_status:
            return [self.plan()["revision_before"]]
        commands = re.findall(r"`sudo backstay recover (--from [^`]+)`", self.err)
        return sorted(self.plan(*shlex.split(options))["revision_before"] for options in commands)


@pytest.fixture
def host(past: Past, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Host:
    capsys.readouterr()
    return Host(past, tmp_path, capsys)


def problems(plan: Any) -> dict[str, str]:
    return {row["name"]: row["problem"] for row in plan["sources"] if row["problem"]}
