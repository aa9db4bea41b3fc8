"""In a repository, the `kube` commands read the ranges of keys that they need, and answer as if they had read everything."""

import json
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.kube.objects import Settings, cluster, open_objects
from backstay.kube.objects.usage import usage_of
from backstay.repository.run import writer
from backstay.sources.decryption import DecryptedSource
from backstay.sources.repository import open_point
from backstay.testing import Etcd
from backstay.text.values import Revision
from tests.support.backups.past_cluster import DISASTER, past_cluster
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.kubernetes.small_api_server import small_api_server

pytestmark = pytest.mark.slow


class Desk:
    """Commands beside a running cluster that has lost everything."""

    def __init__(self, directory: Path, endpoint: str, kubeconfig: Path) -> None:
        self._environment = {"BACKSTAY_STATE_DIR": str(directory / "state")}
        self._options = {"lost": ["--endpoints", endpoint], "restore": ["--dry-run", "--kubeconfig", str(kubeconfig)]}

    def run(self, command: str, *words: str) -> int:
        return run(["kube", command, *words, *self._options.get(command, ())], self._environment)


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    directory = tmp_path_factory.mktemp("desk")
    with Etcd(in_process=True) as etcd, small_api_server(etcd.endpoint, directory / "kubeconfig") as server:
        yield Desk(directory, etcd.endpoint, server.kubeconfig)


@pytest.fixture(scope="module")
def past(tmp_path_factory: pytest.TempPathFactory) -> SampleRepository:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(writer, "FRAME_BYTES", 8000)
        return past_cluster(tmp_path_factory.mktemp("past"), backups=6)


@pytest.mark.extended
@pytest.mark.parametrize(
    "line",
    [
        "export REPO --at BEFORE -n production --show-secrets -o -",
        "export REPO --at BEFORE deployments,clusterroles -n production --missing-in REPO -o -",
        "export REPO -n producton -o -",
        "restore REPO -n production -o json",
        "lost --from REPO --at BEFORE --to REPO -n production -o json",
    ],
)
def test_a_command_answers_as_if_it_had_read_everything(
    line: str, desk: Desk, past: SampleRepository, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    words = [{"REPO": past.store.location, "BEFORE": str(DISASTER)}.get(word, word) for word in line.split()]

    def answer() -> tuple[int, str]:
        status, (out, err) = desk.run(*words), capsys.readouterr()
        assert status in (0, 3), err
        return status, out if "json" in words else out + err  # with JSON, a slow command reports its progress

    ranged = answer()
    assert "production" in ranged[1] or "producton" in line
    monkeypatch.setattr(cluster.Objects, "seek", lambda *_, **__: None)
    monkeypatch.setattr(cluster, "seek_among", lambda keys: None)
    assert answer() == ranged


@pytest.mark.parametrize("revision", [0, DISASTER])
def test_one_pass_finds_the_same_usage_as_the_keys_and_then_the_history(past: SampleRepository, revision: int) -> None:
    source, settings = open_point(past.repository()), Settings(at=Revision(revision))
    like_any_source = DecryptedSource(source, lambda key, value: value)
    assert usage_of(open_objects(source, settings), 50) == usage_of(open_objects(like_any_source, settings), 50)


def repository_of(directory: Path, namespaces: int) -> list[str]:
    """The words that open two backups of a cluster. Each namespace has ConfigMaps, custom objects and Events."""
    directory.mkdir()
    repo, etcd, chance = SampleRepository(LocalStore(directory), spill=directory.parent), Cluster(), random.Random(1)

    def stored(key: str, version: str, kind: str, **fields: Any) -> tuple[bytes, bytes]:
        *place, name = key.split("/")
        metadata = {"name": name, "uid": key, **({"namespace": place[-1]} if place[-1].startswith("team") else {})}
        value = {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}
        return f"/registry/{key}".encode(), json.dumps(value).encode()

    names = {"plural": "widgets", "kind": "Widget"}
    spec = {"group": "shop.example", "scope": "Namespaced", "names": names, "versions": [{"name": "v1"}]}
    key = "apiextensions.k8s.io/customresourcedefinitions/widgets.shop.example"
    etcd.write([stored(key, "apiextensions.k8s.io/v1", "CustomResourceDefinition", spec=spec)])
    kinds = [("configmaps", "v1", "ConfigMap"), ("shop.example/widgets", "shop.example/v1", "Widget")]
    for number in range(namespaces):
        objects = (
            stored(f"{place}/team-{number}/app-{each}", version, kind, data={"a": chance.randbytes(1000).hex()})
            for place, version, kind in (*kinds, ("events", "v1", "Event"))
            for each in range(5)
        )
        etcd.write([stored(f"namespaces/team-{number}", "v1", "Namespace"), *objects])
    repo.back_up(etcd)
    etcd.delete(b"/registry/configmaps/team-1/app-0")
    repo.back_up(etcd)
    identity = directory.with_suffix(".key")
    identity.write_text(f"{repo.operator.secret}\n")
    identity.chmod(0o600)
    return [str(directory), "--identity", str(identity)]


def test_ten_times_as_many_namespaces_add_little_to_what_is_read(
    desk: Desk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "FRAME_BYTES", 8000)
    monkeypatch.setattr("backstay.kube.objects.release_detection._SAMPLE", 4)
    small, large = repository_of(tmp_path / "small", 12), repository_of(tmp_path / "large", 120)
    sizes: list[int] = []
    get = LocalStore.get

    def counted(store: LocalStore, name: str, **part: Any) -> Iterator[bytes]:
        for chunk in get(store, name, **part):
            sizes.append(len(chunk))
            yield chunk

    def read_by(*words: str) -> int:
        sizes.clear()
        assert desk.run(*words, "-n", "team-7") in (0, 3)
        return sum(sizes)

    monkeypatch.setattr(LocalStore, "get", counted)
    # The dependents of a lost definition may be in any namespace.
    for command in (["export", "-o", "-"], ["restore", "--exclude", "crds"], ["lost", "--from"]):
        assert read_by(*command, *large) < 1.3 * read_by(*command, *small), command
