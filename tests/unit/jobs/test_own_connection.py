"""A host whose certificates have its name can use the backstay.toml of another member."""

from dataclasses import replace
from pathlib import Path

import pytest

from backstay.config.model import Cluster
from backstay.config.parser import read
from backstay.config.template import ClusterSettings, text_of, with_values
from backstay.jobs.deploy.own_connection import own_connection
from tests.support.hosts import kubespray

FIRST, SECOND = "https://10.0.0.1:2379", "https://10.0.0.2:2379"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """The second host. Only its files are read."""
    members = "etcd1=https://10.0.0.1:2380,etcd2=https://10.0.0.2:2380"
    files = kubespray.etcd_files("host", "etcd2", "10.0.0.2", members, node="cp2")
    files |= {f"{kubespray.CERTIFICATES}/{name}.pem": "" for name in ("ca", "admin-cp2", "admin-cp2-key")}
    for name, text in files.items():
        path = tmp_path / name.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return tmp_path


def settings(root: Path, node: str, *endpoints: str) -> str:
    directory = f"{root}{kubespray.CERTIFICATES}"
    cacert, cert, key = (f"{directory}/{name}.pem" for name in ("ca", f"admin-{node}", f"admin-{node}-key"))
    return text_of(ClusterSettings("etcd", endpoints, "production", {"near": "/mnt/a"}, "", cacert, cert, key))


def cluster_of(text: str) -> Cluster:
    return read(text.encode()).require("backstay.toml").clusters["etcd"]


@pytest.mark.parametrize(("given", "own"), [([FIRST], ["https://127.0.0.1:2379"]), ([FIRST, SECOND], [FIRST, SECOND])])
def test_a_host_finds_its_certificates_and_replaces_only_a_single_endpoint(
    root: Path, given: list[str], own: list[str]
) -> None:
    text = settings(root, "cp1", *given)
    assert with_values(text, {"etcd": own_connection(cluster_of(text), None, root)}) == settings(root, "cp2", *own)


def test_the_etcd_of_this_host_does_not_stand_in_for_another_cluster(root: Path) -> None:
    assert not own_connection(cluster_of(settings(root, "cp1", "https://10.0.9.9:2379")), None, root)


def test_a_certificate_that_a_person_has_chosen_stays(root: Path) -> None:
    chosen = root / "backup.pem"
    chosen.touch()
    installed = replace(cluster_of(settings(root, "cp2", SECOND)), cert=chosen)
    own = own_connection(cluster_of(settings(root, "cp1", FIRST)), installed, root)
    assert (own["cert"], own["endpoints"]) == (str(chosen), (SECOND,))
