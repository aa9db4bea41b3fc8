"""The file of --patch, and what its patches do to an object."""

import json
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.kube.patches.json_patch import apply_operations
from backstay.kube.patches.merge_patch import merge
from backstay.kube.patches.patch_file import read_patches
from backstay.kube.patches.patcher import Patcher
from backstay.kube.values import Identity

Json = dict[str, Any]
WEB = Identity("apps", "v1", "deployments", "Deployment", "shop", "web")
DEPLOYMENT = {
    "apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 2},
    "metadata": {"name": "web", "namespace": "shop", "labels": {"tier": "front"}},
}  # fmt: skip
NO_REPLICAS = (
    "- target: {kind: Deployment}\n  patch: |-\n    - op: replace\n      path: /spec/replicas\n      value: 0\n"
)


def patcher_of(content: str | bytes, directory: Path, volume: Json | None = None) -> Patcher:
    (directory / "patch").write_bytes(content.encode() if isinstance(content, str) else content)
    return Patcher(list(read_patches(directory / "patch")), lambda name: volume)


@pytest.mark.parametrize(
    ("operation", "result"),
    [
        ({"op": "add", "path": "/l/1", "value": 9}, {"l": [1, 9, 2], "a/b": 0}),
        ({"op": "add", "path": "/l/-", "value": None}, {"l": [1, 2, None], "a/b": 0}),
        ({"op": "remove", "path": "/a~1b"}, {"l": [1, 2]}),
        ({"op": "replace", "path": "/l/0", "value": 9}, {"l": [9, 2], "a/b": 0}),
        ({"op": "move", "from": "/l/0", "path": "/l/1"}, {"l": [2, 1], "a/b": 0}),
        ({"op": "copy", "from": "/l", "path": "/~01"}, {"l": [1, 2], "a/b": 0, "~1": [1, 2]}),
        ({"op": "test", "path": "/l", "value": [1, 2]}, {"l": [1, 2], "a/b": 0}),
        ({"op": "test", "path": "/a~1b", "value": False}, None),
        ({"op": "add", "path": "/l/3", "value": 9}, None),
        ({"op": "add", "path": "/x/y", "value": 9}, None),
        ({"op": "remove", "path": "/l/01"}, None),
        ({"op": "replace", "path": "/x", "value": 9}, {"l": [1, 2], "a/b": 0, "x": 9}),
        ({"op": "replace", "path": "/x/y", "value": 9}, None),
        ({"op": "replace", "path": "/l/2", "value": 9}, None),
        ({"op": "replace", "path": "/l/-1", "value": 9}, {"l": [1, 9], "a/b": 0}),
        ({"op": "add", "path": "/l/-1", "value": 9}, {"l": [1, 2, 9], "a/b": 0}),
        ({"op": "remove", "path": "/l/-3"}, None),
        ({"op": "move", "from": "/l", "path": "/l/0"}, None),
    ],
)
def test_a_json_patch_follows_rfc_6902_as_kustomize_does(operation: Json, result: Json | None) -> None:
    document = {"l": [1, 2], "a/b": 0}
    if result is None:
        with pytest.raises(ValueError, match="/"):
            apply_operations(document, [operation])
    else:
        assert apply_operations(document, [operation]) == result
    assert document == {"l": [1, 2], "a/b": 0}


def test_a_merge_patch_merges_the_lists_of_built_in_types_by_name_and_replaces_others() -> None:
    pod = {"containers": [{"name": "a", "image": "1", "args": ["x"]}, {"name": "b"}], "nodeName": "n"}
    patch = {"containers": [{"name": "a", "image": "2"}], "nodeName": None}
    assert merge(pod, patch) == {"containers": [{"name": "a", "image": "2"}]}
    assert merge(pod, patch, is_strategic=True) == {
        "containers": [{"name": "a", "image": "2", "args": ["x"]}, {"name": "b"}]
    }
    changes = [{"name": "a", "$patch": "delete"}, {"name": "c"}]
    assert merge(pod, {"containers": changes}, is_strategic=True)["containers"] == [{"name": "c"}, {"name": "b"}]
    whole = [{"$patch": "replace"}, {"name": "c"}]
    assert merge(pod, {"containers": whole}, is_strategic=True)["containers"] == [{"name": "c"}]
    with pytest.raises(ValueError, match="must specify `name`"):
        merge(pod, {"containers": [{"image": "2"}]}, is_strategic=True)


@pytest.mark.parametrize(
    "content",
    [
        NO_REPLICAS,
        f"---\napiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\npatches:\n{NO_REPLICAS}---\n",
        NO_REPLICAS.replace("\n", "\r\n").encode("utf-8-sig"),
        json.dumps([{"target": {"name": "w.*"}, "patch": {"spec": {"replicas": 0}}}], indent="\t"),
        "- target: {labelSelector: tier=front, version: v1}\n  patch: '{metadata: {name: any}, spec: {replicas: 0}}'",
        "- path: beside.yaml",
    ],
)
def test_a_patch_file_is_read_as_people_write_and_save_it(content: str | bytes, tmp_path: Path) -> None:
    (tmp_path / "beside.yaml").write_text(json.dumps(DEPLOYMENT | {"spec": {"replicas": 0}}))
    patcher = patcher_of(content, tmp_path)
    assert patcher.apply(WEB, DEPLOYMENT) == DEPLOYMENT | {"spec": {"replicas": 0}}
    patcher.require_all_used()


@pytest.mark.parametrize(
    ("content", "words"),
    [
        ("", "empty"),
        ("patches: []", "list of patches"),
        (json.dumps(DEPLOYMENT), "list of patches"),
        (b"- target: {name: caf\xe9}", "UTF-8"),
        (NO_REPLICAS.replace("  patch", "\tpatch"), "a tab"),
        (f"{NO_REPLICAS}---\n{NO_REPLICAS}", "more than one YAML document"),
        (f"images: []\npatches:\n{NO_REPLICAS}", "`images` is not supported"),
        ("- {op: remove, path: /spec}", "must be nested under `patch`"),
        ("- {target: {}, target: {}, patch: {a: 1}}", "twice"),
        ("- {target: {}}", "either `patch` or `path`"),
        ("- {path: missing.yaml}", "cannot be read"),
        ("- {patch: {spec: {}}}", "requires a `target`"),
        ("- {target: null, patch: {spec: {}}}", "must be a map"),
        ("- {target: {}, patch: {$patch: delete}}", "--exclude"),
        ("- {target: {}, patch: {a: .inf}}", "JSON"),
        (NO_REPLICAS.replace("kind", "kinds"), "unknown field `kinds`"),
        (NO_REPLICAS.replace("Deployment", "'*'"), "regular expression"),
        (NO_REPLICAS.replace("kind: Deployment", "labelSelector: 'a b'"), "labelSelector"),
        (NO_REPLICAS.replace("replace", "set"), "requires `op`"),
        (NO_REPLICAS.replace("/spec/replicas", "spec.replicas"), "must be a path such as"),
        (NO_REPLICAS.replace("value", "values"), "is missing `value`"),
        (NO_REPLICAS.replace("spec/", "spek/"), "/spek does not exist"),
        (
            "- {target: {}, options: {allowNameChange: true}, patch: {metadata: {name: new}}}",
            "must not change metadata.name",
        ),
        ("- {target: {}, options: {other: true}, patch: {a: 1}}", "unknown field `other`"),
        (NO_REPLICAS.replace("Deployment", "'[[:nothing:]]'"), "regular expression"),
        (NO_REPLICAS.replace("spec/replicas", "metadata/name"), "must not change metadata.name"),
        (NO_REPLICAS.replace("Deployment", "Deploy"), "does not match any"),
    ],
)
def test_a_wrong_patch_is_an_error_with_its_place(content: str | bytes, words: str, tmp_path: Path) -> None:
    def use() -> None:
        patcher = patcher_of(content, tmp_path)
        patcher.apply(WEB, DEPLOYMENT)
        patcher.require_all_used()

    with pytest.raises(errors.PatchInvalid) as caught:
        use()
    assert words in str(caught.value) and str(tmp_path) in caught.value.where


@pytest.mark.parametrize(("of_volume", "keeps_volume"), [("slow", False), ("fast", True)])
def test_a_claim_with_another_class_keeps_only_a_volume_of_that_class(
    of_volume: str, keeps_volume: bool, tmp_path: Path
) -> None:
    patch = "- {target: {}, patch: {spec: {storageClassName: fast}}}"
    patcher = patcher_of(patch, tmp_path, {"spec": {"storageClassName": of_volume}})
    claim = Identity("", "v1", "persistentvolumeclaims", "PersistentVolumeClaim", "shop", "data")
    patched = patcher.apply(claim, {"spec": {"storageClassName": "slow", "volumeName": "disk"}})
    assert ("volumeName" in patched["spec"]) is keeps_volume


def test_a_patch_for_a_udp_port_leaves_the_tcp_port_of_that_number() -> None:
    tcp, udp = {"port": 53, "protocol": "TCP"}, {"port": 53, "protocol": "UDP"}
    patch = {"spec": {"ports": [udp | {"$patch": "delete"}]}}
    assert merge({"spec": {"ports": [tcp, udp]}}, patch, is_strategic=True) == {"spec": {"ports": [tcp]}}


def test_a_patch_that_names_a_core_object_leaves_the_same_kind_of_another_group(tmp_path: Path) -> None:
    patcher = patcher_of("- patch: {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {a: 1}}", tmp_path)
    for group, patched in (("", {"spec": {"a": 1}, "metadata": {}}), ("serving.knative.dev", {})):
        assert patcher.apply(Identity(group, "v1", "services", "Service", "shop", "web"), {}) == patched


def test_a_patch_file_in_another_encoding_gets_a_request_for_utf_8(tmp_path: Path) -> None:
    with pytest.raises(errors.PatchInvalid) as caught:
        patcher_of(NO_REPLICAS.encode("utf-16"), tmp_path)
    assert caught.value.next_step == "save the file as UTF-8"
