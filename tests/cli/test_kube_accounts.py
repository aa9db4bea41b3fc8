"""`kube restore`, `kube lost` and `kube export` name what they leave out, and say only what is true about data."""

import itertools
import json
import random
import re
import shlex
import socket
import threading
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.cli.app import run
from backstay.kube.api_server import watchdog
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import (
    CONFIG,
    ROOT,
    SHOP,
    SNAPSHOT_DEFINITIONS,
    SNAPSHOT_GROUP,
    WEB,
    Json,
    backup,
    made,
    put_all,
    restore,
)
from tests.support.kubernetes.small_cluster import etcd as etcd
from tests.support.kubernetes.small_cluster import server as server
from tests.support.kubernetes.small_objects import HOLDER, OTHER_ROOT, RBAC, claim, content, entry, volume, workload
from tests.unit.kube.kubernetes_values import write_store

pytestmark = pytest.mark.slow

Capture = pytest.CaptureFixture[str]
DONE = made("Job", "done", "batch/v1", status={"conditions": [{"type": "Complete", "status": "True"}]})
NIGHTLY = made(
    "VolumeSnapshot", "nightly", f"{SNAPSHOT_GROUP}/v1", spec={"source": {"persistentVolumeClaimName": "data"}},
    status={"boundVolumeSnapshotContentName": "content"},
)  # fmt: skip


def follow(said: str, tmp_path: Path) -> int:
    """Run the last command of backstay in `said`."""
    words = shlex.split(re.findall(r"`backstay (kube restore [^`]+)`", said)[-1])
    return run([*words, "--wait", "0s", "-y"], {"BACKSTAY_STATE_DIR": str(tmp_path / "state")})


@pytest.mark.extended(after=2)
@pytest.mark.parametrize(("words", "status"), [((), 0), (("all",), 0), (("jobs",), 3)])
def test_a_finished_job_is_named_with_the_command_that_restores_it(
    words: tuple[str, ...], status: int, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, SHOP)
    assert restore(server, backup(tmp_path, ROOT, SHOP, DONE), "-n", "shop", *words, "-y") == status
    said = capsys.readouterr().out
    assert "jobs.batch/done -n shop  it has already finished" in said and "Nothing to restore" not in said
    assert follow(said, tmp_path) == 0 and server.find("job", "done", "shop")


def test_a_named_object_that_another_option_does_not_select_is_not_nothing(
    server: SmallApiServer, tmp_path: Path
) -> None:
    assert restore(server, backup(tmp_path, ROOT, SHOP, CONFIG), "cm/app", "-l", "a=b", "-y") == 3


def test_an_object_that_cannot_be_read_is_not_called_present(
    server: SmallApiServer, tmp_path: Path, capsys: Capture
) -> None:
    server.refuse = lambda method, path, body: (403, {"message": "no"}) if "/jobs" in path else None
    assert restore(server, backup(tmp_path, ROOT, SHOP, DONE), "-n", "shop", "-y", "-o", "json") == 0
    assert entry(capsys, "done")["outcome"] == "unknown"


def test_a_label_brings_the_claims_of_all_former_replicas_and_the_pull_secret_and_names_the_rest(
    server: SmallApiServer, tmp_path: Path, capsys: Capture
) -> None:
    sources = [{"secretRef": {"name": "nowhere"}}, {"secretRef": {"name": "perhaps", "optional": True}}]
    pod = {"containers": [{"name": "main", "envFrom": sources}]}
    source = backup(
        tmp_path, ROOT, SHOP, workload("StatefulSet", pod, replicas=1, volumeClaimTemplates=[{"metadata": {"name": "data"}}]),
        *(made("PersistentVolumeClaim", f"data-db-{suffix}") for suffix in ("0", "2", "1-0")),
        made("ServiceAccount", "default", imagePullSecrets=[{"name": "pull"}]), made("Secret", "pull"),
        made("RoleBinding", "read", RBAC, subjects=[{"kind": "ServiceAccount", "name": "default"}]),
    )  # fmt: skip
    assert restore(server, source, "-l", "release=orders", "-y", "-o", "json") == 0
    report = json.loads(capsys.readouterr().out)
    assert {each["name"] for each in report["objects"] if each["needed"]} == {
        "shop",
        "data-db-0",
        "data-db-2",
        "default",
        "pull",
    }
    assert [lack["name"] for lack in report["lacks"]] == ["nowhere", "read"]


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("moves", [False, True])
@pytest.mark.parametrize("selection", ["-n shop", "deployment/db -n shop", "-l release=orders", "sa/api -n shop"])
def test_the_advice_brings_back_every_binding_of_an_account_and_no_other(
    selection: str, moves: bool, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    """Generates each place of a binding with each form of its subject, for the account and for a namesake."""
    chance = random.Random(f"{selection} {moves}")
    other = made("Namespace", "other")
    bindings, present, expected = [], [], set()
    for place, home, kind in itertools.product(
        ("shop", "other", ""), ("shop", "other"), ("ServiceAccount", "User", "Group")
    ):
        subject = {
            "ServiceAccount": {"name": "api", **({} if home == place else {"namespace": home})},
            "User": {"name": f"system:serviceaccount:{home}:api"},
            "Group": {"name": f"system:serviceaccounts:{home}"},
        }[kind]
        name = f"{place or 'cluster'}-{home}-{kind.lower()}"
        binding = made(
            "RoleBinding" if place else "ClusterRoleBinding",
            name,
            RBAC,
            namespace=place,
            subjects=[{"kind": kind, **subject}],
        )
        bindings.append(binding)
        if chance.random() < 0.3:
            present.append(binding)
        if binding in present or home == "shop" or selection == f"-n {place}":
            expected.add(name)
    put_all(etcd, SHOP, other, *present)
    application = made("ServiceAccount", "api"), workload("Deployment", {"serviceAccountName": "api"})
    source = backup(tmp_path, OTHER_ROOT if moves else ROOT, SHOP, other, *application, *bindings)
    assert restore(server, source, *selection.split(), *["--into-other-cluster"] * moves, "-y", "-o", "json") == 0
    for lack in json.loads(capsys.readouterr().out)["lacks"]:
        assert not server.find(lack["kind"], lack["name"], lack["namespace"])
        assert follow(lack["remedy"], tmp_path) == 0
    for binding in bindings:
        name, place = binding["metadata"]["name"], binding["metadata"].get("namespace", "")
        assert bool(server.find(binding["kind"], name, place)) is (name in expected), name


def test_an_account_that_exists_is_not_changed_for_one_workload(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, SHOP, made("ServiceAccount", "default", metadata={"uid": "new"}))
    account = made("ServiceAccount", "default", imagePullSecrets=[{"name": "pull"}])
    source = backup(tmp_path, ROOT, SHOP, workload("Deployment", {}), account, made("Secret", "pull"))
    assert restore(server, source, "deployment/db", "-y") == 0
    said = capsys.readouterr().out
    assert "is missing Secret shop/pull" in said and "imagePullSecrets" not in (
        server.find("sa", "default", "shop") or {}
    )
    assert follow(said, tmp_path) == 0 and server.find("secret", "pull", "shop")


@pytest.mark.parametrize(("words", "acts_on_others"), [(("-n", "shop"), False), ((), True)])
def test_an_object_that_is_only_needed_does_not_act_on_the_whole_cluster(
    words: tuple[str, ...], acts_on_others: bool, server: SmallApiServer, tmp_path: Path
) -> None:
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    aggregated = {"labels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}}
    source = backup(
        tmp_path, ROOT, SHOP, WEB, claim(), made("PriorityClass", "high", "scheduling.k8s.io/v1", globalDefault=True),
        made("StorageClass", "slow", "storage.k8s.io/v1", metadata=default), made("ClusterRole", "own", RBAC, metadata=aggregated),
        made("RoleBinding", "read", RBAC, roleRef={"kind": "ClusterRole", "name": "own"}),
    )  # fmt: skip
    assert restore(server, source, *words, "-y") == 0
    for kind, name, mark in (
        ("pc", "high", "globalDefault"),
        ("sc", "slow", "is-default"),
        ("clusterrole", "own", "aggregate"),
    ):
        found = server.find(kind, name)
        assert found is not None and (mark in json.dumps(found)) is acts_on_others


@pytest.mark.parametrize(
    ("present", "own", "data", "bound"),
    [
        ([], {}, "empty", None),
        ([volume(claimRef=HOLDER)], {}, "old", "disk"),
        ([volume("renamed")], {}, "old", "renamed"),
        ([volume(handle="other", claimRef={**HOLDER, "name": "other"})], {}, "empty", None),
        ([volume(handle="other", claimRef=HOLDER)], {}, "unknown", None),
        ([volume("spare", "other")], {}, "unknown", None),
        ([volume("spare", "other", storageClassName="fast")], {}, "empty", None),
        ([], {"dataSource": {"kind": "PersistentVolumeClaim", "name": "template"}}, "unknown", None),
    ],
)
def test_the_data_of_a_claim_is_judged_by_the_disks_of_the_target(
    present: list[Json], own: Json, data: str, bound: str | None, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path,
    capsys: Capture,
) -> None:  # fmt: skip
    put_all(etcd, *present)
    source = backup(tmp_path, OTHER_ROOT, SHOP, claim(**own), volume(claimRef={**HOLDER, "uid": "old"}))
    assert restore(server, source, "-n", "shop", "--into-other-cluster", "-y", "-o", "json") == 0
    assert entry(capsys, "data")["data"] == data
    assert (server.find("pvc", "data", "shop") or {})["spec"].get("volumeName") == bound


@pytest.mark.parametrize("words", [("-n", "shop", "--with-volumes"), ("ns/shop", "pv/disk")])
def test_a_volume_comes_into_another_cluster_retained_and_after_a_question_about_the_old_one(
    words: tuple[str, ...], server: SmallApiServer, tmp_path: Path, capsys: Capture
) -> None:
    source = backup(tmp_path, OTHER_ROOT, SHOP, claim(), volume(policy="Delete", claimRef={**HOLDER, "uid": "old"}))
    assert restore(server, source, "--with-volumes", "-y") == 2
    assert restore(server, source, "pv", "--into-other-cluster", "-y") == 3
    assert "--with-volumes" in capsys.readouterr().out and server.writes == []
    with mock.patch("click.confirm") as confirm:
        assert [restore(server, source, *words, "--into-other-cluster") for _ in range(2)] == [0, 0]
    (asked,) = confirm.call_args_list
    assert "old cluster no longer uses" in asked.args[0]
    spec = (server.find("pv", "disk") or {})["spec"]
    assert (spec["persistentVolumeReclaimPolicy"], spec["claimRef"]) == ("Retain", HOLDER)
    assert (server.find("pvc", "data", "shop") or {})["spec"]["volumeName"] == "disk"


@pytest.mark.extended(after=1)
@pytest.mark.parametrize(
    ("stored", "is_present", "named"),
    [
        (content(), True, "content-restored"),
        (content(), False, "content"),
        (content(snapshotHandle="monday"), True, "content"),
        (content("Delete"), True, ""),
        (content("Delete"), False, ""),
    ],
)
def test_a_snapshot_is_bound_to_its_retained_content_or_is_left_out(
    stored: Json,
    is_present: bool,
    named: str,
    server: SmallApiServer,
    etcd: EtcdProcess,
    tmp_path: Path,
    capsys: Capture,
) -> None:
    for definition in SNAPSHOT_DEFINITIONS:
        server.api.answer(
            "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", json.dumps(definition).encode(), ""
        )
    put_all(etcd, *[stored] * is_present)
    source = backup(tmp_path, ROOT, SHOP, *SNAPSHOT_DEFINITIONS, stored, NIGHTLY)
    assert [restore(server, source, "-n", "shop", "-y") for _ in range(2)] == [0 if named else 3] * 2
    snapshot = server.find("volumesnapshots", "nightly", "shop")
    if not named:
        assert snapshot is None and f"volumesnapshots.{SNAPSHOT_GROUP}/nightly -n shop" in capsys.readouterr().out
        return
    assert snapshot is not None and snapshot["spec"]["source"] == {"volumeSnapshotContentName": named}
    spec = (server.find("volumesnapshotcontents", named) or {})["spec"]
    assert spec["source"] == {"snapshotHandle": "monday"}
    assert spec["volumeSnapshotRef"] == {"namespace": "shop", "name": "nightly"}
    assert restore(server, source, "volumesnapshots,volumesnapshotcontents", "--dry-run") == 0


def test_an_export_takes_no_new_snapshot_and_names_what_it_leaves_out(tmp_path: Path, capsys: Capture) -> None:
    source = backup(tmp_path, ROOT, SHOP, DONE, *SNAPSHOT_DEFINITIONS, content(), NIGHTLY)
    assert run(["kube", "export", str(source), "-o", "-"], {}) == 0
    out, said = capsys.readouterr()
    assert "volumeSnapshotContentName: content" in out and "snapshotHandle: monday" in out and "shop/done" in said
    assert run(["kube", "export", str(source), "-n", "shop", "-o", "-"], {}) == 0
    out, said = capsys.readouterr()
    assert "nightly" not in out and "shop/nightly" in said


@pytest.mark.parametrize(("words", "status"), [((), 0), (("jobs",), 3), (("job/done",), 3)])
def test_lost_names_a_deleted_job_that_had_finished(
    words: tuple[str, ...], status: int, tmp_path: Path, capsys: Capture
) -> None:
    later = write_store(tmp_path / "later.db", [(b"/registry/namespaces/shop", json.dumps(SHOP).encode())])
    assert run(["kube", "lost", "--from", str(backup(tmp_path, SHOP, DONE)), "--to", str(later), *words], {}) == status
    said = capsys.readouterr().out
    assert "shop/done" in said and "backstay kube restore" in said and "creates automatically" not in said


@pytest.mark.parametrize("hangs_at", ["/api/v1/namespaces/kube-system", "/configmaps"])
def test_a_cluster_that_stops_answering_is_reported_with_doctor(
    hangs_at: str, server: SmallApiServer, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watchdog, "_LATE_SECONDS", 0.5)
    monkeypatch.setattr(watchdog._Probe, "seconds", 3.0)
    has_ended = threading.Event()

    def hang(method: str, path: str, body: Any) -> None:
        if hangs_at in path:
            has_ended.wait()  # the server answers one request at a time

    server.refuse = hang
    try:
        assert restore(server, backup(tmp_path, ROOT, SHOP, CONFIG), "-n", "shop", "--dry-run") == 8
    finally:
        has_ended.set()
    said = capsys.readouterr().err
    assert "the cluster is not responding" in said and "backstay doctor" in said


@pytest.mark.parametrize("words", [("lost", "--from"), ("export", "-o", "-", "--missing-in", "live")])
def test_an_etcd_that_does_not_answer_is_reported_with_doctor(
    words: tuple[str, ...], tmp_path: Path, capsys: Capture
) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"--endpoints=http://127.0.0.1:{closed.getsockname()[1]}"
        assert run(["kube", *words, str(backup(tmp_path, SHOP)), endpoint], {}) == 12
    assert capsys.readouterr().err.count("backstay doctor") == 1


@pytest.mark.extended
def test_search_finds_the_names_of_lists_maps_and_defaults(tmp_path: Path, capsys: Capture) -> None:
    definition = json.loads(json.dumps(SNAPSHOT_DEFINITIONS[0]))
    spec = {"type": "object", "properties": {"byDefault": {"type": "string", "default": "x"}}}
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = {"spec": spec}
    source = backup(tmp_path, workload("Deployment", {"tolerations": [{}], "securityContext": {}}), definition, NIGHTLY)
    for kind, field in (
        ("deployments", "tolerations"),
        ("deployments", "securityContext"),
        ("volumesnapshots", "byDefault"),
    ):
        assert run(["kube", "search", str(source), kind, field], {}) == 0
        assert f"spec.{field}" in capsys.readouterr().out
