"""After `kubeadm reset` and `kubeadm init`, the cluster's keys come back with its data, or with one command later."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from backstay.errors import ExitStatus
from tests.support.backups.protected_host import ProtectedHost
from tests.support.commands.terminal import COLUMNS, ROWS, on_a_terminal
from tests.support.harness.peers import Peer
from tests.support.hosts.cluster_keys import ADMIN_CONF, CA, SERVER, ClusterKeys, read_files, write_files
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts, killed
from tests.support.incidents.followed_advice import SKIPPED
from tests.support.incidents.recoveries import fill

KEYS = 20
OLD = ClusterKeys()


def install(planes: Iterable[ControlPlane], keys: ClusterKeys) -> None:
    """Start a new, empty cluster with these keys."""
    for plane in planes:
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        shutil.rmtree(plane.data / "member", ignore_errors=True)
        write_files(plane.root, keys.files(plane.name, plane.ports.api_server))
    for plane in planes:
        plane.kubelet.go_on()
    for plane in planes:
        plane.wait_ready()


def has_saved_keys(plane: ControlPlane) -> bool:
    files = {path: content for path, (content, _) in read_files(plane.root).items()}
    signed = [path for path in files if path in (SERVER, ADMIN_CONF) or "kubelet-client" in path]
    return files[CA] == OLD.authority.cert_pem.bytes() and all(OLD.has_signed(files[path]) for path in signed)


def count_keys(plane: ControlPlane) -> int:
    with plane.client() as client:
        return client.kv.range(b"/registry/", range_end=b"/registry0", count_only=True).count


@pytest.fixture
def host(newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[ProtectedHost]:
    with ControlPlane(tmp_path / "host", newest_peer, name="cp1") as plane:
        install([plane], OLD)
        fill(plane, KEYS)
        host = ProtectedHost(plane, tmp_path / "safe", capsys)
        host.configure(archives=False)
        host.json("backup", "near", "--with-companions", "kubeadm")
        install([plane], ClusterKeys())
        yield host


@pytest.mark.integration
def test_a_person_answers_once_gets_the_keys_with_the_data_and_can_go_back(host: ProtectedHost) -> None:
    plane, new_files = host.plane, read_files(host.plane.root)
    with plane.client() as client:
        client.kv.put(b"/registry/secrets/new/one", b"of the new cluster")
    status, screen = on_a_terminal("recover", environment=host.environment, typed="1\ncp1\n")

    assert (status, has_saved_keys(plane), count_keys(plane)) == (0, True, KEYS), screen
    assert "was installed again" in screen and "healthy" not in screen and "[y/N]" not in screen
    plan, result = screen.partition("(0 to stop)")[2].split("type the name of the member")
    for part in (plan, result):
        assert len(part.splitlines()) <= ROWS, part
    assert not re.search("[0-9a-f]{16}|revision", screen), screen
    assert all(len(line) <= COLUMNS for line in plan.splitlines()[1:] if str(host.place.parent) not in line), plan

    assert host.json("recover", "--rollback", "--yes")["answers"]
    assert (read_files(plane.root), count_keys(plane)) == (new_files, 1)


def test_a_script_leaves_the_keys_and_the_command_of_doctor_brings_them_without_an_identity(
    host: ProtectedHost,
) -> None:
    plane, new_files = host.plane, read_files(host.plane.root)
    assert host.run("recover", "--yes") == ExitStatus.WARNINGS, host.err
    assert "recover --pki restore" in host.out
    assert (read_files(plane.root), count_keys(plane)) == (new_files, KEYS)

    assert host.run("doctor", *SKIPPED, "-o", "json") == ExitStatus.WARNINGS, host.out
    words = shlex.split(json.loads(host.out)["next_command"])
    host.key.unlink()
    assert host.run(*words[words.index("recover") :], "--plan") == 0, host.err
    assert read_files(plane.root) == new_files
    assert host.json(*words[words.index("recover") :], "--yes")["backups"]
    assert (has_saved_keys(plane), count_keys(plane)) == (True, KEYS)
    host.run("doctor", *SKIPPED, "-o", "json")
    assert "pki-not-restored" not in host.out

    assert host.json("recover", "--rollback", "--yes")["answers"]
    assert (read_files(plane.root), count_keys(plane)) == (new_files, 0)


@pytest.mark.parametrize("line", ["began", "done"])
@pytest.mark.parametrize("way_out", ["--resume", "--rollback"])
def test_a_recovery_that_is_killed_at_the_keys_ends_either_way_without_its_repository(
    line: str, way_out: str, host: ProtectedHost
) -> None:
    plane, new_files = host.plane, read_files(host.plane.root)
    source = ("--from", host.near, "--identity", host.key, "--pki", "restore", "--cluster-name", "cp1")
    killed(plane, *source, after=f'"kind":"{line}","at":"[^"]*","step":"pki"')
    host.near.rename(host.place / "away")
    host.json("recover", way_out, "--yes")
    plane.wait_ready()
    if way_out == "--resume":
        assert (has_saved_keys(plane), count_keys(plane)) == (True, KEYS)
    else:
        assert (read_files(plane.root), count_keys(plane)) == (new_files, 0)


def test_keys_that_the_same_cluster_has_rotated_stay_and_doctor_does_not_ask_for_the_old_ones(
    host: ProtectedHost,
) -> None:
    plane = host.plane
    host.json("recover", "--yes", "--pki", "restore")
    host.json("backup", "near", "--with-companions", "kubeadm")
    write_files(plane.root, ClusterKeys().files(plane.name, plane.ports.api_server))
    rotated = read_files(plane.root)
    status, screen = on_a_terminal("recover", "--at", "latest", environment=host.environment, typed="cp1\n")
    assert (status, "were changed since" in screen, read_files(plane.root)) == (0, True, rotated), screen
    host.run("doctor", *SKIPPED, "-o", "json")
    assert "pki-not-restored" not in host.out


@pytest.mark.parametrize("is_later", [False, True], ids=["with the data", "later"])
def test_all_hosts_get_the_saved_keys_from_the_backup_of_one(is_later: bool, newest_peer: Peer, tmp_path: Path) -> None:
    laptop = Laptop(tmp_path)
    with Hosts(tmp_path, newest_peer) as hosts:
        install(list(hosts), OLD)
        fill(hosts["cp1"], KEYS)
        safe = ProtectedHost(hosts["cp1"], tmp_path / "safe")
        safe.configure(archives=False)
        assert safe.run("backup", "near", "--with-companions", "kubeadm") == 0
        install(list(hosts), ClusterKeys())
        new_files = [read_files(plane.root) for plane in hosts]

        back = ("recover", "--yes", "--cluster-name", "cp1", "--from", safe.near, "--identity", safe.key)
        if is_later:
            laptop.json(*back, status=ExitStatus.WARNINGS)
            command = laptop.json("doctor", *SKIPPED, status=ExitStatus.WARNINGS)["next_command"]
            assert command == "backstay recover --hosts cp1,cp2,cp3 --pki restore"
            laptop.json("recover", "--pki", "restore", "--yes")
        else:
            laptop.json(*back, "--pki", "restore")
        assert [(has_saved_keys(plane), count_keys(plane)) for plane in hosts] == [(True, KEYS)] * 3

        laptop.json("recover", "--rollback", "--yes")
        hosts.wait_ready()
        assert [read_files(plane.root) for plane in hosts] == new_files


def test_a_second_recovery_does_not_take_the_keys_that_the_first_has_left_for_rotated_ones(host: ProtectedHost) -> None:
    (first,) = host.json("list")
    assert host.run("recover", "--yes") == ExitStatus.WARNINGS, host.err
    again = ("recover", "--yes", "--at", first["id"], "--cluster-name", "cp1")
    assert host.run(*again) == ExitStatus.WARNINGS, host.err
    assert "locks out" in host.err and "recover --pki restore" in host.out
    host.json("recover", "--pki", "restore", "--yes")
    assert has_saved_keys(host.plane)


def test_a_second_recovery_brings_the_awaited_keys_on_request_although_its_backup_has_the_new_ones(
    host: ProtectedHost,
) -> None:
    plane, new_files = host.plane, read_files(host.plane.root)
    assert host.run("recover", "--yes") == ExitStatus.WARNINGS, host.err
    host.json("backup", "near", "--with-companions", "kubeadm")
    host.json("recover", "--yes", "--at", "latest", "--cluster-name", "cp1", "--pki", "restore")
    assert (has_saved_keys(plane), count_keys(plane)) == (True, KEYS)
    host.json("recover", "--rollback", "--yes")
    assert read_files(plane.root) == new_files
