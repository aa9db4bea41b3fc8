"""What `kube restore --replace` refuses to remove. tests/kubernetes/test_restore_moving.py has the journeys with controllers."""

import json
import shlex
from pathlib import Path
from unittest import mock

import pytest

from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import ROOT, SHOP, Json, backup, made, put_all, restore
from tests.support.kubernetes.small_cluster import etcd as etcd
from tests.support.kubernetes.small_cluster import server as server
from tests.support.kubernetes.small_objects import HOLDER, claim, volume

pytestmark = pytest.mark.slow

Capture = pytest.CaptureFixture[str]
OLD_HOLDER = {**HOLDER, "uid": "old-PersistentVolumeClaim-data"}
REPLACE = ("-n", "shop", "--replace", "pvc/data")


def new_claim(**metadata: object) -> Json:
    found = claim(volumeName="empty")
    return {**found, "metadata": {**found["metadata"], "uid": "new", **metadata}}


def has_deleted(server: SmallApiServer) -> bool:
    return any(method == "DELETE" for method, _ in server.writes)


@pytest.fixture
def source(server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path) -> Path:
    """The backup of a claim that has a new, empty volume by now."""
    old = volume(claimRef=OLD_HOLDER)
    put_all(etcd, SHOP, old, volume("empty", "new", "Delete", claimRef={**HOLDER, "uid": "new"}), new_claim())
    return backup(tmp_path, ROOT, SHOP, old, claim())


@pytest.mark.parametrize(
    ("words", "status"),
    [
        ((), 3),
        (("--overwrite", "pvc"), 3),
        ((*REPLACE, "--dry-run"), 0),
        (("--replace", "pvc"), 2),
        (("--replace", "ns/shop"), 3),
    ],
)
def test_only_its_own_name_allows_the_removal_of_a_claim(
    words: tuple[str, ...], status: int, source: Path, server: SmallApiServer
) -> None:
    assert restore(server, source, "-n", "shop", *words, "-y") == status
    assert not server.writes


def test_the_new_volume_is_retained_and_the_old_one_reserved_before_the_claim_goes(
    source: Path, server: SmallApiServer, capsys: Capture
) -> None:
    assert restore(server, source, *REPLACE, "-y", "--wait", "1m", "-o", "json") == 0
    writes = [
        (method, path.partition("?")[0].rpartition("/")[2]) for method, path in server.writes if "reviews" not in path
    ]
    assert writes[:3] == [("PATCH", "empty"), ("PATCH", "disk"), ("DELETE", "data")]
    assert server.find("pv", "empty")["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    assert server.find("pvc", "data", "shop")["spec"]["volumeName"] == "disk"
    (obstacle,) = json.loads(capsys.readouterr().out)["inTheWay"]
    assert (obstacle["reason"], obstacle["displacedVolume"], obstacle["gone"]) == ("new-claim", "empty", True)


@pytest.mark.extended(after=3)
@pytest.mark.parametrize(
    "change",
    [
        pytest.param(new_claim(labels={"edited": "yes"}), id="the claim is edited"),
        pytest.param(new_claim(uid="third"), id="the claim is another one"),
        pytest.param(volume(claimRef={**HOLDER, "name": "other", "uid": "other"}), id="the old volume is taken"),
        pytest.param(volume(policy="Delete", claimRef=OLD_HOLDER), id="the old volume is being deleted"),
    ],
)
def test_a_claim_stays_if_the_cluster_changes_during_the_question(
    change: Json, source: Path, server: SmallApiServer, etcd: EtcdProcess
) -> None:
    with mock.patch("click.confirm", side_effect=lambda *_, **__: put_all(etcd, change)):
        assert restore(server, source, *REPLACE) == 3
    assert not has_deleted(server)


def test_a_claim_stays_if_its_volume_cannot_be_retained(source: Path, server: SmallApiServer) -> None:
    server.refuse = lambda method, path, _: (403, {"message": "no"}) if method == "PATCH" and "/empty" in path else None
    assert restore(server, source, *REPLACE, "-y") == 3
    assert not has_deleted(server)


def test_a_terminal_does_not_offer_an_object_whose_controller_may_clean_up(
    source: Path, server: SmallApiServer, etcd: EtcdProcess, capsys: Capture
) -> None:
    put_all(etcd, new_claim(finalizers=["example.com/wipe"]))
    with mock.patch("sys.stdin.isatty", return_value=True), mock.patch("click.confirm"):
        assert restore(server, source, "-n", "shop") == 3
    assert not server.writes and "first stop the controller for example.com/wipe" in capsys.readouterr().err


def test_the_plan_names_the_ephemeral_volumes_that_go_with_a_pod(
    source: Path, server: SmallApiServer, etcd: EtcdProcess, capsys: Capture
) -> None:
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}, {"name": "cache", "ephemeral": {}}]
    put_all(etcd, made("Pod", "db", spec={"nodeName": "w1", "volumes": volumes}))
    restore(server, source, *REPLACE, "--dry-run")
    assert "shop/db-cache: this ephemeral PVC is deleted with its pod" in capsys.readouterr().out


def test_a_repeated_command_has_the_way_back_for_what_the_first_run_has_overwritten(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: Capture
) -> None:
    put_all(etcd, SHOP, made("ConfigMap", "app", data={"a": "new"}, metadata={"uid": "new"}))
    source = backup(tmp_path, ROOT, SHOP, made("ConfigMap", "app", data={"a": "old"}))
    for _ in range(2):
        assert restore(server, source, "--overwrite", "cm/app", "-y", "-o", "json") == 0
        report = json.loads(capsys.readouterr().out)
    (way_back,) = report["earlierUndo"]
    file, *words = shlex.split(way_back.partition("kube restore ")[2])
    assert restore(server, Path(file), *words, "-y") == 0
    assert server.find("cm", "app", "shop")["data"] == {"a": "new"}


def test_the_rest_of_a_namespace_that_was_already_being_deleted_is_not_offered(
    server: SmallApiServer, tmp_path: Path, capsys: Capture
) -> None:
    ending = made("Namespace", "ending", metadata={"deletionTimestamp": "2024-01-01T00:00:00Z"})
    rest = made("ConfigMap", "rest", namespace="ending")
    source = backup(tmp_path, ROOT, SHOP, ending, rest, made("Namespace", "lost"))
    assert restore(server, source, "-n", "shop", "-y", "-o", "json") == 0
    assert [obj["name"] for obj in json.loads(capsys.readouterr().out)["stillMissing"]["objects"]] == ["lost"]


def test_a_named_node_gets_its_labels_and_keeps_those_of_its_kubelet(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    def node(uid: str, **labels: str) -> Json:
        metadata = {"name": "w1", "uid": uid, "labels": {"node.kubernetes.io/instance-type": uid, **labels}}
        return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {"providerID": uid}}

    put_all(etcd, node("large"))
    assert restore(server, backup(tmp_path, ROOT, node("small", disk="ssd")), "node/w1", "-y") == 0
    assert server.find("node", "w1")["metadata"]["labels"] == node("large", disk="ssd")["metadata"]["labels"]


@pytest.mark.extended
def test_an_overwrite_leaves_the_keep_policy_to_what_helm_has_installed_again(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    keep = {"helm.sh/resource-policy": "keep"}
    put_all(etcd, SHOP, made("ConfigMap", "app", data={"a": "new"}, metadata={"uid": "new", "annotations": keep}))
    source = backup(tmp_path, ROOT, SHOP, made("ConfigMap", "app", data={"a": "old"}))
    assert restore(server, source, "--overwrite", "cm/app", "-y") == 0
    found = server.find("cm", "app", "shop")
    assert (found["data"], found["metadata"]["annotations"]) == ({"a": "old"}, keep)
