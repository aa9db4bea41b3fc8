"""A backup contains what a restore needs on every kind of host, and a missing file is reported."""

import shutil
from pathlib import Path

import pytest

from backstay.backups.companions.collect import collect, collect_available
from backstay.backups.companions.gaps import gaps, layout_for
from backstay.backups.companions.paths import ENCRYPTION, LAYOUTS
from backstay.errors.findings import Finding, Severity
from backstay.host.discovery import discover
from tests.support.hosts.distribution_hosts import HOSTS
from tests.support.hosts.host_layouts import pod
from tests.support.hosts.kubespray import write

PLACE = "/etc/kubernetes/enc/config.yaml"


@pytest.mark.parametrize("words", [f"--encryption-provider-config={PLACE}", f"--encryption-provider-config, {PLACE}"])
def test_the_encryption_configuration_is_found_by_its_flag(tmp_path: Path, words: str) -> None:
    manifests, configuration = tmp_path / "etc/kubernetes/manifests", tmp_path / PLACE.lstrip("/")
    for directory in (manifests, configuration.parent):
        directory.mkdir(parents=True)
    configuration.write_text("kind: EncryptionConfiguration")
    (manifests / "kube-apiserver.yaml").write_text(
        f"kind: Pod\nspec: {{containers: [{{command: [kube-apiserver, {words}]}}]}}"
    )
    found, _ = collect(tmp_path, ("kubeadm",), ())
    assert {each.listed.path: each.listed.kind for each in found.files}.get(PLACE) == ENCRYPTION


def test_the_files_that_configurations_of_the_api_server_name_are_stored(tmp_path: Path) -> None:
    flags = "--admission-control-config-file=/srv/admission.yaml, --authorization-webhook-config-file=/srv/broken.yaml"
    contents = {
        "/srv/admission.yaml": "plugins: [{path: rate.yaml}, {path: admission.yaml}, {configuration: {kubeConfigFile: /opt/hook}}]",
        "/srv/rate.yaml": "staticManifestsDir: /srv/policies",
        "/srv/policies/deny.yaml": "kind: ValidatingAdmissionPolicy",
        "/srv/broken.yaml": "{",
        "/opt/hook": "users: [{user: {client-key: keys/hook.key, tokenFile: /opt/token}}]",
        "/opt/keys/hook.key": "key",
        "/opt/token": "token",
        "/etc/kubernetes/manifests/api.yaml": f"kind: Pod\nspec: {{containers: [{{command: [kube-apiserver, {flags}]}}]}}",
    }
    for path, text in contents.items():
        (tmp_path / path.lstrip("/")).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path.lstrip("/")).write_text(text)
    found, _ = collect(tmp_path, ("kubeadm",), ())
    assert {each.listed.path for each in found.files} == contents.keys()


def endpoints(root: Path) -> tuple[str, ...]:
    chosen = discover(root).chosen
    assert chosen is not None
    return chosen.client_urls


def warnings(root: Path, *companions: str) -> list[Finding]:
    return [found for found in gaps(root, endpoints(root), None, companions) if found.severity > Severity.NOTE]


def test_every_layout_has_a_host_in_these_tests() -> None:
    assert {make().layout for make in HOSTS.values()} == LAYOUTS.keys()


@pytest.mark.parametrize("name", HOSTS)
def test_the_layout_of_a_host_stores_everything_that_its_restore_needs(name: str, tmp_path: Path) -> None:
    installed = HOSTS[name]()
    root = installed.write(tmp_path)
    assert layout_for(root, endpoints(root), None) == installed.layout
    found, findings = collect(root, (installed.layout,), ())
    kinds = {file.listed.path: file.listed.kind for file in found.files}
    assert kinds.keys() >= set(installed.needed)
    assert kinds[installed.encryption] == ENCRYPTION
    assert not [path for path in kinds if "/member/" in path or "-pod-6/" in path], "neither data nor old revisions"
    assert (findings, warnings(root, installed.layout)) == ((), [])


@pytest.mark.parametrize("name", HOSTS)
def test_a_configuration_without_companions_is_told_the_line_to_add(name: str, tmp_path: Path) -> None:
    installed = HOSTS[name]()
    (found,) = warnings(installed.write(tmp_path))
    assert (found.code, installed.encryption in found.evidence) == ("companions-not-configured", True)
    assert f'companions = ["{installed.layout}"]' in found.remedy
    assert gaps(tmp_path, ["https://10.9.9.9:2379"], None, ()) == (), "this host knows nothing about another cluster"


@pytest.mark.parametrize("name", [name for name in HOSTS if name != "openshift"])
def test_a_missing_encryption_configuration_is_reported(name: str, tmp_path: Path) -> None:
    """No flag names it on OpenShift."""
    installed = HOSTS[name]()
    (installed.write(tmp_path) / installed.encryption.lstrip("/")).unlink()
    assert [found.subject for found in warnings(tmp_path, installed.layout)] == [installed.encryption]
    assert [found.subject for found in collect(tmp_path, (installed.layout,), ())[1]] == [installed.encryption]


@pytest.mark.parametrize("wanted", [("kubeadm",), ("kubespray", "kubeadm"), ("/etc/kubernetes", "kubeadm")])
def test_the_layout_kubeadm_is_complete_on_kubespray_and_has_no_file_below_a_link(
    wanted: tuple[str, ...], tmp_path: Path
) -> None:
    installed = HOSTS["kubespray-docker"]()
    found, _ = collect(installed.write(tmp_path), wanted, ())
    paths = {file.listed.path for file in found.files}
    assert paths >= {*installed.needed, installed.encryption}
    assert "/etc/kubernetes/pki/ca.key" in paths
    assert "/etc/kubernetes/pki" not in paths
    assert warnings(tmp_path, *wanted) == []


def test_the_target_of_a_link_that_a_flag_names_is_stored(tmp_path: Path) -> None:
    link = HOSTS["kubeadm"]().write(tmp_path) / "opt/keys/enc.yaml"
    link.rename(tmp_path / "opt/second.yaml")
    link.symlink_to("/opt/second.yaml")
    found, findings = collect(tmp_path, ("kubeadm",), ())
    links = {file.listed.path: file.listed.link for file in found.files if file.listed.kind == ENCRYPTION}
    assert (links, findings) == ({"/opt/keys/enc.yaml": "/opt/second.yaml", "/opt/second.yaml": ""}, ())


@pytest.mark.parametrize(("link", "target"), [("/srv/live.pem", "archive/key.pem"), ("/srv/live", "/srv/archive")])
def test_the_target_of_a_link_that_the_user_lists_is_stored(tmp_path: Path, link: str, target: str) -> None:
    write(tmp_path, {"/srv/archive/key.pem": "secret"})
    (tmp_path / link.lstrip("/")).symlink_to(target)
    found, findings = collect(tmp_path, (link,), ())
    assert findings == ()
    assert {file.listed.path: file.listed.link for file in found.files} == {link: target, "/srv/archive/key.pem": ""}


def test_keys_that_belong_to_no_certificate_are_not_stored(tmp_path: Path) -> None:
    """A backup must not contain the keys that protect it."""
    flags = ["--cert-file=/etc/etcd/server.crt", "--encryption-config=/etc/etcd/store.key"]
    manifest = pod("etcd", ["backstay", "serve", *flags], {"/etc/etcd": "/etc/etcd"})
    names = ("server.crt", "server.key", "client.crt", "client.key", "store.key", "operator.key")
    write(tmp_path, {"/etc/kubernetes/manifests/etcd.yaml": manifest, **{f"/etc/etcd/{name}": "" for name in names}})
    found, _ = collect(tmp_path, ("kubeadm",), ())
    assert {Path(file.listed.path).name for file in found.files} == {"etcd.yaml", *names[:4]}


def test_one_missing_path_costs_a_scheduled_backup_no_other_file(tmp_path: Path) -> None:
    found, findings = collect_available(HOSTS["k3s"]().write(tmp_path), ("/etc/gone", "k3s"), ())
    assert found is not None
    assert "/srv/k3s/server/token" in {file.listed.path for file in found.files}
    assert [finding.code for finding in findings] == ["companion-left-out"]


def test_a_key_of_the_authority_that_is_kept_elsewhere_is_only_a_note(tmp_path: Path) -> None:
    (HOSTS["kubespray-host"]().write(tmp_path) / "etc/ssl/etcd/ssl/ca-key.pem").unlink()
    (found,) = gaps(tmp_path, endpoints(tmp_path), None, ("kubespray",))
    assert (found.code, found.severity) == ("authority-key-elsewhere", Severity.NOTE)


def test_a_host_on_which_kubespray_has_installed_only_etcd_lacks_nothing(tmp_path: Path) -> None:
    shutil.rmtree(HOSTS["kubespray-host"]().write(tmp_path) / "etc/kubernetes")
    assert gaps(tmp_path, endpoints(tmp_path), None, ("kubespray",)) == ()
