"""`backup --with-companions`, `show`, `restore --companions`: what is stored beside etcd, who reads it, and how it comes back."""

import json
import os
from pathlib import Path

import pytest

from backstay.crypto.key_slots import identity_of
from tests.support.backups.sample_repository import Cluster, small_history
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys
from tests.support.kubernetes.encrypted_values import configuration, encrypt

KEEPER = identity_of(b"\7" * 32)
SECRET = b"-----BEGIN EC PRIVATE KEY----- canary-companion-41c7 -----END EC PRIVATE KEY-----"
API_SERVER = """apiVersion: v1
kind: Pod
spec:
  containers:
  - command:
    - kube-apiserver
    - --encryption-provider-config=/etc/kubernetes/enc/config.yaml
    - --audit-policy-file=/etc/kubernetes/audit.yaml
    - --etcd-servers=https://127.0.0.1:2379
"""
KUBEADM = {
    "etc/kubernetes/pki/ca.crt": (b"certificate", 0o644),
    "etc/kubernetes/pki/ca.key": (SECRET, 0o600),
    "etc/kubernetes/pki/etcd/ca.key": (SECRET, 0o600),
    "etc/kubernetes/manifests/kube-apiserver.yaml": (API_SERVER.encode(), 0o600),
    "etc/kubernetes/enc/config.yaml": (b"kind: EncryptionConfiguration # " + SECRET, 0o600),
    "etc/kubernetes/audit.yaml": (b"kind: Policy", 0o640),
    "etc/kubernetes/admin.conf": (b"kind: Config", 0o600),
    "var/lib/kubelet/config.yaml": (b"kind: KubeletConfiguration", 0o644),
}
ROOT = "BACKSTAY_HOST_ROOT"


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    (tmp_path / "keeper.key").write_text(KEEPER.secret)
    return cli


@pytest.fixture
def host(tmp_path: Path) -> Path:
    root = tmp_path / "host"
    for path, (content, mode) in KUBEADM.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(content)
        (root / path).chmod(mode)
    (root / "etc/kubernetes/pki/current.crt").symlink_to("ca.crt")
    os.mkfifo(root / "etc/kubernetes/pki/socket")
    return root


def backed_up(cli: RepositoryCli, host: Path, cluster: Cluster, *options: object) -> int:
    path = cluster.file(cli.directory / f"{cluster.revision}.db")
    return cli.run("backup", cli.place, "--from", path, *options, BACKSTAY_HOST_ROOT=str(host))


def companion_runs(cli: RepositoryCli) -> list[Path]:
    return sorted(path for path in cli.place.rglob("runs/*/companions/**/*") if path.is_file())


def test_companions_come_back_with_modes_and_links(cli: RepositoryCli, host: Path) -> None:
    assert backed_up(cli, host, small_history(), "--with-companions", "kubeadm") == 0, cli.err
    shown = cli.json("show", cli.place, "-i", cli.key)["companions"]
    kinds = {each["path"]: each["kind"] for each in shown["files"]}
    assert kinds["/etc/kubernetes/enc/config.yaml"] == "encryption-configuration"
    assert kinds["/etc/kubernetes/audit.yaml"] == "configuration"
    assert kinds["/etc/kubernetes/pki/etcd/ca.key"] == "pki"
    assert "/etc/kubernetes/pki/socket" not in kinds
    target = cli.directory / "back"
    planned = cli.json("restore", cli.place, "--companions", target, "-i", cli.key, "--dry-run")["companions"]
    assert (planned["changed"], target.exists()) == (False, False)
    brought = cli.json("restore", cli.place, "--companions", target, "-i", cli.key)["companions"]
    assert brought["changed"]
    for path, (content, mode) in KUBEADM.items():
        assert (target / path).read_bytes() == content
        assert (target / path).stat().st_mode & 0o7777 == mode
    assert os.readlink(target / "etc/kubernetes/pki/current.crt") == "ca.crt"
    assert target.stat().st_mode & 0o777 == 0o700
    # Never over what is there, neither alone nor beside a restore; and then the file does not appear either.
    file = cli.directory / "out.db"
    assert cli.run("restore", cli.place, "--companions", target, "--to", file, "-i", cli.key) == 9
    assert not file.exists()
    both = cli.json("restore", cli.place, "--companions", cli.directory / "more", "--to", file, "-i", cli.key)
    assert both["companions"]["changed"]
    assert file.exists()
    # They are an ordinary run: everything that looks at points looks at them, and nothing of them stands in clear.
    assert cli.run("verify", cli.place, "--level", "rebuilt", "-i", cli.key) == 0
    assert cli.run("check", cli.place, "--read-data") == 0
    for path in cli.place.rglob("*"):
        assert not path.is_file() or b"canary-companion" not in path.read_bytes()
    (run,) = companion_runs(cli)
    run.write_bytes(run.read_bytes()[:-40] + bytes(40))
    assert cli.run("verify", cli.place, "--level", "authentic", "-i", cli.key) == 4


def test_companions_of_their_own_recipients_are_listed_for_all_and_read_by_them_alone(
    cli: RepositoryCli, host: Path
) -> None:
    only = ("--with-companions", "kubeadm", "--companion-recipient", KEEPER.public)
    assert backed_up(cli, host, small_history(), *only) == 0, cli.err
    shown = cli.json("show", cli.place, "-i", cli.key)["companions"]
    assert shown["recipients"] == [KEEPER.public]
    assert len(shown["files"]) == len(KUBEADM) + 1
    target = cli.directory / "back"
    assert cli.run("restore", cli.place, "--companions", target, "-i", cli.key) == 7
    assert "companions-sealed" in cli.err
    assert not list(cli.directory.glob("back*"))
    # The keeper alone opens no point, and both together everything.
    assert cli.run("restore", cli.place, "--companions", target, "-i", cli.directory / "keeper.key") == 7
    assert cli.run("restore", cli.place, "--companions", target, "-i", cli.key, "-i", cli.directory / "keeper.key") == 0
    assert (target / "etc/kubernetes/pki/ca.key").read_bytes() == SECRET
    assert cli.run("verify", cli.place, "--level", "rebuilt", "-i", cli.key) == 0


def test_an_unchanged_set_is_stored_once_until_the_next_base(cli: RepositoryCli, host: Path) -> None:
    cluster = small_history()
    options = ("--with-companions", "kubeadm")
    for _ in range(3):
        assert backed_up(cli, host, cluster, *options) == 0
        cluster.put(b"more", b"%d" % cluster.revision)
    assert len(companion_runs(cli)) == 1
    (host / "etc/kubernetes/pki/ca.crt").write_bytes(b"renewed")
    assert backed_up(cli, host, cluster, *options) == 0
    assert len(companion_runs(cli)) == 2
    companion_runs(cli)[0].unlink()
    companion_runs(cli)[0].unlink()
    cluster.put(b"more", b"again")
    assert backed_up(cli, host, cluster, *options) == 0
    assert len(companion_runs(cli)) == 1
    cluster.put(b"more", b"without")
    assert backed_up(cli, host, cluster) == 0
    assert "companions" not in cli.json("show", cli.place, "-i", cli.key)
    assert cli.run("restore", cli.place, "--companions", cli.directory / "none", "-i", cli.key) == 5


@pytest.mark.parametrize(
    ("options", "status", "why"),
    [
        (("--with-companions", "nomad"), 2, "kubeadm, k3s, rke2"),
        (("--with-companions", "k3s"), 2, "no k3s control-plane files"),
        (("--with-companions", "/etc/absent"), 2, "does not exist"),
        (("--companion-recipient", KEEPER.public), 2, "--with-companions"),
        (("--with-companions", "kubeadm", "--companion-recipient", "ssh-ed25519 AAAA"), 2, "age keys"),
    ],
)
def test_an_invalid_companion_is_refused_before_anything_is_read(
    cli: RepositoryCli, host: Path, options: tuple[str, ...], status: int, why: str
) -> None:
    assert backed_up(cli, host, small_history(), *options) == status
    assert why in cli.err
    assert cli.json("list", cli.place) == []


def test_missing_files_of_a_layout_are_reported_and_the_backup_is_made(cli: RepositoryCli, host: Path) -> None:
    server = host / "var/lib/rancher/k3s/server"
    (server / "tls").mkdir(parents=True)
    (server / "tls/server-ca.key").write_bytes(SECRET)
    (host / "etc/kubernetes/enc/config.yaml").unlink()
    options = ("--with-companions", "k3s", "--with-companions", "kubeadm", "--with-companions", "/etc/kubernetes")
    assert backed_up(cli, host, small_history(), *options) == 3
    assert "warning: k3s: no token" in cli.err
    assert "/etc/kubernetes/enc/config.yaml" in cli.err
    assert len(cli.json("list", cli.place)) == 1
    (server / "token").write_bytes(b"K10canary::server:x")
    (server / "cred").mkdir()
    (server / "cred/encryption-config.json").write_bytes(b"{}")
    cluster = small_history()
    cluster.put(b"more", b"x")
    assert backed_up(cli, host, cluster, "--with-companions", "k3s") == 0, cli.err
    shown = cli.json("show", cli.place, "-i", cli.key)["companions"]["files"]
    assert sorted(each["kind"] for each in shown) == ["encryption-configuration", "pki", "token"]


def codes(cli: RepositoryCli) -> set[str]:
    return {each["code"] for each in json.loads(cli.out)["findings"]}


def test_the_kit_names_what_a_restore_would_lack(cli: RepositoryCli, host: Path) -> None:
    cluster = small_history()
    assert backed_up(cli, host, cluster) == 0
    kit = ("kit", cli.place, "-o", "json", "--quiet")
    forget_daily_keys(cli.state)
    assert cli.run(*kit) == 3
    assert codes(cli) == {"kit-unproven", "kit-sealed"}
    assert cli.run(*kit, "-i", cli.key) == 3
    assert codes(cli) == {"kit-unproven", "kit-pki-missing", "kit-release-unknown"}
    assert "--with-companions kubeadm" not in cli.out
    assert cli.run(*kit, "-i", cli.key, BACKSTAY_HOST_ROOT=str(host)) == 3
    assert "The value for this host is `kubeadm`" in cli.out
    # Values that only the EncryptionConfiguration opens, and a point without it.
    cluster.put(b"/registry/secrets/a/b", encrypt("aescbc:key1:a", b"/registry/secrets/a/b"))
    keys = configuration("aescbc:key1:a", "kms:vault", "identity")
    (host / "etc/kubernetes/enc/config.yaml").write_text(keys)
    cluster.put(b"/registry/secrets/a/c", b"k8s:enc:kms:v1:vault:" + bytes(40))
    assert backed_up(cli, host, cluster) == 0
    assert cli.run(*kit, "-i", cli.key) == 4
    assert {"kit-encryption-missing", "kit-needs-service"} <= codes(cli)
    assert cli.run("recipient", "test", cli.place, "-i", cli.kit) == 0
    cluster.put(b"more", b"x")
    assert backed_up(cli, host, cluster, "--with-companions", "kubeadm") == 0
    assert cli.run(*kit, "-i", cli.key) == 0, cli.out
    assert codes(cli) == {"kit-needs-service", "kit-release-unknown"}
    assert cli.run("kit", cli.place, "-i", cli.key) == 0
    assert "encrypted by aescbc, kms" in cli.out
    cluster.put(b"sealed", b"k8s:enc:aesgcm:v1:store-630dcd29:" + bytes(40))
    assert backed_up(cli, host, cluster, "--with-companions", "kubeadm") == 0
    assert cli.run(*kit, "-i", cli.key) == 3
    assert "kit-store-key" in codes(cli) and "kit-encryption-missing" not in codes(cli)
    # A recipient that came later opens nothing of it yet.
    add = ("recipient", "add", cli.place, "keeper", KEEPER.public, "--root-key", cli.kit, "--only-new")
    assert cli.run(*add) == 0
    assert cli.run(*kit, "-i", cli.key) == 3
    assert codes(cli) >= {"kit-no-slot"}


def test_a_token_of_k3s_is_part_of_the_kit(cli: RepositoryCli, host: Path) -> None:
    tls = host / "var/lib/rancher/k3s/server/tls"
    tls.mkdir(parents=True)
    (tls / "server-ca.key").write_bytes(SECRET)
    assert backed_up(cli, host, small_history(), "--with-companions", "k3s") == 3
    assert cli.run("kit", cli.place, "-i", cli.key, "-o", "json") == 4
    assert "kit-token-missing" in codes(cli)
