"""Objects of old clusters are exported so that a present API server accepts them, or they are named with the reason."""

import json
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.kube.export import ExportContext, Left, left_out
from backstay.kube.export.api_upgrades import as_accepted
from backstay.kube.release import Release
from backstay.kube.values import Identity
from tests.unit.kube.kubernetes_values import write_store

KEEPS = "x-kubernetes-preserve-unknown-fields"
Json = dict[str, Any]


def definition(schema: Json | None, **spec: Any) -> Json:
    version = {"name": "v1", **({} if schema is None else {"schema": {"openAPIV3Schema": schema}})}
    return {"kind": "CustomResourceDefinition", "spec": {"versions": [version], **spec}}


def schema_of(json: Json) -> Json:
    found: Json = as_accepted(json)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return found


def test_a_definition_without_a_schema_keeps_every_field() -> None:
    accepted = as_accepted(definition(None, preserveUnknownFields=True))
    assert "preserveUnknownFields" not in accepted["spec"]
    assert schema_of(definition(None)) == {"type": "object", KEEPS: True}


def test_a_schema_without_types_gets_them_and_loses_no_field() -> None:
    old = {
        "properties": {
            "metadata": {}, "spec": {"properties": {"seat": {"type": "string"}, "any": {}}}, "tags": {"items": {"type": "string"}},
            "map": {"additionalProperties": {"type": "integer"}}, "port": {"x-kubernetes-int-or-string": True},
        }
    }  # fmt: skip
    assert schema_of(definition(old, preserveUnknownFields=True)) == {
        "type": "object", KEEPS: True,
        "properties": {
            "metadata": {"type": "object"},
            "spec": {"type": "object", KEEPS: True, "properties": {"seat": {"type": "string"}, "any": {KEEPS: True}}},
            "tags": {"type": "array", "items": {"type": "string"}},
            "map": {"type": "object", "additionalProperties": {"type": "integer"}},
            "port": {"x-kubernetes-int-or-string": True},
        },
    }  # fmt: skip


def test_a_present_definition_stays_as_it_is() -> None:
    present = definition({"type": "object", "properties": {"spec": {"type": "object"}}})
    assert as_accepted(present) is present


@pytest.mark.parametrize(
    ("effects", "accepted"), [("Unknown", "NoneOnDryRun"), (None, "NoneOnDryRun"), ("None", "None")]
)
def test_a_webhook_says_something_about_dry_runs(effects: str | None, accepted: str) -> None:
    hook = {"kind": "ValidatingWebhookConfiguration", "webhooks": [{"name": "a", "sideEffects": effects}]}
    assert as_accepted(hook)["webhooks"][0]["sideEffects"] == accepted


@pytest.mark.parametrize(("release", "why"), [("1.24", None), ("1.25", Left.REMOVED), ("1.37", Left.REMOVED)])
def test_a_type_that_was_removed_is_named_instead_of_exported(release: str, why: Left | None) -> None:
    policy = {"apiVersion": "policy/v1beta1", "kind": "PodSecurityPolicy", "metadata": {}}
    identity = Identity("policy", "v1beta1", "podsecuritypolicies", "PodSecurityPolicy", "", "restricted")
    assert left_out(identity, policy, ExportContext(release=Release.parse(release))) is why


def item(kind: str, name: str, api_version: str = "v1", namespace: str = "", **body: Any) -> bytes:
    metadata = {"name": name, "uid": f"u-{name}", **({"namespace": namespace} if namespace else {})}
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **body}).encode()


def test_an_export_names_what_its_objects_need_and_the_target_lacks(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    spaces = [(f"/registry/namespaces/{name}".encode(), item("Namespace", name)) for name in ("default", "team")]
    pod = {"template": {"spec": {"priorityClassName": "high"}}}
    source = write_store(tmp_path / "source.db", [
        *spaces, (b"/registry/priorityclasses/high", item("PriorityClass", "high", "scheduling.k8s.io/v1")),
        (b"/registry/deployments/team/web", item("Deployment", "web", "apps/v1", "team", spec=pod)),
    ])  # fmt: skip
    target = write_store(tmp_path / "target.db", spaces[:1])
    words = ["kube", "export", str(source), "--missing-in", str(target), "-o", "-"]
    assert run([*words, "-n", "team"], {}) == 0
    assert "PriorityClass high (for deployments.apps team/web)" in capsys.readouterr().err
    assert run(words, {}) == 0
    assert "should also be exported" not in capsys.readouterr().err


def test_a_free_volume_is_not_called_taken(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def store(**volume: Any) -> Path:
        return write_store(tmp_path / "s.db", [
            (b"/registry/persistentvolumes/disk", item("PersistentVolume", "disk", spec=volume)),
            (b"/registry/persistentvolumeclaims/shop/data",
             item("PersistentVolumeClaim", "data", namespace="shop", spec={"volumeName": "disk"})),
        ])  # fmt: skip

    assert run(["kube", "export", str(store()), "-o", "-"], {}) == 0
    assert "spec.claimRef" not in capsys.readouterr().err
    held = {"namespace": "shop", "name": "data", "uid": "old"}
    assert run(["kube", "export", str(store(claimRef=held)), "-o", "-"], {}) == 0
    assert (
        "will remain pending: disk; to bind a volume to its new PVC and keep its data, remove the uid from its spec.claimRef"
        in capsys.readouterr().err
    )


def test_an_object_is_found_by_its_type_after_its_definition_was_deleted(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    crd, key = (
        b"/registry/apiextensions.k8s.io/customresourcedefinitions/backups.example.com",
        b"/registry/example.com/backups/shop/a",
    )
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"plural": "backups", "kind": "Backup"}}
    writes = [(crd, item("CustomResourceDefinition", "backups.example.com", "apiextensions.k8s.io/v1", spec=spec)),
              (key, item("Backup", "a", "example.com/v1", "shop")), (key, None), (crd, None)]  # fmt: skip
    source = write_store(tmp_path / "s.db", writes)
    assert run(["kube", "history", str(source), "backups/a", "-n", "shop"], {}) == 0
    assert "deleted" in capsys.readouterr().out
