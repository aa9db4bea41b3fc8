"""`kube restore` never endangers a disk, and judges the disk of every claim that the selection uses."""

import json
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.cli.app import run
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import (
    ROOT,
    SHOP,
    SNAPSHOT_DEFINITIONS,
    Json,
    backup,
    made,
    patch_file,
    put_all,
    restore,
)
from tests.support.kubernetes.small_cluster import etcd as etcd
from tests.support.kubernetes.small_cluster import server as server
from tests.support.kubernetes.small_objects import HOLDER, OTHER_ROOT, RBAC, claim, content, entry, volume, workload

pytestmark = pytest.mark.slow

Capture = pytest.CaptureFixture[str]
HELD = {**HOLDER, "uid": "old-PersistentVolumeClaim-data"}
USER = workload("Deployment", {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]})
PROVISIONED = {"annotations": {"pv.kubernetes.io/provisioned-by": "driver"}}
ENDING = {"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["example.com/hold"]}
MOVE = ("--into-other-cluster", "--with-volumes")
SELECTIONS = [("-n", "shop"), ("-l", "release=orders"), ("deployment/db",)]


def marked(each: Json, **metadata: Any) -> Json:
    return {**each, "metadata": {**each["metadata"], **metadata}}


def said_by(capsys: Capture) -> str:
    return " ".join("".join(capsys.readouterr()).split())


@pytest.mark.extended(after=3)
@pytest.mark.parametrize("marks", [{}, PROVISIONED])
@pytest.mark.parametrize("policy", ["Delete", "Recycle"])
@pytest.mark.parametrize("how", ["pv/disk", "persistentvolumes"])
def test_an_overwrite_leaves_the_policy_retain_and_says_so(
    how: str, policy: str, marks: Json, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, SHOP, marked(volume(claimRef=HELD), labels={"new": "yes"}, **marks))
    source = backup(tmp_path, ROOT, SHOP, marked(volume(policy=policy, claimRef=HELD), **marks))
    assert restore(server, source, "--overwrite", how, "-y") == 0
    found = server.find("pv", "disk") or {}
    assert (found["spec"]["persistentVolumeReclaimPolicy"], found["metadata"].get("labels")) == ("Retain", None)
    assert "persistentvolumes/disk its policy remains Retain" in said_by(capsys)


def test_a_volume_that_was_saved_with_retain_is_no_conflict_and_no_patch_ends_that(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, SHOP, volume(claimRef=HELD), marked(claim(), **ENDING))
    stored = marked(volume(policy="Delete", claimRef=HELD), finalizers=["kubernetes.io/pv-controller"])
    source = backup(tmp_path, ROOT, SHOP, claim(), stored)
    restore(server, source, "pvc/data", "pv/disk", "--dry-run")
    said = said_by(capsys)
    assert (
        "CONFLICT" not in said and "policy remains Retain" in said and "shop/data: recovers its original data" in said
    )
    patch = patch_file(tmp_path, ("PersistentVolume", {"spec": {"persistentVolumeReclaimPolicy": "Delete"}}))
    assert restore(server, source, "--overwrite", "pv/disk", patch, "-y") == 2
    assert "removes the Retain policy" in said_by(capsys) and server.writes == []


def test_an_overwrite_leaves_the_policy_retain_of_a_snapshot_content(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    for definition in SNAPSHOT_DEFINITIONS:
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        server.api.answer("POST", path, json.dumps(definition).encode(), "")
    put_all(etcd, content())
    source = backup(tmp_path, ROOT, *SNAPSHOT_DEFINITIONS, content("Delete"))
    assert restore(server, source, "--overwrite", "volumesnapshotcontents/content", "-y") == 0
    assert (server.find("volumesnapshotcontents", "content") or {})["spec"]["deletionPolicy"] == "Retain"


@pytest.mark.extended(after=5)
@pytest.mark.parametrize("words", SELECTIONS)
@pytest.mark.parametrize("moves", [False, True])
@pytest.mark.parametrize("name", ["disk", "spare"])
def test_a_claim_that_exists_on_another_disk_is_a_conflict_however_its_user_is_selected(
    name: str,
    moves: bool,
    words: tuple[str, ...],
    server: SmallApiServer,
    etcd: EtcdProcess,
    tmp_path: Path,
    capsys: Capture,
) -> None:
    put_all(etcd, SHOP, USER, marked(claim(volumeName=name), uid="new"), volume(name, "empty", claimRef=HOLDER))
    source = backup(tmp_path, OTHER_ROOT if moves else ROOT, SHOP, USER, claim(), volume(claimRef=HELD))
    assert restore(server, source, *words, *MOVE * moves, "-y") == 3
    said = said_by(capsys)
    assert "Nothing to restore" not in said
    assert (
        "shop/data: UNKNOWN: it already exists, but its disk is not the one" if name == "disk" else "disk -> spare"
    ) in said


def test_a_needed_claim_on_its_old_disk_is_left_alone_whatever_else_has_changed(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, SHOP, marked(claim(), labels={"new": "yes"}), volume(claimRef=HELD))
    assert (
        restore(server, backup(tmp_path, ROOT, SHOP, USER, claim(), volume(claimRef=HELD)), "deployment/db", "-y") == 0
    )
    assert "persistentvolumeclaims" not in said_by(capsys)


def test_a_needed_claim_that_has_lost_its_volume_gets_it_back_or_is_named(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, SHOP, USER, {**claim(), "status": {"phase": "Lost"}})
    source = backup(tmp_path, ROOT, SHOP, USER, claim(), volume(claimRef=HELD))
    restore(server, source, "deployment/db", "--exclude", "pv", "-y")
    assert "shop/data: UNKNOWN: the object exists but refers to a volume that is missing" in said_by(capsys)
    assert restore(server, source, "deployment/db", "-y") == 0
    assert (server.find("pv", "disk") or {})["spec"]["claimRef"]["uid"] == HELD["uid"]


@pytest.mark.parametrize(("handle", "status"), [("old", 0), ("empty", 3)])
def test_lost_compares_the_disk_of_a_recreated_claim(handle: str, status: int, tmp_path: Path, capsys: Capture) -> None:
    (tmp_path / "later").mkdir()
    first = backup(tmp_path, SHOP, claim(), volume(claimRef=HELD))
    last = backup(tmp_path / "later", SHOP, marked(claim(), uid="new"), marked(volume(handle=handle), uid="new"))
    assert run(["kube", "lost", "--from", str(first), "--to", str(last), "-n", "shop"], {}) == status
    said = said_by(capsys)
    assert (
        ("volume.csi.volumeHandle: old -> empty" in said)
        is ("the reclaim policy retains the data" in said)
        is bool(status)
    )


@pytest.mark.parametrize("holder", [{}, {"claimRef": HOLDER}])
@pytest.mark.parametrize(
    ("old", "present", "data"),
    [
        ({"hostPath": {"path": "/mnt/data"}}, {"hostPath": {"path": "/mnt/data"}}, "unknown"),
        *(
            (*({"csi": {"volumeHandle": "1", "volumeAttributes": {"server": name}}} for name in ("a", other)), data)
            for other, data in (("a", "old"), ("b", "unknown"))
        ),
    ],
)
def test_a_volume_of_another_cluster_that_only_reads_like_the_old_one_has_unknown_data(
    old: Json,
    present: Json,
    data: str,
    holder: Json,
    server: SmallApiServer,
    etcd: EtcdProcess,
    tmp_path: Path,
    capsys: Capture,
) -> None:
    put_all(etcd, made("PersistentVolume", "disk", spec={**present, **holder}, metadata={"uid": "new"}))
    source = backup(tmp_path, OTHER_ROOT, SHOP, claim(), made("PersistentVolume", "disk", spec=old))
    assert restore(server, source, "-n", "shop", "--into-other-cluster", "-y", "-o", "json") == 0
    assert entry(capsys, "data")["data"] == data


@pytest.mark.parametrize("present", [[], [volume("renamed")]])
@pytest.mark.parametrize("policy", ["Delete", "Retain"])
def test_a_move_names_the_volumes_by_which_the_old_cluster_would_delete_the_data(
    policy: str, present: list[Json], server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, *present)
    source = backup(tmp_path, OTHER_ROOT, SHOP, claim(), volume(policy=policy, claimRef=HELD))
    with mock.patch("click.confirm") as confirm:
        assert restore(server, source, "-n", "shop", *MOVE) == 0
    for words in (confirm.call_args.args[0], *capsys.readouterr()):
        is_named = "in the old cluster, set the reclaim or deletion policy of persistentvolumes/disk" in " ".join(
            words.split()
        )
        assert is_named is (policy == "Delete")


def test_a_moved_volume_does_not_get_the_finalizer_that_kubernetes_removes_under_retain(
    server: SmallApiServer, tmp_path: Path
) -> None:
    finalizers = ["kubernetes.io/pv-controller", "external-provisioner.volume.kubernetes.io/finalizer"]
    source = backup(tmp_path, OTHER_ROOT, marked(volume(policy="Delete"), finalizers=finalizers))
    assert restore(server, source, "pv/disk", *MOVE, "-y") == 0
    assert "finalizers" not in (server.find("pv", "disk") or {})["metadata"]


@pytest.mark.parametrize("marks", [{}, ENDING])
def test_data_whose_volume_still_exists_is_not_called_deleted(
    marks: Json, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    old = volume(policy="Delete", claimRef=HELD)
    put_all(etcd, SHOP, marked(old, **marks))
    restore(server, backup(tmp_path, ROOT, SHOP, claim(), old), "-n", "shop", "--dry-run")
    said = said_by(capsys)
    assert "shop/data: UNKNOWN" in said and "persistentVolumeReclaimPolicy to Retain on the volume disk" in said


@pytest.mark.extended
@pytest.mark.parametrize("is_in_backup", [False, True])
@pytest.mark.parametrize(
    ("selector", "labels"),
    [
        ({"matchLabels": {"monitoring": "true"}}, {"team": "shop"}),
        ({"matchExpressions": [{"key": "monitoring", "operator": "Exists"}]}, {"team": "shop"}),
        ({"matchLabels": {"monitoring": "false"}}, {"monitoring": "true", "team": "shop"}),
        ({"matchExpressions": [{"key": "private", "operator": "DoesNotExist"}]}, None),
    ],
)
def test_a_role_that_is_only_needed_gives_its_rules_to_no_aggregated_role(
    selector: Json, labels: Json | None, is_in_backup: bool, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path,
    capsys: Capture,
) -> None:  # fmt: skip
    aggregated = made("ClusterRole", "monitoring", RBAC, aggregationRule={"clusterRoleSelectors": [selector]})
    put_all(etcd, *[aggregated] * (not is_in_backup))
    source = backup(
        tmp_path, ROOT, SHOP, made("ClusterRole", "own", RBAC, metadata={"labels": {"monitoring": "true", "team": "shop"}}),
        made("RoleBinding", "read", RBAC, roleRef={"kind": "ClusterRole", "name": "own"}), *[aggregated] * is_in_backup,
    )  # fmt: skip
    assert restore(server, source, "-n", "shop", "-y") == 0
    found = server.find("clusterrole", "own")
    assert (found and found["metadata"]["labels"]) == labels
    why = "this role's rules will not be aggregated" if found else "this role was selected only as a dependency"
    assert (f"clusterroles.rbac.authorization.k8s.io/own {why}" in said_by(capsys)) is (
        "monitoring" not in (labels or {})
    )
