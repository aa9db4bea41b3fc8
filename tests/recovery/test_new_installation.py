"""After `kubeadm reset` and `kubeadm init`, `recover` restores the saved control plane together with its data."""

import copy
import json
import os
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
import trustme
import yaml

from backstay.errors import ExitStatus
from backstay.recover.host.client_access import ClientAccess
from tests.support.backups.protected_host import ProtectedHost
from tests.support.commands.terminal import COLUMNS, ROWS, on_a_terminal
from tests.support.harness.peers import Peer
from tests.support.hosts.cluster_keys import ADMIN_CONF, CA, SERVER, ClusterKeys, read_files, write_files
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts, killed
from tests.support.incidents.followed_advice import SKIPPED
from tests.support.incidents.recoveries import fill
from tests.support.kubernetes.encrypted_values import configuration, secrets

KEYS = 20
OLD = ClusterKeys()
ISSUER = "--service-account-issuer=https://tokens.example"
QUOTA = "--quota-backend-bytes=4000000000"
OF_KUBEADM = (
    "/registry/configmaps/kube-system/kubeadm-config",
    "/registry/deployments/kube-system/coredns",
    "/registry/clusterrolebindings/kubeadm:cluster-admins",
    "/registry/roles/kube-system/kube-proxy",
    "/registry/pods/kube-system/kube-vip-cp1",
    "/registry/secrets/kube-system/bootstrap-token-abc123",
)


def install(planes: Iterable[ControlPlane], keys: ClusterKeys, etcd_authority: trustme.CA | None = None) -> None:
    """Start a new, empty cluster with these keys. The installation with the `OLD` keys has two additional flags."""
    for plane in planes:
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        shutil.rmtree(plane.data / "member", ignore_errors=True)
        if etcd_authority is not None:
            plane.replace_authority(etcd_authority)
        write_files(plane.root, keys.files(plane.name, plane.ports.api_server))
        for program, flag in (("kube-apiserver", ISSUER), ("etcd", QUOTA)):
            manifest = plane.manifests / f"{program}.yaml"
            pod = yaml.safe_load(manifest.read_text())
            (container,) = pod["spec"]["containers"]
            container["command"] = [word for word in container["command"] if word != flag] + [flag] * (keys is OLD)
            manifest.write_text(yaml.safe_dump(pod))
    for plane in planes:
        plane.kubelet.go_on()
    for plane in planes:
        plane.wait_ready()


def put(plane: ControlPlane, *keys: str) -> None:
    with plane.client() as client:
        for key in keys:
            client.kv.put(key.encode(), os.urandom(8))


def manifests(plane: ControlPlane) -> dict[str, str]:
    return {path.name: path.read_text() for path in plane.manifests.iterdir()}


def has_saved_flags(plane: ControlPlane) -> bool:
    found = manifests(plane)
    return ISSUER in found["kube-apiserver.yaml"] and QUOTA in found["etcd.yaml"]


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


def after_kubeadm_and_timer(host: ProtectedHost) -> None:
    """Create the objects of `kubeadm init`, and back the new cluster up as the timer does."""
    put(host.plane, *OF_KUBEADM)
    host.run("backup", "near", "--with-companions", "kubeadm")
    assert len(host.json("list")) == 2


@pytest.mark.integration
def test_yes_alone_restores_the_saved_control_plane_and_a_rollback_returns_to_the_new_one(host: ProtectedHost) -> None:
    plane = host.plane
    after_kubeadm_and_timer(host)
    new = (read_files(plane.root), manifests(plane), len(OF_KUBEADM))

    assert host.json("recover", "--yes")["pki"] == "restore"
    assert (has_saved_keys(plane), has_saved_flags(plane), count_keys(plane)) == (True, True, KEYS)

    assert host.json("recover", "--rollback", "--yes")["answers"]
    assert (read_files(plane.root), manifests(plane), count_keys(plane)) == new


def test_an_operator_is_asked_only_once(host: ProtectedHost) -> None:
    after_kubeadm_and_timer(host)
    status, screen = on_a_terminal("recover", environment=host.environment, typed="y\n")

    assert (status, has_saved_keys(host.plane), count_keys(host.plane)) == (0, True, KEYS), screen
    assert "was reinstalled" in screen and "healthy" not in screen and "No single source" not in screen
    plan, result = screen.split("[y/N]")
    for part in (plan, result):
        assert len(part.splitlines()) <= ROWS, part
    assert not re.search("[0-9a-f]{16}|revision|different data|missing from", screen), screen
    assert all(len(line) <= COLUMNS for line in plan.splitlines()[1:] if str(host.place.parent) not in line), plan


@pytest.mark.parametrize(
    "key",
    [
        "/registry/deployments/shop/web",
        "/registry/secrets/kube-system/own",
        "/registry/minions/worker",
        "/registry/clusterrolebindings/developers",
    ],
)
def test_yes_alone_does_not_install_the_saved_ca_on_a_new_cluster_that_is_in_use(key: str, host: ProtectedHost) -> None:
    plane = host.plane
    (first,) = host.json("list")
    put(plane, *OF_KUBEADM, key)
    new_files = read_files(plane.root)
    back = ("recover", "--at", first["id"])
    assert host.run("recover", "--yes") == ExitStatus.USAGE
    assert host.run(*back, "--yes", "--pki", "restore") == ExitStatus.REFUSED
    assert host.run(*back, "--yes", "--cluster-name", "cp1") == ExitStatus.USAGE
    assert "--pki restore" in host.err and "is not a new, unused cluster" in host.err
    assert (read_files(plane.root), count_keys(plane)) == (new_files, len(OF_KUBEADM) + 1)

    status, screen = on_a_terminal(*back, environment=host.environment, typed="restore\ncp1\n")
    assert (status, has_saved_keys(plane), count_keys(plane)) == (0, True, KEYS), screen


def test_yes_alone_does_not_install_the_saved_ca_on_a_host_with_another_name(host: ProtectedHost) -> None:
    plane = host.plane
    plane.name = "other"
    plane.kubelet.pause()
    plane.write_manifests()
    install([plane], ClusterKeys())
    new_files = read_files(plane.root)
    assert host.run("recover", "--yes") == ExitStatus.USAGE, host.err
    assert "other is not a control-plane node of the backed-up cluster" in host.err
    assert (read_files(plane.root), count_keys(plane)) == (new_files, 0)


def test_an_omitted_flag_is_listed_and_gives_exit_status_3(host: ProtectedHost) -> None:
    manifest = host.plane.manifests / "etcd.yaml"
    manifest.write_text(manifest.read_text().replace(host.plane.peer.version, "3.4.0"))
    host.plane.wait_ready()
    assert "--quota-backend-bytes" in host.plan()["omissions"][0]
    assert host.run("recover", "--yes") == ExitStatus.WARNINGS, host.err
    assert "--quota-backend-bytes" in host.out
    assert has_saved_keys(host.plane)


def test_lost_flags_are_reported_if_the_keys_were_copied_before_the_installation(host: ProtectedHost) -> None:
    install([host.plane], copy.copy(OLD))
    put(host.plane, *OF_KUBEADM)
    assert host.run("recover", "--yes") == ExitStatus.WARNINGS, host.err
    assert "--service-account-issuer" in host.out


def test_an_endpoint_that_leads_elsewhere_gives_exit_status_3(
    host: ProtectedHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    access = ClientAccess(unrouted="https://api.example:6443", redirects=("redirect api.example:6443",))
    monkeypatch.setattr("backstay.jobs.recovery.host.check_client_access", lambda *_: access)
    assert host.run("recover", "--yes") == ExitStatus.WARNINGS, host.err
    assert "redirect api.example:6443" in host.out


@pytest.mark.parametrize("new_key", ["", "aescbc:new:b"], ids=["without encryption", "with another key"])
def test_encrypted_secrets_get_their_flag_and_key_back(new_key: str, host: ProtectedHost) -> None:
    plane = host.plane
    file = "/etc/kubernetes/pki/encryption.yaml"

    def encrypt(key: str) -> None:
        plane.path(file).write_text(configuration(key, "identity"))
        plane.give_api_server(f"--encryption-provider-config={file}")
        plane.wait_ready()

    host.json("recover", "--yes")
    encrypt("aescbc:old:a")
    with plane.client() as client:
        for etcd_key, value in secrets("aescbc:old:a"):
            client.kv.put(etcd_key, value)
    host.json("backup", "near", "--with-companions", "kubeadm")
    saved = read_files(plane.root)[file][0]
    plane.give_api_server()
    plane.path(file).unlink()
    install([plane], ClusterKeys())
    if new_key:
        encrypt(new_key)
        with plane.client() as client:
            client.kv.put(OF_KUBEADM[0].encode(), b"")
            client.kv.put(OF_KUBEADM[-1].encode(), dict(secrets(new_key)).popitem()[1])
    new_files = read_files(plane.root)

    host.json("recover", "--yes")
    assert read_files(plane.root)[file][0] == saved
    assert file in manifests(plane)["kube-apiserver.yaml"]
    host.json("recover", "--rollback", "--yes")
    assert read_files(plane.root) == new_files


def test_a_host_that_is_reset_again_gets_the_keys_that_belong_to_the_data(host: ProtectedHost) -> None:
    after_kubeadm_and_timer(host)
    plane = host.plane
    plane.kubelet.pause()
    plane.kubelet.kill_all()
    shutil.rmtree(plane.data / "member")
    shutil.rmtree(plane.path("/etc/kubernetes"))
    plane.kubelet.go_on()
    host.json("recover", "--yes")
    assert (read_files(plane.root)[CA][0], count_keys(plane)) == (OLD.authority.cert_pem.bytes(), KEYS)


def test_pki_keep_leaves_the_keys_and_the_command_of_doctor_restores_them_without_an_identity(
    host: ProtectedHost,
) -> None:
    plane, new_files = host.plane, read_files(host.plane.root)
    assert host.run("recover", "--yes", "--pki", "keep") == ExitStatus.WARNINGS, host.err
    assert "recover --pki restore" in host.out
    assert (read_files(plane.root), has_saved_flags(plane), count_keys(plane)) == (new_files, False, KEYS)

    assert host.run("doctor", *SKIPPED, "-o", "json") == ExitStatus.WARNINGS, host.out
    words = shlex.split(json.loads(host.out)["next_command"])
    host.key.unlink()
    assert host.run(*words[words.index("recover") :], "--plan") == 0, host.err
    assert read_files(plane.root) == new_files
    assert host.json(*words[words.index("recover") :], "--yes")["backups"]
    assert (has_saved_keys(plane), has_saved_flags(plane), count_keys(plane)) == (True, True, KEYS)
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


@pytest.mark.parametrize("is_emptied", [False, True], ids=["serving", "emptied"])
def test_yes_alone_keeps_a_rotated_ca_that_a_backup_contains(is_emptied: bool, host: ProtectedHost) -> None:
    plane = host.plane
    host.json("recover", "--yes")
    before_rotation = host.json("backup", "near", "--with-companions", "kubeadm")["id"]
    keys = ClusterKeys()
    write_files(plane.root, keys.files(plane.name, plane.ports.api_server))
    plane.give_api_server()
    plane.wait_ready()
    put(plane, "/registry/secrets/shop/later")
    host.json("backup", "near", "--with-companions", "kubeadm")
    if is_emptied:
        install([plane], keys)
    rotated = read_files(plane.root)
    report = host.json("recover", "--yes", "--at", before_rotation, "--cluster-name", "cp1")
    assert (report["pki"], read_files(plane.root)) == ("keep-rotated", rotated)
    host.run("doctor", *SKIPPED, "-o", "json")
    assert "pki-not-restored" not in host.out


@pytest.mark.parametrize("is_emptied", [False, True], ids=["serving", "emptied"])
def test_yes_alone_stops_after_a_rotation_that_no_backup_contains(is_emptied: bool, host: ProtectedHost) -> None:
    plane = host.plane
    host.json("recover", "--yes")
    latest = host.json("backup", "near", "--with-companions", "kubeadm")["id"]
    keys = copy.copy(OLD)
    keys.authority = trustme.CA()
    if is_emptied:
        install([plane], keys)
    else:
        write_files(plane.root, keys.files(plane.name, plane.ports.api_server))
    rotated = read_files(plane.root)
    assert host.run("recover", "--yes", "--at", latest, "--cluster-name", "cp1") == ExitStatus.USAGE, host.err
    assert "--pki keep" in host.err
    assert read_files(plane.root) == rotated


def test_yes_alone_does_not_install_a_ca_that_was_rotated_before_the_reinstallation(host: ProtectedHost) -> None:
    plane = host.plane
    host.json("recover", "--yes")
    before_rotation = host.json("backup", "near", "--with-companions", "kubeadm")["id"]
    write_files(plane.root, ClusterKeys().files(plane.name, plane.ports.api_server))
    put(plane, "/registry/secrets/shop/later")
    host.json("backup", "near", "--with-companions", "kubeadm")
    install([plane], ClusterKeys())
    new_files = read_files(plane.root)
    assert host.run("recover", "--yes", "--at", before_rotation) == ExitStatus.USAGE, host.err
    assert "has been replaced" in host.err and "--pki keep" in host.err
    assert read_files(plane.root) == new_files


def test_yes_alone_does_not_replace_the_ca_of_a_later_cluster_that_has_lost_its_data(host: ProtectedHost) -> None:
    plane = host.plane
    (first,) = host.json("list")
    put(plane, *OF_KUBEADM, "/registry/deployments/shop/web")
    host.run("backup", "near", "--with-companions", "kubeadm")
    plane.kubelet.pause()
    plane.kubelet.kill_all()
    shutil.rmtree(plane.data / "member")
    plane.kubelet.go_on()
    plane.wait_ready()
    files = read_files(plane.root)
    assert host.run("recover", "--yes", "--at", first["id"]) == ExitStatus.USAGE, host.err
    assert "--pki keep" in host.err
    assert read_files(plane.root) == files


def back_up_three(hosts: Hosts, place: Path) -> tuple[str | Path, ...]:
    """Install the `OLD` cluster and back it up. Returns the command that recovers it."""
    install(list(hosts), OLD, trustme.CA())
    fill(hosts["cp1"], KEYS)
    safe = ProtectedHost(hosts["cp1"], place)
    safe.configure(archives=False)
    assert safe.run("backup", "near", "--with-companions", "kubeadm") == 0
    return ("recover", "--yes", "--from", safe.near, "--identity", safe.key)


def etcd_authorities(hosts: Hosts) -> set[bytes]:
    return {plane.path("/etc/kubernetes/pki/etcd/ca.crt").read_bytes() for plane in hosts}


@pytest.mark.parametrize("is_later", [False, True], ids=["with the data", "later"])
def test_all_hosts_get_the_saved_control_plane_from_the_backup_of_one(
    is_later: bool, newest_peer: Peer, tmp_path: Path
) -> None:
    laptop = Laptop(tmp_path)
    with Hosts(tmp_path, newest_peer) as hosts:
        back = back_up_three(hosts, tmp_path / "safe")
        saved_authorities = etcd_authorities(hosts)
        install(list(hosts), ClusterKeys(), trustme.CA())
        put(hosts["cp1"], *OF_KUBEADM)
        new = [(read_files(plane.root), manifests(plane)) for plane in hosts]

        if is_later:
            laptop.json(*back, "--pki", "keep", status=ExitStatus.WARNINGS)
            command = laptop.json("doctor", *SKIPPED, status=ExitStatus.WARNINGS)["next_command"]
            assert command == "backstay recover --hosts cp1,cp2,cp3 --pki restore"
            laptop.json("recover", "--pki", "restore", "--yes")
        else:
            laptop.json(*back)
        for plane in hosts:
            assert (has_saved_keys(plane), has_saved_flags(plane), count_keys(plane)) == (True, True, KEYS)
            assert f"--name={plane.name}" in manifests(plane)["etcd.yaml"]
        assert etcd_authorities(hosts) == saved_authorities

        laptop.json("recover", "--rollback", "--yes")
        hosts.wait_ready()
        assert [(read_files(plane.root), manifests(plane)) for plane in hosts] == new


def test_a_single_reinstalled_host_ends_up_with_the_cas_of_the_others(newest_peer: Peer, tmp_path: Path) -> None:
    laptop = Laptop(tmp_path)
    with Hosts(tmp_path, newest_peer) as hosts:
        back = (*back_up_three(hosts, tmp_path / "safe"), "--cluster-name", "cp1")
        saved_authorities = etcd_authorities(hosts)
        reinstalled = hosts["cp3"]
        reinstalled.kubelet.pause()
        reinstalled.write_manifests()
        install([reinstalled], ClusterKeys(), trustme.CA())
        assert "would differ from those on" in laptop.error(*back, "--pki", "keep")["what"]
        laptop.json(*back)
        assert [(has_saved_keys(plane), count_keys(plane)) for plane in hosts] == [(True, KEYS)] * 3
        assert etcd_authorities(hosts) == saved_authorities


def test_with_hosts_yes_alone_stops_on_a_new_cluster_that_is_in_use(newest_peer: Peer, tmp_path: Path) -> None:
    laptop = Laptop(tmp_path)
    with Hosts(tmp_path, newest_peer) as hosts:
        back = back_up_three(hosts, tmp_path / "safe")
        install(list(hosts), ClusterKeys())
        put(hosts["cp1"], *OF_KUBEADM, "/registry/deployments/shop/web")
        new_files = [read_files(plane.root) for plane in hosts]
        error = laptop.error(*back, "--cluster-name", "cp1")
        assert "is not a new, unused cluster" in error["why"]
        assert [read_files(plane.root) for plane in hosts] == new_files


def test_a_second_recovery_and_status_report_that_the_nodes_are_still_locked_out(host: ProtectedHost) -> None:
    (first,) = host.json("list")
    assert host.run("recover", "--yes", "--pki", "keep") == ExitStatus.WARNINGS, host.err
    host.json("backup", "near", "--with-companions", "kubeadm")
    again = ("recover", "--yes", "--cluster-name", "cp1", "--at")
    assert host.run(*again, "latest") == ExitStatus.WARNINGS, host.err
    assert "the original nodes and users cannot connect" in host.err
    assert "recover --pki restore" in host.out
    assert host.run("status", "-o", "json") != 0
    assert "pki-not-restored" in host.out
    # The later backups contain the new CA beside the saved data, which must not be mistaken for a rotation.
    assert host.run(*again, first["id"]) == ExitStatus.USAGE, host.err

    host.json("recover", "--pki", "restore", "--yes")
    assert has_saved_keys(host.plane)
    host.run("status", "-o", "json")
    assert "pki-not-restored" not in host.out


def test_a_second_recovery_brings_the_awaited_keys_on_request_although_its_backup_has_the_new_ones(
    host: ProtectedHost,
) -> None:
    plane, new_files = host.plane, read_files(host.plane.root)
    assert host.run("recover", "--yes", "--pki", "keep") == ExitStatus.WARNINGS, host.err
    host.json("backup", "near", "--with-companions", "kubeadm")
    host.json("recover", "--yes", "--at", "latest", "--cluster-name", "cp1", "--pki", "restore")
    assert (has_saved_keys(plane), count_keys(plane)) == (True, KEYS)
    host.json("recover", "--rollback", "--yes")
    assert read_files(plane.root) == new_files
