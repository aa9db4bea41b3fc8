"""`backstay kube tree`, `counts`, `top`, `search` and `history` over a real cluster's snapshot."""

import base64
import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.cli.app import run
from backstay.kube.decode import ObjectDecoder
from tests.support.backups.sample_repository import Cluster
from tests.support.kubernetes.kubectl_output import cluster
from tests.support.samples import kubernetes_cases

pytestmark = pytest.mark.slow

NOT_SEARCHED = "Secret values were not searched; remove --skip-secrets to include them\n"


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory: pytest.TempPathFactory) -> str:
    return str(kubernetes_cases.case("k1.37.2", tmp_path_factory.mktemp("snapshot")).snapshot)


class Shell:
    """Runs `kube ...` commands on one snapshot."""

    def __init__(self, snapshot: str, capsys: pytest.CaptureFixture[str]) -> None:
        self._snapshot = snapshot
        self._capsys = capsys

    def text(self, command: str, *words: str, status: int = 0) -> str:
        assert run(["kube", command, self._snapshot, *words], {}) == status
        said = self._capsys.readouterr()
        return said.out or said.err

    def json(self, command: str, *words: str, status: int = 0) -> Any:
        return json.loads(self.text(command, *words, "-o", "json", status=status))


@pytest.fixture
def shell(snapshot: str, capsys: pytest.CaptureFixture[str]) -> Shell:
    return Shell(snapshot, capsys)


def test_the_tree_is_drawn_with_counts_and_bytes(shell: Shell) -> None:
    drawn = shell.text("tree", "/registry/pods/").splitlines()
    assert drawn[0].split() == ["KEY", "KEYS", "BYTES"]
    assert [line.split()[:3] for line in drawn[2:]] == [
        ["└─", "pods", "41"], ["├─", "production", "16"], ["├─", "staging", "8"], ["└─", "tools", "17"],
    ]  # fmt: skip


def test_the_tree_counts_every_key_once(shell: Shell) -> None:
    roots = shell.json("tree", "--names")
    assert [root["path"] for root in roots] == ["/registry", "compact_rev_key"]
    assert sum(root["keys"] for root in roots) == 1158

    def check(node: dict[str, Any]) -> None:
        if "below" in node:
            assert sum(each["keys"] for each in node["below"]) == node["keys"]
            assert sum(each["value_bytes"] for each in node["below"]) == node["value_bytes"]
            for each in node["below"]:
                check(each)

    for root in roots:
        check(root)
    assert len(shell.text("tree", "--depth", "0").splitlines()) == 3


def test_objects_are_counted_in_the_categories_of_the_course(shell: Shell) -> None:
    counts = shell.json("counts")
    assert [each["category"] for each in counts] == [
        "workloads", "services", "configuration", "storage", "RBAC", "cluster", "events", "custom", "other",
    ]  # fmt: skip
    by_resource = {each["resource"]: each["objects"] for category in counts for each in category["resources"]}
    expected = {resource: len(items) for resource, items in cluster("k1.37.2").objects.items()}
    assert {resource: by_resource.get(resource) for resource in expected} == expected
    assert "widgets.shop.example.com" in {each["resource"] for each in counts[7]["resources"]}
    production = shell.json("counts", "-n", "production")
    assert 0 < sum(each["objects"] for each in production) < 1158


def test_top_names_what_fills_the_store(shell: Shell) -> None:
    top = shell.json("top", "--limit", "200")
    assert top["total"]["live"] == 1158
    assert sum(each["live"] for each in top["kinds"]) == 1158
    assert sum(each["history"] for each in top["kinds"]) == top["total"]["history"]
    nodes = next(each for each in top["kinds"] if each["name"] == "nodes")
    assert nodes["live"] == 3 and nodes["history"] > 400
    assert top["largest"][0]["bytes"] >= top["largest"][1]["bytes"]
    assert top["most_written"][0]["name"].startswith("/registry/minions/")
    assert top["events"]["live"] == 324 and top["leases"]["leases"] == 3
    assert "MOST WRITTEN" in shell.text("top")


def test_a_text_is_found_wherever_it_stands(shell: Shell) -> None:
    hits = shell.json("search", "orchid-queue")
    assert {(hit["resource"].partition(".")[0], hit["path"]) for hit in hits} == {
        ("flowschemas", "spec.priorityLevelConfiguration.name"),
        ("flowschemas", "status.conditions[0].message"),
        ("prioritylevelconfigurations", "metadata.name"),
    }
    assert shell.json("search", "flowschemas", "ORCHID-QUEUE", "--ignore-case")
    assert shell.text("search", "no-such-text-anywhere", status=1) == "no matching objects found\n"


def test_labels_fields_and_paths_are_found(shell: Shell) -> None:
    assert {hit["name"] for hit in shell.json("search", "pods", "--label", "app=host")} == {"host"}
    assert {hit["namespace"] for hit in shell.json("search", "--field", "metadata.name=host")} == {
        "production", "staging", "tools",
    }  # fmt: skip
    images = shell.json("search", "deploy", "--jsonpath", ".spec.template.spec.containers[*].image", "-n", "production")
    assert "registry.example.com/shop/cart:3.4" in {hit["value"] for hit in images}
    assert "exactly one search string is required" in shell.text("search", status=2)


def test_a_search_finds_but_does_not_show_what_a_secret_holds(shell: Shell) -> None:
    value = next(
        each["data"]["pass"] for each in cluster("k1.37.2").objects["secrets"] if each["metadata"]["name"] == "opaque"
    )
    assert shell.text("search", value, "--skip-secrets", status=1) == NOT_SEARCHED
    assert value not in shell.text("search", value)
    assert shell.json("search", value, "--show-secrets")[0]["path"] == "data.pass"
    plain = base64.b64decode(value).decode()
    assert {(hit["path"], hit["value"]) for hit in shell.json("search", plain)} == {("data.pass", "<redacted>")}
    assert shell.json("search", plain[1:], "--show-secrets")[0]["value"] == value
    assert "no matching objects found" in shell.text("search", "no-such-text-anywhere", "--show-secrets", status=1)
    found = shell.text("search", "secrets", "--jsonpath", ".data", "-n", "production")
    assert value not in found and "redacted" in found
    assert value not in shell.text("search", "opaque", "--history")


def test_history_shows_each_change_and_its_writer(shell: Shell) -> None:
    life = shell.json("history", "configmap", "plain", "-n", "production")
    assert life[0]["event"] == "created" and life[0]["authors"][0]["manager"] == "kube-data"
    assert [each["event"] for each in life[1:]] == ["changed"] * 25
    counters = [field["after"] for each in life[1:] for field in each["fields"] if field["path"] == "data.counter"]
    assert counters == [str(number) for number in range(25)]
    assert [author["manager"] for each in life[1:4] for author in each["authors"]] == ["m0", "m1", "m2"]
    drawn = shell.text("history", "cm/plain", "-n", "production", "--limit", "1")
    assert drawn.splitlines()[0].startswith("revision ") and "data.counter: 23 -> 24" in drawn


def test_deletions_are_part_of_a_life_and_deleted_objects_have_one(shell: Shell, snapshot: str) -> None:
    from backstay.kube.objects import open_objects
    from backstay.sources import open_direct

    with open_objects(open_direct(snapshot)) as objects:
        deleted = [past for past in objects.past() if past.object is None and past.identity.resource]
        alive = {head.key for head in objects.heads()}
    gone = next(past for past in deleted if past.key not in alive)
    life = shell.json("history", f"{gone.identity.group_resource}/{gone.identity.name}", "-n", gone.identity.namespace)
    assert life[-1]["event"] == "deleted" and life[-1]["revision"] == gone.revision
    again = next(past for past in deleted if past.key in alive)
    events = [each["event"] for each in shell.json("history", again.key.decode())]
    assert "deleted" in events[:-1] and events[events.index("deleted") + 1] == "created"
    assert "no stored revisions were found" in shell.text("history", "pod", "never-there", status=1)
    assert "only one object" in shell.text("history", "pods", status=2)


def test_the_history_of_a_secret_keeps_its_values(shell: Shell) -> None:
    for secret in cluster("k1.37.2").objects["secrets"]:
        if secret["metadata"]["name"] == "opaque":
            where = secret["metadata"]["namespace"]
            for form in ("json", "table", "yaml"):
                shown = shell.text("history", "secret", "opaque", "-n", where, "-o", form, "--all-fields")
                assert not [value for value in secret["data"].values() if len(value) > 7 and value in shown]


@pytest.mark.parametrize("command", ["tree", "counts", "top", "search", "history"])
def test_yaml_and_json_have_the_same_content(shell: Shell, command: str) -> None:
    import yaml

    words = {"search": ["orchid-queue"], "history": ["cm/plain", "-n", "production"]}.get(command, [])
    assert yaml.safe_load(shell.text(command, *words, "-o", "yaml")) == shell.json(command, *words)


def test_kubectl_finds_us_as_its_plugin(snapshot: str) -> None:
    plugin = shutil.which("kubectl-backstay", path=str(Path(sys.executable).parent))
    assert plugin is not None, "installed by pyproject's scripts: reinstall the package"
    done = subprocess.run(
        [plugin, "get", snapshot, "cm/plain", "-n", "production", "-o", "name"], capture_output=True, text=True
    )
    assert (done.returncode, done.stdout) == (0, "configmap/plain\n")


def test_a_name_in_many_namespaces_says_how_many_are_not_listed(shell: Shell) -> None:
    said = shell.text("export", "configmap/kube-root-ca.crt", "-o", "-", status=2)
    assert "8 configmaps are named kube-root-ca.crt" in said
    assert "and 3 more" in said


@pytest.mark.parametrize(("kind", "field"), [("Secret", "data"), ("ConfigMap", "binaryData")])
def test_a_text_is_found_in_base64_that_is_stored_as_json(
    kind: str, field: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    values = {"db.url": base64.b64encode(b"user:open-sesame@db").decode(), "broken": "%", "none": None}
    obj = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "db", "namespace": "shop"}, field: values}
    stored = Cluster()
    stored.put(f"/registry/{kind.lower()}s/shop/db".encode(), json.dumps(obj, separators=(",", ":")).encode())
    assert run(["kube", "search", str(stored.file(tmp_path / "etcd.db")), "open-sesame", "--show-secrets"], {}) == 0
    assert "user:open-sesame@db" in capsys.readouterr().out


def test_a_search_through_several_backups_decodes_each_version_once(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    repository = str(tmp_path / "repository")
    key = str(tmp_path / "key")
    environment = {"BACKSTAY_STATE_DIR": str(tmp_path / "state"), "BACKSTAY_HOST_ROOT": str(tmp_path)}
    Path(repository).mkdir()
    assert run(["init", repository, "--new-identity", key, "--recovery-kit", str(tmp_path / "kit")], environment) == 0
    store = Cluster()
    for name in ("first", "second", "third"):
        config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop"}}
        store.put(f"/registry/configmaps/shop/{name}".encode(), json.dumps(config_map).encode())
        file = str(store.file(tmp_path / f"{name}.db"))
        assert run(["backup", repository, "--from", file, "--cluster", "shop"], environment) in (0, 3)
    capsys.readouterr()
    with mock.patch.object(ObjectDecoder, "decode", autospec=True, side_effect=ObjectDecoder.decode) as decode:
        run(["kube", "search", repository, "shop", "--history", "--identity", key, "-o", "json"], environment)
    assert [hit["name"] for hit in json.loads(capsys.readouterr().out)] == ["first", "second", "third"]
    assert decode.call_count == 3
