"""A recovery to a time before the key for Secrets was rotated. `tests/kubernetes` does that under a real API server."""

import shutil
from datetime import UTC, datetime
from pathlib import Path

import pyrage
import pytest
import trustme

from backstay import errors
from backstay.backups.companions.collect import collect
from backstay.backups.plain.file_names import companions_name
from backstay.backups.plain.upload import pack_companions
from backstay.crypto.recipients import read_recipients
from backstay.kube.encryption import read_configuration
from backstay.kube.encryption.key_list import keys_of
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts, refused
from tests.support.hosts.writing_hosts import hosts, laptop, writing
from tests.support.incidents.recoveries import fill, save
from tests.support.kubernetes.encrypted_values import configuration, secrets

__all__ = ["hosts", "laptop"]

FILE = f"{PKI}/encryption.yaml"
OLD, NEW = "aescbc:one:a", "aescbc:two:b"


def use_key(key: str, *planes: ControlPlane) -> None:
    """Give the API servers only this key, and write all Secrets with it."""
    for plane in planes:
        plane.path(FILE).write_text(configuration(key, "identity"))
        plane.give_api_server(f"--encryption-provider-config={FILE}")
        plane.wait_ready()
    with planes[0].client() as client:
        for etcd_key, value in secrets(key):
            client.kv.put(etcd_key, value)


def has_old_key(plane: ControlPlane) -> bool:
    return "name: one" in plane.path(FILE).read_text()


def write_key(plane: ControlPlane) -> str:
    return keys_of(read_configuration(plane.path(FILE).read_text(), FILE), "secrets")[0].name


def back_up(host: ProtectedHost) -> None:
    host.configure()
    assert host.run("backup", "near", "--with-companions", "kubeadm") == 0


def test_one_host_gets_the_key_from_any_backup_or_stops_nothing(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        use_key(OLD, plane)
        fill(plane, 5)
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        back_up(host)
        save(plane, tmp_path / "old.db")
        use_key(NEW, plane)
        rotated, running = plane.path(FILE).read_text(), plane.kubelet.process("kube-apiserver")
        back = ("recover", "--from", tmp_path / "old.db", "--cluster-name", plane.name, "--yes")

        host.near.rename(tmp_path / "away")
        assert host.run(*back) == errors.StartPrevented.kind.exit_status
        assert "3 objects of type secrets" in host.err
        assert plane.kubelet.process("kube-apiserver") == running
        (tmp_path / "away").rename(host.near)

        assert host.run(*back) == 0, host.err
        assert has_old_key(plane)
        assert host.run("recover", "--rollback", "--yes") == 0, host.err
        assert plane.path(FILE).read_text() == rotated


def test_every_host_gets_the_key_and_a_rollback_takes_it_away(hosts: Hosts, laptop: Laptop, tmp_path: Path) -> None:
    use_key(OLD, *hosts)
    safe = ProtectedHost(hosts["cp1"], tmp_path / "safe")
    back_up(safe)
    save(hosts["cp1"], tmp_path / "old.db")
    with writing(hosts):
        use_key(NEW, *hosts)
        back = ("recover", "--yes", "--cluster-name", "cp1", "--from")
        assert laptop.error(*back, tmp_path / "old.db")["code"] == "start-prevented"
    assert laptop.run(*back, safe.near, "--at", "latest", "--identity", safe.key).returncode == 0
    assert all(map(has_old_key, hosts))
    laptop.json("recover", "--rollback", "--yes")
    assert not any(map(has_old_key, hosts))


def test_a_host_that_joins_by_hand_needs_the_keys_of_that_cluster(hosts: Hosts, tmp_path: Path) -> None:
    late = hosts["cp2"]
    use_key(OLD, late)
    safe = ProtectedHost(late, tmp_path / "safe")
    back_up(safe)
    late.path(FILE).write_text(configuration(NEW, "identity"))
    join = ("--join", hosts["cp1"].endpoint, "--cluster-name", "cp2")
    assert "the aescbc key `one`" in refused(late, *join)
    assert safe.run("recover", *join, "--yes") == 0
    assert write_key(late) == "one"


def test_the_plan_names_the_release_of_a_backup_from_before_an_upgrade(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, 5)
        host, manifest = ProtectedHost(plane, tmp_path / "keys", capsys), plane.manifests / "kube-apiserver.yaml"
        back_up(host)
        assert not any("from Kubernetes" in notice for notice in host.plan("--at", "latest")["notices"])
        saved = manifest.read_text()
        manifest.write_text(saved.replace(f":{newest_peer.version}-0", ":v1.34.3"))
        (notice,) = (notice for notice in host.plan("--at", "latest")["notices"] if "1.34.3 manifests" in notice)
        monkeypatch.chdir(tmp_path)
        command = notice.split("`")[1].split()
        assert host.run(*command[2:]) == 0, host.err
        assert [path.read_text() for path in tmp_path.glob(f"kubernetes-*/**/{manifest.name}")] == [saved]


def test_the_files_beside_a_plain_backup_give_their_key_but_are_not_installed(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    identity, folder = pyrage.x25519.Identity.generate(), tmp_path / "plain"
    folder.mkdir()
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text(str(identity))
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        use_key(OLD, plane)
        backup = save(plane, folder / "etcd-backup-20200101-020000.db")
        files, recipients = collect(plane.root, ["kubeadm"], ())[0], read_recipients([str(identity.to_public())], {})
        suffix, content = pack_companions(files, recipients, datetime.now(UTC))
        archive = folder / companions_name(backup.name, suffix)
        archive.write_bytes(content)
        use_key(NEW, plane)
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        assert host.plan("--from", backup)["unreadable"]
        plan = host.plan("--from", backup, "--identity", tmp_path / "key")
        assert (plan["unreadable"], [file["path"] for file in plan["files"]]) == ([], [FILE])
    for gone in ("/etc", "/var/lib/etcd"):
        shutil.rmtree(plane.path(gone))
    assert host.run("recover", "--from", backup, "--yes") == errors.CompanionsMissing.kind.exit_status
    assert archive.name in host.err


def test_whoever_accepts_unreadable_objects_is_not_told_that_all_is_well(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        use_key(OLD, plane)
        old = save(plane, tmp_path / "old.db")
        use_key(NEW, plane)
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        status = host.run("recover", "--from", old, "--cluster-name", plane.name, "--yes", "--skip-preflight")
        assert (status, "Not healthy yet: the API server cannot read 3 objects" in host.out) == (4, True), host.err


@pytest.mark.parametrize("restores", [False, True])
def test_one_command_for_all_hosts_lets_a_late_host_write_with_the_key_of_the_others(
    hosts: Hosts, laptop: Laptop, tmp_path: Path, restores: bool
) -> None:
    use_key(NEW, *hosts)
    late = hosts["cp1"]
    late.path(FILE).write_text(configuration(OLD, "identity"))
    if restores:
        laptop.json("recover", "--yes", "--cluster-name", "cp1", "--from", save(late, tmp_path / "old.db"))
    else:
        late.kubelet.pause()
        late.kubelet.kill_all()
        for file in (late.data / "member/snap/db", *late.data.glob("member/wal/*.wal")):
            file.write_bytes(b"damaged" * 1000)
        hosts.power_on("cp1")
        laptop.json("recover", "--yes")
    assert [write_key(plane) for plane in hosts] == ["two"] * 3


def test_a_rollback_after_a_rotation_gets_the_old_key_or_stops_nothing(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        use_key(OLD, plane)
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        back_up(host)
        assert host.run("recover", "--at", "latest", "--cluster-name", plane.name, "--yes") == 0, host.err
        use_key(NEW, plane)
        running = plane.kubelet.process("etcd")

        away = host.near.rename(tmp_path / "away")
        assert host.run("recover", "--rollback", "--yes") == errors.StartPrevented.kind.exit_status
        away.rename(host.near)
        assert "the aescbc key `one`" in host.plan("--rollback")["notices"][0]
        assert (plane.kubelet.process("etcd"), has_old_key(plane)) == (running, False)

        assert host.json("recover", "--rollback", "--yes")["answers"]
        assert (has_old_key(plane), write_key(plane)) == (True, "two")


def test_a_rollback_of_all_hosts_after_a_rotation_gives_each_the_old_key(
    hosts: Hosts, laptop: Laptop, tmp_path: Path
) -> None:
    use_key(OLD, *hosts)
    safe = ProtectedHost(hosts["cp2"], tmp_path / "safe")
    back_up(safe)
    laptop.json("recover", "--yes", "--cluster-name", "cp1", "--from", save(hosts["cp1"], tmp_path / "old.db"))
    use_key(NEW, *hosts)
    assert laptop.error("recover", "--rollback", "--yes")["code"] == "start-prevented"
    hosts["cp2"].path("/etc/backstay").mkdir(exist_ok=True)
    shutil.copy(safe.config, hosts["cp2"].path("/etc/backstay"))
    laptop.json("recover", "--rollback", "--yes", "--identity", safe.key.rename(tmp_path / "moved.key"))
    assert all(map(has_old_key, hosts))


def test_the_plan_says_who_stays_locked_out_if_the_backup_lacks_the_key_of_the_ca(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def notices() -> str:
        return "\n".join(host.plan("--at", "latest", "--pki", "restore")["reminders"])

    old, new = trustme.CA(), trustme.CA()
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, 5)
        old.private_key_pem.write_to_path(plane.path(f"{PKI}/sa.key"))
        trustme.CA().cert_pem.write_to_path(authority := plane.path(f"{PKI}/ca.crt"))
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        back_up(host)
        new.private_key_pem.write_to_path(plane.path(f"{PKI}/ca.key"))
        authority.write_bytes(new.cert_pem.bytes() + authority.read_bytes())
        assert notices() == ""

        new.cert_pem.write_to_path(authority)
        assert "kubelets" in notices()
        monkeypatch.chdir(tmp_path)
        assert host.run(*notices().split("`")[1].split()[2:]) == 0, host.err
        assert [path.read_bytes() for path in tmp_path.glob("saved-keys/**/sa.key")] == [old.private_key_pem.bytes()]
