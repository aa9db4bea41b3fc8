"""Stored objects are shown as an API server returns them. `tests/parity/test_kubernetes_objects.py` has those of real servers."""

import json
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.kube.compare.changes import changes
from backstay.kube.conversion import Converter
from backstay.kube.objects import Objects, Settings, open_objects
from backstay.kube.release import Release
from backstay.kube.values import Identity
from backstay.sources import open_direct
from tests.unit.kube.kubernetes_values import write_store

Json = dict[str, Any]
GROUP = "shop.example.com"


def served(stored: Json, release: str = "1.34", definition: Json | None = None) -> tuple[Json, str]:
    group = stored["apiVersion"].rpartition("/")[0]
    identity = Identity(group, "", f"{stored['kind'].lower()}s", stored["kind"], "shop", "a")
    return Converter(Release.parse(release), lambda name: definition).served(identity, json.loads(json.dumps(stored)))


def definition(**spec: Any) -> Json:
    schema = {
        "type": "object",
        "properties": {
            "spec": {
                "type": "object",
                "default": {},
                "properties": {
                    "size": {"type": "integer", "default": 3},
                    "parts": {"type": "array", "items": {"properties": {"colour": {"default": "red"}}}},
                    "note": {"type": "string", "nullable": True, "default": "none"},
                },
            }
        },
    }
    versions = [
        {"name": "v1beta1", "served": False},
        {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}},
    ]
    names = {"kind": "Order", "plural": "orders", "singular": "order"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"orders.{GROUP}"},
        "spec": {"group": GROUP, "names": names, "scope": "Namespaced", "versions": versions, **spec},
    }


@pytest.mark.parametrize(
    ("release", "spec"),
    [
        ("1.19", {"clusterIP": "10.0.0.7"}),
        ("1.34", {
            "clusterIP": "10.0.0.7", "clusterIPs": ["10.0.0.7"], "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack",
            "internalTrafficPolicy": "Cluster",
        }),
    ],
)  # fmt: skip
def test_an_old_service_has_the_fields_that_the_release_has(release: str, spec: Json) -> None:
    stored = {"apiVersion": "v1", "kind": "Service", "spec": {"clusterIP": "10.0.0.7"}}
    expected = {"type": "ClusterIP", "sessionAffinity": "None", **spec}
    assert served(stored, release) == ({**stored, "spec": expected}, "")


def test_an_upgrade_alone_changes_no_field(tmp_path: Path) -> None:
    def state(name: str, release: str, **labels: str) -> Objects:
        web = {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "web", "labels": labels},
            "spec": {"clusterIP": "10.0.0.7"},
        }
        store = write_store(tmp_path / name, [(b"/registry/services/specs/shop/web", json.dumps(web).encode())])
        return open_objects(open_direct(str(store)), Settings(release=Release.parse(release)))

    with state("old.db", "1.19", a="1") as before, state("new.db", "1.34", a="2") as after:
        (change,) = changes(before, after)
    assert [each.path for each in change.fields] == ["metadata.labels.a"]


def test_values_that_somebody_has_set_stay_even_if_they_are_empty() -> None:
    spec = {"replicas": 0, "revisionHistoryLimit": 0, "progressDeadlineSeconds": 5, "strategy": {"type": "Recreate"}}
    found, _ = served({"apiVersion": "apps/v1", "kind": "Deployment", "spec": spec})
    assert {name: found["spec"][name] for name in spec} == spec


def test_a_deployment_of_the_first_clusters_is_shown_in_the_present_group() -> None:
    spec = {"replicas": 2, "rollbackTo": {"revision": 4}}
    found, why = served({"apiVersion": "extensions/v1beta1", "kind": "Deployment", "metadata": {}, "spec": spec})
    assert (found["apiVersion"], why) == ("apps/v1", "")
    assert found["metadata"]["annotations"] == {"deprecated.deployment.rollback.to": "4"}


def test_a_custom_object_gets_the_version_and_the_defaults_of_its_definition() -> None:
    stored = {
        "apiVersion": f"{GROUP}/v1beta1",
        "kind": "Order",
        "spec": {"parts": [{}, {"colour": "blue"}], "note": None},
    }
    found, why = served(stored, definition=definition())
    assert (found["apiVersion"], why) == (f"{GROUP}/v1", "")
    assert found["spec"] == {"size": 3, "parts": [{"colour": "red"}, {"colour": "blue"}], "note": None}


def test_an_unconvertible_object_is_shown_as_stored_with_the_reason(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    order = {
        "apiVersion": f"{GROUP}/v1beta1",
        "kind": "Order",
        "metadata": {"name": "a", "namespace": "shop"},
        "size": 1,
    }
    crd = definition(conversion={"strategy": "Webhook"})
    source = write_store(tmp_path / "backup.db", [
        (f"/registry/apiextensions.k8s.io/customresourcedefinitions/orders.{GROUP}".encode(), json.dumps(crd).encode()),
        (f"/registry/{GROUP}/orders/shop/a".encode(), json.dumps(order).encode()),
    ])  # fmt: skip
    assert run(["kube", "get", str(source), "orders", "-n", "shop", "-o", "json"], {}) == 0
    said = capsys.readouterr()
    assert json.loads(said.out)["items"][0]["size"] == 1
    assert "shown in their stored API version" in said.err
    assert "can only be converted by the CRD's conversion webhook" in said.err
