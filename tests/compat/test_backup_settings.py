"""Each setting of backstay.toml holds for a backup, whichever command makes it."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import identity_of
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import open_repository
from tests.support.backups.protected_host import ProtectedHost
from tests.support.commands.subprocess_cli import environment
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.incidents.recoveries import break_database

GUARD = identity_of(bytes(range(32)))


def points(host: ProtectedHost) -> list[Manifest]:
    return list(read_catalogue(open_repository(LocalStore(host.near), ())).points)


def archive(host: ProtectedHost, *words: str) -> None:
    """An archive makes a backup, because etcd has compacted the changes since the last one."""
    with host.plane.client() as client:
        client.kv.compact(client.kv.put(b"/last", b"").header.revision)
    command = [sys.executable, "-m", "backstay", "archive", *words]
    with subprocess.Popen(command, env=environment(**host.environment), stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("backup" in line for line in process.stderr if len(points(host)) > 1)
        finally:
            process.terminate()


def recover(host: ProtectedHost) -> None:
    break_database(host.plane)
    host.plane.kubelet.go_on()
    assert host.run("recover", "--yes") in (0, 3), host.err


CALLERS: dict[str, Callable[[ProtectedHost], object]] = {
    "run": lambda host: host.run("run", "--now"),
    "backup": lambda host: host.run("backup", "near"),
    "backup by location": lambda host: host.run(
        "backup", host.near, "--cluster", "payments", "--state-dir", host.place / "state"
    ),
    "repair": lambda host: host.run("repair", "near", "--from", "live"),
    "recover": recover,
    "archive": archive,
    "archive by name": lambda host: archive(host, "near"),
}


@pytest.fixture
def host(tmp_path: Path, newest_peer: Peer, capsys: pytest.CaptureFixture[str]) -> Iterator[ProtectedHost]:
    with ControlPlane(tmp_path / "root", newest_peer) as plane:
        plane.wait_ready()
        host = ProtectedHost(plane, tmp_path / "home", capsys)
        host.configure()
        yield host


@pytest.mark.extended
@pytest.mark.parametrize("caller", CALLERS)
def test_a_backup_follows_every_setting(host: ProtectedHost, caller: str, tmp_path: Path) -> None:
    with host.plane.client() as client:
        for number in range(100):
            client.kv.put(b"/key/%02d" % number, b"")
        host.run("backup", "near")
        client.kv.delete_range(b"/key/00", range_end=b"/key/70")
    text = host.config.read_text().replace("[repositories.near]", "[repositories.near]\nlock = true")
    settings = (
        f'companions = ["kubeadm", "/missing"]\ncompanion_recipients = ["{GUARD.public}"]\nmax_key_loss = "90%"\n'
    )
    host.config.write_text(text + settings)

    CALLERS[caller](host)

    _, new = points(host)
    assert new.cluster == "payments"
    assert LocalStore(host.near).locked_until(new.where) is not None
    assert not list(host.near.glob("holds/*")), "the default of max_key_loss would have held the first backup"
    assert host.run("restore", "near", "--companions", tmp_path / "refused") != 0
    (guard := tmp_path / "guard.key").write_text(GUARD.secret)
    host.json("restore", "near", "--companions", tmp_path / "files", "-i", host.key, "-i", guard)
    assert (tmp_path / f"files{PKI}/etcd/ca.crt").exists()
