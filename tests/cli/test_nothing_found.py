"""Nothing found is not nothing there: what a source holds instead is said, and what is not known is still listed and named."""

import json
import re
from pathlib import Path

import pytest
import yaml

from backstay.cli.app import run
from tests.support.backups.sample_repository import Cluster


def _stored(kind: str, name: str, api_version: str = "v1", **more: object) -> bytes:
    metadata = {"name": name, "namespace": "shop", "uid": f"u-{name}", **more}
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, "data": {"a": "b"}}).encode()


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Two ConfigMaps, an object without its definition, one of a server of its own, and two values that are none."""
    cluster = Cluster()
    cluster.put(b"/registry/configmaps/shop/app", _stored("ConfigMap", "app"))
    cluster.put(
        b"/registry/configmaps/shop/hangs", _stored("ConfigMap", "hangs", deletionTimestamp="2026-11-01T10:00:00Z")
    )
    cluster.put(b"/registry/configmaps/shop/emptied", b"")
    cluster.put(b"/registry/configmaps/shop/written", b"hello")
    cluster.put(b"/registry/secrets/shop/token", _stored("Secret", "token"))
    cluster.put(b"/registry/shop.example.com/orders/shop/first", _stored("Order", "first", "shop.example.com/v1"))
    ring = b"k8s\0\x0a\x18\x0a\x10rings.example/v1\x12\x04Ring\x12\x07\x0a\x05\x0a\x03web\x1a\0\x22\0"
    cluster.put(b"/registry/rings/shop/web", ring)
    return cluster.file(tmp_path_factory.mktemp("store") / "a.db")


@pytest.fixture(scope="module")
def elsewhere(tmp_path_factory: pytest.TempPathFactory) -> Path:
    cluster = Cluster()
    cluster.put(b"/calico/v1/nodes/a", b"{}")
    return cluster.file(tmp_path_factory.mktemp("other") / "b.db")


def kube(*words: object) -> int:
    return run(["kube", *(str(word) for word in words)], {})


@pytest.mark.parametrize(
    ("words", "status", "said"),
    [
        ("export STORE pods -o -", 3, "there are no pods; the source contains configmaps (4)"),
        ("export STORE routes -o -", 2, "the source contains configmaps (4)"),
        ("export STORE -n shpo -o -", 3, "did you mean shop?"),
        ("export OTHER -o -", 3, "the keys in the source begin with /calico/ (1)"),
        ("diff STORE STORE pods", 3, "there are no pods"),
        ("diff STORE STORE", 0, ""),
        ("diff STORE STORE configmaps", 0, ""),
        ("lost --from STORE --to STORE -n shpo", 2, "the source contains objects in the namespaces shop (7)"),
        ("lost --from STORE --to STORE", 0, ""),
        ("get STORE pods", 0, "the source contains configmaps (4)"),
        ("get STORE cm -n shop -l app=web", 3, "Without --selector and --field-selector, the command would find 4"),
        ("get STORE cm -n web", 0, "matching resources exist in other namespaces: shop"),
        ("dump STORE pods", 0, "the source contains configmaps (4)"),
        ("counts STORE -n shpo", 0, "the source contains objects in the namespaces shop (7)"),
        ("tree STORE /kubernetes.io/", 0, "existing keys by prefix: /registry/ (7)"),
        ("search STORE pods anything", 1, "there are no pods"),
    ],
)  # fmt: skip
def test_an_empty_result_names_the_available_alternatives(
    words: str, status: int, said: str, store: Path, elsewhere: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    places = {"STORE": str(store), "OTHER": str(elsewhere)}
    assert kube(*(places.get(word, word) for word in words.split())) == status
    err = capsys.readouterr().err
    assert said in err
    assert said or not err


def test_keys_says_how_keys_begin(store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["keys", str(store), "/kubernetes.io/pods/"], {}) == 0
    assert "existing keys by prefix: /registry/ (7)" in capsys.readouterr().err


@pytest.mark.parametrize(
    "words", ["configmap/app", "cm app", "/registry/configmaps/shop/app", "cm/hangs", "orders/first"]
)
def test_one_object_is_exported_by_one_command(words: str, store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("export", store, *words.split(), "-o", "-") == 0
    (document,) = yaml.safe_load_all(capsys.readouterr().out)
    assert document["metadata"] == {"name": words.rpartition("/")[2].rpartition(" ")[2], "namespace": "shop"}


def test_a_named_secret_needs_its_option(store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("export", store, "secret/token", "-o", "-") == 3
    assert "--show-secrets" in capsys.readouterr().err
    assert kube("export", store, "secret/token", "--show-secrets", "-o", "-") == 0
    assert "kind: Secret" in capsys.readouterr().out


def test_objects_omitted_from_an_export_are_named(store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("export", store, "-o", "-") == 0
    out, err = capsys.readouterr()
    assert [each["metadata"]["name"] for each in yaml.safe_load_all(out)] == ["app", "first"]
    for name in (
        "configmaps shop/hangs",
        "configmaps shop/emptied",
        "configmaps shop/written",
        "shop/web",
        "secrets shop/token",
    ):
        assert name in err


@pytest.mark.parametrize("word", ["rings", "ring", "Ring", "rings.rings.example"])
def test_a_type_that_nothing_defines_is_listed(word: str, store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("get", store, word, "-n", "shop") == 0
    assert "web" in capsys.readouterr().out


def test_a_value_that_is_not_an_object_is_reported(store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("audit", store, "-o", "json") == 4
    (found,) = [each for each in json.loads(capsys.readouterr().out)["findings"] if each["code"] == "kube-undecodable"]
    assert "emptied (the value is empty)" in found["evidence"]
    assert "written (the value is text" in found["evidence"]
    assert kube("get", store, "cm", "emptied", "-n", "shop") == 7
    assert "--encryption-config" not in capsys.readouterr().err


def test_a_cluster_without_backups_is_distinguished_from_an_empty_repository(
    store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    place, state = str(tmp_path / "repo"), {"BACKSTAY_STATE_DIR": str(tmp_path / "state")}
    (tmp_path / "repo").mkdir()
    assert (
        run(["init", place, "--new-identity", str(tmp_path / "id"), "--recovery-kit", str(tmp_path / "kit")], state)
        == 0
    )
    assert run(["backup", place, "--from", str(store), "--cluster", "shop"], state) == 0
    for command, status in (("list", 0), ("retention plan", 0), ("status", 0), ("show", 5)):
        capsys.readouterr()
        assert run([*command.split(), place, "--cluster", "shpo"], state) == status
        assert re.search("(available clusters:|contains backups of) shop", capsys.readouterr().err)


def test_a_configuration_without_clusters_is_not_quietly_well(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "backstay.toml").write_text("")
    assert run(["status", "--config", str(tmp_path / "backstay.toml")], {}) == 0
    assert "does not define any clusters" in capsys.readouterr().err
