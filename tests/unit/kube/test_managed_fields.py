"""Who wrote each line of an object's YAML."""

import json
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.kube.history.managed_fields import line_writers
from backstay.kube.printers.objects import without_managed_fields
from backstay.kube.printers.yaml_text import yaml_of
from tests.support.backups.past_cluster import snapshot

OBJECT = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web", "finalizers": ["a", "b"]},
    "spec": {
        "replicas": 3,
        "selector": {"matchLabels": {"app": "web"}},
        "containers": [{"name": "web", "image": "web:2"}, {"name": "log", "image": "log:1"}],
    },
}


def entry(manager: str, time: str, fields: object) -> dict[str, object]:
    return {"manager": manager, "time": f"2026-12-24T{time}:00Z", "fieldsV1": fields}


def test_each_line_has_its_last_writer() -> None:
    web, log = ('k:{"name":"web"}', 'k:{"name":"log"}')
    first = {
        "f:spec": {"f:replicas": {}, "f:selector": {}, "f:containers": {web: {".": {}, "f:name": {}, "f:image": {}}}}
    }
    later = {
        "f:metadata": {"f:finalizers": {'v:"b"': {}}},
        "f:spec": {"f:replicas": {}, "f:containers": {log: {".": {}}}},
    }
    item = json.loads(json.dumps(OBJECT))
    item["metadata"]["managedFields"] = [entry("scaler", "10:00", later), entry("maker", "09:00", first)]
    text = yaml_of(without_managed_fields(item))
    found = {line.strip(): writer for line, writer in zip(text.splitlines(), line_writers(text, item), strict=True)}
    assert found["replicas: 3"] == "scaler"
    assert found["app: web"] == "maker"
    assert found["- image: web:2"] == "maker"
    assert found["- image: log:1"] == "scaler"
    assert (found["- a"], found["- b"]) == ("", "scaler")
    assert found["kind: Deployment"] == found["spec:"] == ""


def test_the_command_shows_them_beside_the_yaml(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = str(snapshot(tmp_path / "shop.db"))
    assert run(["kube", "get", path, "deployment", "cart", "-n", "tools", "-o", "writers"], {}) == 0
    lines = capsys.readouterr().out.splitlines()
    assert any(line.startswith("kube-data") and line.endswith("|   replicas: 2") for line in lines)
    assert not any("managedFields" in line for line in lines)


def test_a_list_ends_at_its_limit(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = str(snapshot(tmp_path / "shop.db"))
    assert run(["kube", "get", path, "deployments,services", "-A", "--limit", "9", "-o", "name"], {}) == 0
    names = capsys.readouterr().out.split()
    assert [each.partition("/")[0] for each in names] == [*["deployment.apps"] * 8, "service"]
