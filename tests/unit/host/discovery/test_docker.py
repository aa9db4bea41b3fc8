"""An etcd that docker runs by itself is found in docker's own files, also while docker is down."""

import json
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.companions.places import layout_of, places_of
from backstay.cluster.api_server import serves_kubernetes
from backstay.host import LocalHost
from backstay.host.discovery import HostFiles, InstallationKind, discover
from backstay.host.member.find import find_components
from backstay.recover.host.eligibility import choose_etcd, refuse_unmounted
from backstay.recover.host.facts import find_api_server
from backstay.resolve.clusters import reach
from backstay.resolve.connection_options import ConnectionSettings

PROJECT = "/srv/apisix"
COMPOSED = {"com.docker.compose.project.working_dir": PROJECT, "com.docker.compose.project.config_files": "compose.yml"}


def container(
    root: Path, name: str, image: str, *, labels: dict[str, str] | None = None, words: tuple[str, ...] = ()
) -> None:
    place = root / "var/lib/docker/containers" / name.strip("/")
    place.mkdir(parents=True)
    settings = {
        "Name": name,
        "Path": words[0] if words else "/opt/bitnami/scripts/etcd/entrypoint.sh",
        "Args": words[1:],
        "LogPath": f"/var/lib/docker/containers/{name.strip('/')}/json.log",
        "Config": {"User": "1001", "Image": image, "Env": ["ETCD_NAME=one"], "Labels": labels or {}},
        "MountPoints": {"/bitnami/etcd": {"Source": f"{PROJECT}/data"}, "/etcd-data": {"Source": "/var/lib/etcd"}},
    }
    (place / "config.v2.json").write_text(json.dumps(settings))


def test_a_composed_etcd_has_its_data_where_the_volume_is(tmp_path: Path) -> None:
    (tmp_path / PROJECT.strip("/")).mkdir(parents=True)
    (tmp_path / PROJECT.strip("/") / "compose.yml").write_text("services: {etcd: {}}\n")
    container(tmp_path, "/apisix-etcd-1", "bitnami/etcd:3.4.15", labels=COMPOSED)
    found = discover(tmp_path).chosen
    assert found is not None
    assert (found.kind, found.container, found.version) == (InstallationKind.CONTAINER, "apisix-etcd-1", "3.4.15")
    assert found.data_dir == tmp_path / "srv/apisix/data/data"
    assert found.found_in == tmp_path / "srv/apisix/compose.yml"
    assert (found.name, found.user) == ("one", "1001")


def test_the_containers_of_pods_and_of_other_programs_are_left_out(tmp_path: Path) -> None:
    container(tmp_path, "/k8s_etcd_etcd-cp1_kube-system_1_0", "registry.k8s.io/etcd:3.6.1-0")
    container(tmp_path, "/web", "nginx:1", words=("nginx",))
    assert discover(tmp_path).chosen is None
    container(
        tmp_path, "/etcd", "rancher/mirrored-coreos-etcd:v3.5.9", words=("/usr/local/bin/etcd", "--data-dir=/etcd-data")
    )
    found = discover(tmp_path).chosen
    assert found is not None
    assert found.data_dir == tmp_path / "var/lib/etcd"


def test_two_backslashes_do_not_continue_a_line_of_a_unit(tmp_path: Path) -> None:
    """One backslash continues a line; two are a literal backslash."""
    unit = tmp_path / "etc/systemd/system/etcd.service"
    unit.parent.mkdir(parents=True)
    unit.write_text("[Service]\nExecStart=/usr/bin/etcd \\\\\n  --name=one \\\\\n  --data-dir=/data\n")
    found = discover(tmp_path).chosen
    assert found is not None
    assert (found.strays, found.typed) == (("\\",), frozenset())
    unit.write_text(unit.read_text().replace("\\\\", "\\"))
    found = discover(tmp_path).chosen
    assert found is not None
    assert (found.strays, found.name) == ((), "one")


def test_the_program_behind_the_image_of_a_unit_is_no_flag(tmp_path: Path) -> None:
    unit = tmp_path / "etc/systemd/system/etcd.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(
        "[Service]\nExecStart=/usr/bin/docker run --name=etcd2 quay.io/coreos/etcd:v3.4.23 /usr/local/bin/etcd\n"
    )
    found = discover(tmp_path).chosen
    assert found is not None
    assert found.strays == ()


def connect(root: Path, address: str, **created: object) -> None:
    """Give the container `app` a network of its own."""
    place = root / "var/lib/docker/containers/app"
    settings = json.loads((place / "config.v2.json").read_text())
    settings["NetworkSettings"] = {"Networks": {"app": {"IPAddress": address}}}
    (place / "config.v2.json").write_text(json.dumps(settings))
    (place / "hostconfig.json").write_text(json.dumps({"NetworkMode": "app", **created}))


def test_the_configured_endpoint_follows_the_address_of_the_container(tmp_path: Path) -> None:
    container(tmp_path, "/app", "bitnami/etcd:3.5.9")
    connect(tmp_path, "172.18.0.2")
    configured = ConnectionSettings(endpoints=tuple(reach(ConnectionSettings(), root=tmp_path).lasting_urls))
    connect(tmp_path, "172.18.0.3")
    assert str(reach(configured, root=tmp_path).options.endpoints[0]) == "http://172.18.0.3:2379"
    connect(tmp_path, "172.18.0.3", PortBindings={"2379/tcp": [{"HostIp": "", "HostPort": "12379"}]})
    assert reach(ConnectionSettings(), root=tmp_path).lasting_urls == ["http://127.0.0.1:12379"]


def test_a_container_that_a_stop_would_delete_is_not_recovered(tmp_path: Path) -> None:
    container(tmp_path, "/app", "bitnami/etcd:3.5.9")
    connect(tmp_path, "172.18.0.2", AutoRemove=True)
    with pytest.raises(errors.LayoutUnsupported):
        refuse_unmounted(choose_etcd(discover(tmp_path), None))


def test_a_container_is_not_taken_for_the_etcd_of_a_control_plane_without_its_manifest(tmp_path: Path) -> None:
    container(tmp_path, "/app", "bitnami/etcd:3.5.9")
    (tmp_path / "etc/kubernetes/pki/etcd").mkdir(parents=True)
    (tmp_path / "etc/kubernetes/pki/etcd/ca.crt").touch()
    with pytest.raises(errors.InstallationUnclear):
        choose_etcd(discover(tmp_path), None)
    assert choose_etcd(discover(tmp_path), tmp_path / "srv/apisix/data/data").container == "app"


def test_a_container_of_dockers_snap_is_found(tmp_path: Path) -> None:
    container(tmp_path, "/etcd", "bitnami/etcd:3.5.9")
    (tmp_path / "var/snap/docker/common").mkdir(parents=True)
    (tmp_path / "var/lib/docker").rename(tmp_path / "var/snap/docker/common/var-lib-docker")
    found = discover(tmp_path).chosen
    assert found is not None
    assert found.container == "etcd"


def rke_host(root: Path, servers: str = "https://127.0.0.1:2379") -> None:
    container(root, "/etcd", "rancher/mirrored-coreos-etcd:v3.5.9", words=("etcd", "--data-dir=/etcd-data"))
    flags = (f"--etcd-servers={servers}", "--secure-port=7443", "--client-ca-file=/etcd-data/kube-ca.pem")
    for name in ("/kube-apiserver", "/old-kube-apiserver"):
        container(root, name, "rancher/hyperkube", words=("/opt/rke-tools/entrypoint.sh", "kube-apiserver", *flags))
    container(root, "/k8s_kube-scheduler_1", "kube-scheduler", words=("kube-scheduler", "--v=2"))


def test_an_api_server_in_docker_stops_and_starts_with_its_etcd(tmp_path: Path) -> None:
    rke_host(tmp_path)
    found, files = discover(tmp_path), HostFiles(tmp_path)
    assert serves_kubernetes(found.chosen, found, files)
    components = find_components(LocalHost(tmp_path), found, found.chosen)
    assert list(map(str, components)) == ["kube-apiserver (container kube-apiserver)", "etcd (container etcd)"]
    assert find_api_server(files, components)[0] == 7443
    assert layout_of(files, found) == "etcd"
    assert "/var/lib/etcd/kube-ca.pem" in {place.pattern for place in places_of("etcd", files, found)}


def test_an_api_server_in_docker_that_uses_another_etcd_is_left_alone(tmp_path: Path) -> None:
    rke_host(tmp_path, "https://10.0.0.9:2379")
    found = discover(tmp_path)
    assert not serves_kubernetes(found.chosen, found, HostFiles(tmp_path))
