"""Which saved flags a reinstalled host gets, with their files and volumes."""

from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml

from backstay.backups.companions.collect import collect
from backstay.durable import LocalDisk
from backstay.host import LocalHost
from backstay.host.discovery import HostFiles
from backstay.host.discovery.pod_manifest import read_pod
from backstay.https.certificate_names import alternative_names
from backstay.recover.host import new_host
from backstay.recover.host.saved_pki import ControlPlaneChange, SavedControlPlane, SavedPki, change_on
from backstay.recover.sources.authority import certificates_in
from backstay.runtime.clock import SystemClock
from tests.support.hosts.cluster_keys import SERVER, ClusterKeys, write_files

NOW = datetime.now(UTC)
OLD = ClusterKeys()
NEW = ClusterKeys()
API_SERVER = "/etc/kubernetes/manifests/kube-apiserver.yaml"
ETCD = "/etc/kubernetes/manifests/etcd.yaml"
ENCRYPTION = "--encryption-provider-config=/enc/keys.yaml"
ISSUER = "--service-account-issuer=https://10.0.0.1:6443"


def manifest(program: str, version: str, *flags: str, mounts: Mapping[str, str] = {}) -> bytes:
    container = {
        "name": program,
        "image": f"registry.k8s.io/{program}:{version}",
        "command": [program, *flags],
        "volumeMounts": [{"name": f"v{number}", "mountPath": inside} for number, inside in enumerate(mounts)],
    }
    volumes = [
        {"name": f"v{number}", "hostPath": {"path": outside, "type": "Directory"}}
        for number, outside in enumerate(mounts.values())
    ]
    pod = {"kind": "Pod", "metadata": {"name": program}, "spec": {"containers": [container], "volumes": volumes}}
    return yaml.safe_dump(pod).encode()


def node(
    keys: ClusterKeys, *flags: str, number: int = 1, version: str = "v1.34.3", mounts: Mapping[str, str] = {}
) -> dict[str, bytes]:
    address = f"10.0.0.{number}"
    own = (f"--advertise-address={address}", "--etcd-servers=https://127.0.0.1:2379")
    member = (
        f"--name=cp{number}",
        "--data-dir=/var/lib/etcd",
        f"--initial-advertise-peer-urls=https://{address}:2380",
        f"--listen-client-urls=https://127.0.0.1:2379,https://{address}:2379",
        f"--listen-metrics-urls=http://{address}:2381",
        *(["--quota-backend-bytes=8000000000"] if keys is OLD else []),
    )
    server = keys.authority.issue_cert(address, common_name="kube-apiserver")
    return {
        **keys.files(f"cp{number}"),
        SERVER: server.cert_chain_pems[0].bytes(),
        SERVER.replace(".crt", ".key"): server.private_key_pem.bytes(),
        API_SERVER: manifest("kube-apiserver", version, *own, *flags, mounts={"/pki": "/etc/kubernetes/pki", **mounts}),
        ETCD: manifest("etcd", "3.6.4-0", *member),
    }


def change(root: Path, saved: dict[str, bytes], present: dict[str, bytes]) -> ControlPlaneChange:
    write_files(root, present)
    members = ("https://10.0.0.1:2379", "https://10.0.0.2:2379")
    return change_on(LocalHost(root), HostFiles(root), SavedControlPlane(saved, members), NOW)


def flags_in(result: ControlPlaneChange, path: str = API_SERVER) -> list[str]:
    return list(read_pod(result.files[path].decode()).containers[0].words[1:])


def test_the_saved_flags_replace_those_of_the_new_installation(tmp_path: Path) -> None:
    issuers = (ISSUER, "--service-account-issuer=https://second.example")
    present = node(
        NEW, "--service-account-issuer=https://kubernetes.default.svc", "--profiling=true", version="v1.34.9"
    )
    result = change(tmp_path, node(OLD, *issuers), present)
    assert flags_in(result)[2:] == list(issuers)
    assert b"kube-apiserver:v1.34.9" in result.files[API_SERVER]
    assert "--quota-backend-bytes=8000000000" in flags_in(result, ETCD)
    assert result.omitted == ()


def test_a_host_that_has_the_saved_keys_keeps_its_flags(tmp_path: Path) -> None:
    assert change(tmp_path, node(OLD, ISSUER), node(OLD, number=2)).files == {}


def test_another_host_keeps_its_name_and_addresses_but_gets_the_saved_issuer(tmp_path: Path) -> None:
    result = change(tmp_path, node(OLD, ISSUER, "--external-hostname=10.0.0.1"), node(NEW, number=2))
    assert set(flags_in(result)) == {
        "--advertise-address=10.0.0.2",
        "--etcd-servers=https://127.0.0.1:2379",
        "--external-hostname=10.0.0.2",
        ISSUER,
    }
    assert "--name=cp2" in flags_in(result, ETCD)
    assert b"10.0.0.1" not in result.files[ETCD]
    names = alternative_names(next(certificates_in(result.files[SERVER])))
    assert {str(name.value) for name in names} >= {"10.0.0.1", "10.0.0.2"}


def test_a_flag_is_restored_with_its_files_and_volumes(tmp_path: Path) -> None:
    mounts = {"/enc": "/etc/secret", "/audit": "/var/log/audit", "/unused": "/srv/unused"}
    saved = node(OLD, ENCRYPTION, "--audit-log-path=/audit/log", mounts=mounts) | {"/etc/secret/keys.yaml": b"saved"}
    result = change(tmp_path, saved, node(NEW))
    container = read_pod(result.files[API_SERVER].decode()).containers[0]
    assert result.files["/etc/secret/keys.yaml"] == b"saved"
    assert {mount.outside for mount in container.mounts} == {"/etc/kubernetes/pki", "/etc/secret", "/var/log/audit"}
    volumes = yaml.safe_load(result.files[API_SERVER])["spec"]["volumes"]
    assert {"path": "/var/log/audit", "type": "DirectoryOrCreate"} in [volume["hostPath"] for volume in volumes]
    assert len({volume["name"] for volume in volumes}) == 3


def test_a_flag_needs_its_file_on_the_host_or_in_the_backup(tmp_path: Path) -> None:
    saved = node(OLD, ENCRYPTION, ISSUER, mounts={"/enc": "/etc/secret"})
    result = change(tmp_path, saved, node(NEW))
    (omission,) = result.omitted
    assert "/etc/secret/keys.yaml" in omission and "--encryption-provider-config" in omission
    assert ENCRYPTION not in flags_in(result)
    assert ENCRYPTION in flags_in(change(tmp_path, saved, node(NEW) | {"/etc/secret/keys.yaml": b"of the host"}))


def test_authorization_stays_on_if_its_saved_configuration_is_missing(tmp_path: Path) -> None:
    saved = node(OLD, "--authorization-config=/pki/authorization.yaml", ISSUER)
    result = change(tmp_path, saved, node(NEW, "--authorization-mode=Node,RBAC"))
    assert flags_in(result)[2:] == ["--authorization-mode=Node,RBAC", ISSUER]


@pytest.mark.parametrize(("url", "is_restored"), [("https://10.0.0.2:2379", True), ("https://10.0.0.1:4002", False)])
@pytest.mark.parametrize("flag", ["--etcd-servers=https://127.0.0.1:2379,{}", "--etcd-servers-overrides=/events#{}"])
def test_a_flag_must_not_name_an_etcd_outside_the_cluster(
    tmp_path: Path, flag: str, url: str, is_restored: bool
) -> None:
    result = change(tmp_path, node(OLD, flag.format(url), ISSUER), node(NEW))
    assert (flag.format(url) in flags_in(result)) == is_restored
    assert any(url in omission for omission in result.omitted) != is_restored


def test_another_minor_release_gets_only_the_flags_that_the_data_depends_on(tmp_path: Path) -> None:
    needed = (ISSUER, ENCRYPTION, "--service-cluster-ip-range=10.200.0.0/16")
    saved = node(OLD, *needed, "--feature-gates=Old=true", version="v1.33.4", mounts={"/enc": "/etc/secret"})
    result = change(tmp_path, saved | {"/etc/secret/keys.yaml": b"saved"}, node(NEW, "--new-flag=1"))
    assert flags_in(result)[2:] == ["--new-flag=1", *needed]
    assert ETCD not in result.files
    assert [omission.rpartition(": ")[2] for omission in result.omitted] == ["--quota-backend-bytes", "--feature-gates"]


def test_a_rollback_removes_the_added_files_and_static_pods(tmp_path: Path) -> None:
    balancer = {
        "/etc/kubernetes/manifests/haproxy.yaml": manifest("haproxy", "3", mounts={"/conf": "/etc/haproxy"}),
        "/etc/haproxy/haproxy.cfg": b"global",
    }
    present = node(NEW)
    root = tmp_path / "host"
    write_files(root, present)
    pki = SavedPki(LocalHost(root), tmp_path / "journal", LocalDisk())
    pki.store(SavedControlPlane(node(OLD, ISSUER) | balancer))

    def files() -> dict[str, bytes]:
        return {f"/{path.relative_to(root)}": path.read_bytes() for path in root.rglob("*") if path.is_file()}

    pki.install(SystemClock())
    assert balancer.items() <= files().items()
    assert ISSUER.encode() in files()[API_SERVER]
    pki.uninstall(SystemClock())
    assert files() == present


def test_a_new_machine_gets_the_same_relocation_as_a_reinstalled_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    saved = node(OLD, ISSUER, "--external-hostname=10.0.0.1")
    reinstalled = change(tmp_path / "reinstalled", saved, node(NEW, number=2))

    write_files(tmp_path / "lost", saved)
    companions = collect(tmp_path / "lost", ["kubeadm"], ())[0].files
    write_files(tmp_path / "new", {"/etc/hostname": b"cp2"})
    monkeypatch.setattr(LocalHost, "addresses", lambda host: frozenset({"127.0.0.1", "10.0.0.2"}))
    staged = new_host.stage(companions, tmp_path, LocalHost(tmp_path / "new"), LocalDisk(), NOW)

    assert set(read_pod(staged.read(API_SERVER)).containers[0].words[1:]) == set(flags_in(reinstalled))
    assert "--name=cp2" in staged.read(ETCD)
    certificates = [
        next(certificates_in(content)) for content in (staged.read_bytes(SERVER), reinstalled.files[SERVER])
    ]
    assert alternative_names(certificates[0]) == alternative_names(certificates[1])
    assert OLD.has_signed(staged.read_bytes(SERVER))
