"""How what was said and what was found become one set of connection options."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import ConnectionSettings, resolve
from tests.support.hosts.discovery_host import HEALTHCHECK, PKI, Host
from tests.support.samples import golden


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def settings(**environment: str) -> ConnectionSettings:
    return resolve({}, environment)


def nobody(endpoint: object) -> bool:
    return False


def test_without_a_word_the_installation_of_this_host_is_meant(host: Host) -> None:
    host.kubeadm()
    reached = reach(settings(), root=host.root, listens=nobody)
    assert [str(endpoint) for endpoint in reached.options.endpoints] == ["https://127.0.0.1:2379"]
    assert reached.options.credentials.cert == host.path(HEALTHCHECK[0])
    assert reached.installation is not None
    assert reached.reasons


def test_endpoints_of_the_environment_are_used_as_they_are(host: Host) -> None:
    host.kubeadm()
    reached = reach(settings(ETCDCTL_ENDPOINTS="http://10.9.9.9:2379"), root=host.root, listens=nobody)
    assert [str(endpoint) for endpoint in reached.options.endpoints] == ["http://10.9.9.9:2379"]
    assert reached.options.credentials.cert == ""
    assert reached.reasons == ("etcd: http://10.9.9.9:2379 (from ETCDCTL_ENDPOINTS)",)


def test_members_of_the_cluster_that_is_here_get_its_certificates(host: Host) -> None:
    host.kubeadm()
    both = reach(settings(ETCDCTL_ENDPOINTS="https://10.0.0.10:2379,https://10.0.0.11:2379"), root=host.root)
    assert both.options.credentials.cert == host.path(HEALTHCHECK[0])
    stranger = reach(settings(ETCDCTL_ENDPOINTS="https://10.0.0.10:2379,https://10.8.8.8:2379"), root=host.root)
    assert stranger.options.credentials.cert == ""
    own = settings(ETCDCTL_ENDPOINTS="https://10.0.0.10:2379", ETCDCTL_CACERT="/own/ca.crt")
    assert reach(own, root=host.root).options.credentials.cacert == "/own/ca.crt"
    assert reach(own, root=host.root).options.credentials.cert == ""


def test_a_member_that_only_the_data_names_gets_the_certificates_too(host: Host, tmp_path: Path) -> None:
    host.kubeadm()
    later = settings(ETCDCTL_ENDPOINTS="https://10.0.0.99:2379")
    assert reach(later, root=host.root).options.credentials.cert == ""
    (tmp_path / "backup.db").write_bytes(golden.snapshot("3.5.35"))
    own = "https://10.0.0.10:2380"
    words = ["--name=a", f"--initial-advertise-peer-urls={own}", f"--initial-cluster=a={own},b=https://10.0.0.99:2380"]
    data = tmp_path / "var/lib/etcd"
    assert run(["snapshot", "restore", str(tmp_path / "backup.db"), f"--data-dir={data}", *words], {}) == 0
    assert reach(later, root=host.root).options.credentials.cert == host.path(HEALTHCHECK[0])


def test_explicit_certificates_and_timeouts_override_discovered_ones(host: Host) -> None:
    host.kubeadm()
    said = settings(
        ETCDCTL_CERT="/own/me.crt", ETCDCTL_KEY="/own/me.key", ETCDCTL_USER="root:secret", ETCDCTL_DIAL_TIMEOUT="7s",
        BACKSTAY_COMMAND_TIMEOUT="1m", ETCDCTL_KEEPALIVE_TIME="9s",
    )  # fmt: skip
    options = reach(said, root=host.root, listens=nobody).options
    assert (options.credentials.cert, options.credentials.key) == ("/own/me.crt", "/own/me.key")
    assert options.credentials.cacert == host.path(f"{PKI}/etcd/ca.crt")
    assert (options.credentials.user, options.credentials.password) == ("root", "secret")
    times = (options.dial_timeout_seconds, options.command_timeout_seconds, options.keepalive_interval_seconds)
    assert times == (7.0, 60.0, 9.0)


@pytest.mark.usefixtures("without_sandbox")
def test_where_nothing_is_found_etcdctls_default_is_tried(host: Host) -> None:
    reached = reach(settings(), root=host.root, listens=lambda endpoint: True)
    assert [str(endpoint) for endpoint in reached.options.endpoints] == ["http://127.0.0.1:2379"]
    secure = reach(settings(ETCDCTL_CACERT="/own/ca.crt"), root=host.root, listens=lambda endpoint: True)
    assert [str(endpoint) for endpoint in secure.options.endpoints] == ["https://127.0.0.1:2379"]


def test_failed_discovery_names_the_searched_locations(host: Host) -> None:
    host.write({"etc/kubernetes/manifests/etcd.yaml": "kind: ["})
    with pytest.raises(errors.BackstayError) as caught:
        reach(settings(), root=host.root, listens=nobody)
    assert isinstance(caught.value, errors.NoEtcdFound)
    assert "/etc/kubernetes/manifests/etcd.yaml" in caught.value.details
    assert "installation-unreadable" in caught.value.why


@pytest.mark.parametrize(
    ("configured", "why", "step"),
    [
        ("", "in SQLite", "`cluster-init: true`"),
        ("cluster-init: true", "has not yet been started", "restart k3s.service"),
    ],
)
def test_a_k3s_without_etcd_is_named(host: Host, configured: str, why: str, step: str) -> None:
    host.write({"var/lib/rancher/k3s/server/db/state.db": "", "etc/rancher/k3s/config.yaml": configured})
    with pytest.raises(errors.BackstayError) as caught:
        reach(settings(), root=host.root, listens=nobody)
    assert why in caught.value.why and step in caught.value.next_step


def test_a_key_that_cannot_be_read_ends_it_unless_another_is_given(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.kubeadm()
    denied = PermissionError(13, "Permission denied")
    monkeypatch.setattr("backstay.host.discovery.HostFiles.why_unreadable", lambda files, path: denied)
    with pytest.raises(errors.BackstayError) as caught:
        reach(settings(), root=host.root, listens=nobody)
    assert isinstance(caught.value, errors.CredentialsUnreadable)
    own = settings(ETCDCTL_CERT="/own/me.crt", ETCDCTL_KEY="/own/me.key", ETCDCTL_CACERT="/own/ca.crt")
    assert reach(own, root=host.root, listens=nobody).options.credentials.key == "/own/me.key"


@pytest.mark.usefixtures("without_sandbox")
def test_the_host_may_be_mounted_elsewhere() -> None:
    assert host_root({}) == Path("/")
    assert host_root({"BACKSTAY_HOST_ROOT": "/host"}) == Path("/host")


def test_an_unverified_server_gets_a_warning(host: Host) -> None:
    said = settings(ETCDCTL_ENDPOINTS="https://10.9.9.9:2379", ETCDCTL_INSECURE_SKIP_TLS_VERIFY="true")
    assert any("is not being verified" in reason for reason in reach(said, root=host.root).reasons)


@pytest.mark.parametrize("transport", ["", "true", "false"])
def test_certificates_imply_tls_despite_the_plain_text_flag(host: Host, transport: str) -> None:
    said = settings(ETCDCTL_ENDPOINTS="10.0.0.1:2379", ETCDCTL_CACERT="ca.crt", ETCDCTL_INSECURE_TRANSPORT=transport)
    assert [each.scheme for each in reach(said, root=host.root).options.endpoints] == ["https"]


def test_plain_text_that_is_not_allowed_must_be_asked_for_with_http(host: Host) -> None:
    said = settings(ETCDCTL_ENDPOINTS="10.0.0.1:2379,http://10.0.0.2:2379", ETCDCTL_INSECURE_TRANSPORT="false")
    assert [each.scheme for each in reach(said, root=host.root).options.endpoints] == ["https", "http"]
