"""The host is lost. One command on a machine with only a kubelet brings back certificates, manifests and data."""

import json
import shlex
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
import trustme
import yaml
from cryptography import x509

from backstay import errors
from backstay.cluster.certificates.generate import is_issued_by
from backstay.host import LocalHost
from backstay.recover.journal import RecoveryJournal
from tests.support.backups.protected_host import ProtectedHost
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import MEMBER_NAME, PKI, ControlPlane
from tests.support.incidents.followed_advice import SKIPPED
from tests.support.incidents.recoveries import fill

KEYS = 30
CURRENT = "/var/lib/kubelet/pki/kubelet-client-current.pem"
SETTINGS = "/var/lib/kubelet/kubeadm-flags.env"


def files_of(plane: ControlPlane) -> dict[Path, tuple[bytes, int]]:
    found = (path for top in ("/etc/kubernetes", "/var/lib/kubelet") for path in plane.path(top).rglob("*"))
    return {
        path: (path.read_bytes(), path.stat().st_mode) for path in found if path.is_file() and not path.is_symlink()
    }


@pytest.mark.integration
def test_the_kit_and_the_address_bring_a_lost_host_back(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = trustme.CA()
    with ControlPlane(tmp_path / "host", newest_peer, authority=authority) as plane:
        authority.private_key_pem.write_to_path(str(plane.path(PKI) / "ca.key"))
        plane.path("/etc/kubernetes/kubelet.conf").write_text(f"users:\n- user:\n    client-certificate: {CURRENT}\n")
        plane.path(SETTINGS).parent.mkdir(parents=True)
        plane.path(SETTINGS).write_text('KUBELET_KUBEADM_ARGS="--node-ip=127.0.0.1"\n')
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure()
        plane.wait_ready()
        fill(plane, KEYS)
        assert host.run("backup", "near", "--with-companions", "kubeadm") == 0, host.err
        lost = files_of(plane)
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        for gone in (plane.path("/etc"), plane.path("/var/lib"), host.place / "state"):
            shutil.rmtree(gone)
        host.key.unlink()
        host.environment = {**host.environment, "BACKSTAY_CONFIG": "", "BACKSTAY_STATE_DIR": str(tmp_path / "new")}
        plane.path(SETTINGS).parent.mkdir(parents=True)
        plane.path(SETTINGS).write_text("# from the package\n")
        plane.kubelet.go_on()
        bare, command = files_of(plane), ("recover", "--from", host.near, "--identity", host.kit, "--yes")

        assert host.run(*command[:3], "--yes") == errors.KeyUnavailable.kind.exit_status
        forged = tmp_path / "forged.txt"
        forged.write_text(host.kit.read_text()[:-9] + "00000000\n")
        assert host.run(*command[:4], forged, "--yes") == errors.RepositoryRolledBack.kind.exit_status
        with monkeypatch.context() as elsewhere:
            elsewhere.setattr("backstay.recover.host.new_host._listen_addresses", lambda etcd: ["192.0.2.7"])
            elsewhere.setattr(LocalHost, "addresses", lambda host: frozenset({"127.0.0.1"}))
            assert host.run(*command) == errors.StartPrevented.kind.exit_status
            assert "etcd listens on 192.0.2.7, which is not an address of this host" in host.err
        assert host.run(*command, "--plan") == 0, host.err
        assert (
            f"backed-up versions, and the originals will be saved next to the recovery journal: {SETTINGS}" in host.out
        )
        assert files_of(plane) == bare
        assert sorted(path.name for path in plane.path("/var/lib").iterdir()) == ["backstay", "kubelet"]
        assert [path.name for path in plane.path("/var/lib/backstay").iterdir()] == ["log"]

        add = RecoveryJournal.add

        def interrupted(journal: RecoveryJournal, kind: str, **fields: object) -> None:
            if (kind, fields.get("step")) == ("done", "files"):
                raise KeyboardInterrupt
            add(journal, kind, **fields)

        with monkeypatch.context() as power_cut:
            power_cut.setattr(RecoveryJournal, "add", interrupted)
            assert host.run(*command) == errors.Interrupted.kind.exit_status, host.err
        host.near.rename(tmp_path / "unreachable")
        report = host.json("recover", "--resume")

        plane.wait_ready()
        assert (report["keys"], report["lost_nothing"]) == (KEYS, False)
        assert lost.items() <= files_of(plane).items()
        assert not list(plane.path("/var/lib").glob("etcd.*"))
        issued = x509.load_pem_x509_certificate(plane.path(str(plane.path(CURRENT).readlink())).read_bytes())
        assert issued.subject.rfc4514_string() == f"CN=system:node:{MEMBER_NAME},O=system:nodes"
        assert is_issued_by(issued, x509.load_pem_x509_certificate(authority.cert_pem.bytes()))
        assert issued.not_valid_after_utc > datetime.now(UTC)

        assert host.run("recover", "--rollback", "--yes") == errors.RollbackRefused.kind.exit_status
        assert host.run("recover", "--rollback", "--yes", "--cluster-name", MEMBER_NAME) == 0, host.err
        assert files_of(plane) == bare
        assert plane.kubelet.process("etcd") is None
        (tmp_path / "unreachable").rename(host.near)
        assert host.run(*command, "--plan") == 0, host.err


def test_a_new_machine_gets_every_key_as_it_was_at_the_last_run_of_the_timer(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure(archives=False)
        host.config.write_text(
            host.config.read_text() + 'keep_changes = "7d"\ncompanions = ["kubeadm"]\nwatch = false\n'
        )
        host.key.unlink()
        plane.wait_ready()
        compacted = fill(plane, KEYS)
        assert host.run("run", "--once") == 0, host.err
        with plane.client() as client:
            for run in range(4):
                client.kv.put(b"/registry/secrets/shop/token", b"version %d" % run)
                client.kv.put(b"/registry/events/shop/%d" % run, b"event", lease=client.lease.grant(3600).lease_id)
                newest = client.kv.delete_range(b"/registry/pods/default/%05d" % (4 * run + 1)).header.revision
                client.kv.compact(compacted, physical=True)
                compacted = newest
                assert host.run("run", "--once") == 0, host.err
            at_last_run = client.kv.range(b"/", range_end=b"0").items
            client.kv.put(b"/registry/secrets/shop/token", b"too late")
        assert len(host.json("list", "near")) == 1
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        for gone in (plane.path("/etc"), plane.path("/var/lib"), host.place / "state"):
            shutil.rmtree(gone)
        host.environment = {**host.environment, "BACKSTAY_CONFIG": "", "BACKSTAY_STATE_DIR": str(tmp_path / "new")}
        plane.kubelet.go_on()

        host.json("recover", "--from", host.near, "--identity", host.kit, "--yes")

        with plane.client() as client:
            assert client.kv.range(b"/", range_end=b"0").items == at_last_run


def write_admin_conf(plane: ControlPlane, port: int) -> None:
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": "pki/ca.crt"}
    context = {"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}]}
    text = yaml.safe_dump({"clusters": [{"name": "c", "cluster": cluster}], **context})
    plane.path("/etc/kubernetes/admin.conf").write_text(text)


def test_a_new_machine_is_not_ok_until_kubectl_works_and_backups_run(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.jobs.recovery.host.BALANCER_SECONDS", 0.0)
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        (dead_balancer,) = free_ports(1)
        write_admin_conf(plane, dead_balancer)
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure(archives=False)
        plane.wait_ready()
        fill(plane, KEYS)
        assert host.run("backup", "near", "--with-companions", "kubeadm") == 0, host.err
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        for gone in (plane.path("/etc"), plane.path("/var/lib"), host.place / "state"):
            shutil.rmtree(gone)
        plane.kubelet.go_on()

        status = host.run("recover", "--from", host.near, "--identity", host.kit, "--yes", "-o", "json")
        report = json.loads(host.out)
        assert (status, f":{dead_balancer}, the address in" in report["problem"]) == (4, True)
        assert (host.run("doctor", *SKIPPED), "kubectl cannot reach it" in host.out) == (4, True), host.out
        write_admin_conf(plane, plane.ports.api_server)
        assert host.run("doctor", *SKIPPED) in (0, 3), host.out

        assert (host.run("status", "-v") != 0, "has no signing key" in host.out) == (True, True), host.out
        admit, deploy = (shlex.split(line.split("`")[1])[2:] for line in report["reminders"][-2:])
        assert host.run(*admit) == 0, host.err
        assert (host.run("status", "-v") != 0, "has no timer" in host.out) == (True, True), host.out
        deploy.remove("--start")  # this host has no systemd
        assert host.run(*deploy, "--to", plane.path("/etc/systemd/system")) == 0, host.err
        host.run("status", "-v")
        assert "was rebuilt" not in host.out


def test_a_host_that_has_lost_only_its_manifests_is_described_as_such_and_needs_no_backup_setup(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure(archives=False)
        plane.wait_ready()
        fill(plane, KEYS)
        assert host.run("backup", "near", "--with-companions", "kubeadm") == 0, host.err
        units = plane.path("/etc/systemd/system")
        assert host.run("deploy", "systemd", "--to", units) == 0, host.err
        (units / "multi-user.target.wants").mkdir(exist_ok=True)
        (units / "multi-user.target.wants/kubelet.service").touch()
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        shutil.rmtree(plane.path("/etc/kubernetes"))
        plane.kubelet.go_on()

        assert f"but the etcd data is still in {plane.data}" in host.plan()["situation"]
        report = host.json("recover", "--yes")
        assert (report["lost_nothing"], bool(report["backups"]), report["reminders"]) == (True, True, [])
