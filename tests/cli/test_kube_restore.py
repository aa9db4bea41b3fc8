"""`kube restore` as typed: what it plans, writes, leaves alone and prints, through the labs' API server over a real etcd.

`tests/kubernetes` has the same on real API servers with their controllers.
"""

import base64
import gzip
import json
import shlex
import signal
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from backstay import connect
from backstay.cli.app import run
from tests.support.backups.assessed_host import FLAG, KEYS
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes.encrypted_values import configuration, encrypt
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import (
    ALL,
    CONFIG,
    DEFINITION,
    FORMER,
    GROUP,
    ORDER,
    PASSWORD,
    ROOT,
    SHOP,
    WEB,
    Json,
    actions,
    backup,
    key_of,
    made,
    outcomes,
    owned_by,
    put,
    put_all,
    restore,
)
from tests.support.kubernetes.small_cluster import etcd as etcd
from tests.support.kubernetes.small_cluster import server as server
from tests.support.samples import golden
from tests.unit.kube.kubernetes_values import write_store

pytestmark = pytest.mark.slow


def test_a_deleted_namespace_is_restored_with_its_dependencies(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, *ALL)
    assert restore(server, source, "-n", "shop", "--dry-run", "-o", "json") == 0
    assert server.writes == []
    assert actions(capsys) == {
        "namespaces/shop": "create", "customresourcedefinitions/orders.shop.example.com": "create",
        "priorityclasses/high": "create", "secrets/order-password": "create", "configmaps/app": "create",
        "orders/first": "create", "deployments/web": "create", "replicasets/web-1": "create", "replicasets/web-2": "create",
    }  # fmt: skip

    assert restore(server, source, "-n", "shop", "-y") == 0
    assert "Restored and verified 9 objects" in capsys.readouterr().out
    order, password = server.find("orders", "first", "shop"), server.find("secret", "order-password", "shop")
    assert order is not None and password is not None
    assert order["status"] == {"invoice": "2026-0815"}
    assert order["metadata"]["uid"] != ORDER["metadata"]["uid"]
    assert [each["uid"] for each in password["metadata"]["ownerReferences"]] == [order["metadata"]["uid"]]
    config = server.find("configmap", "app", "shop")
    assert config is not None
    assert [each["manager"] for each in config["metadata"]["managedFields"]] == ["argocd"]
    assert "kubectl.kubernetes.io/last-applied-configuration" in config["metadata"]["annotations"]

    server.requests.clear()
    assert restore(server, source, "-n", "shop", "-y", "-o", "json") == 0
    assert server.writes == []
    assert set(actions(capsys).values()) == {"keep", "leave"}


@pytest.mark.parametrize("words", [("namespace/shop",), ("ns", "shop"), (f"crd/orders.{GROUP}", "-n", "shop")])
def test_a_namespace_or_definition_is_restored_with_the_objects_deleted_with_it(
    words: tuple[str, ...], server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert restore(server, backup(tmp_path, *ALL), *words, "--dry-run", "-o", "json") == 0
    found = actions(capsys)
    assert found["orders/first"] == "create"
    assert found.get("deployments/web", "") == ("create" if "crd" not in words[0] else "")
    assert found["secrets/order-password"] == "create"


def test_claims_do_not_wait_for_the_stateful_set_that_would_make_new_ones(
    server: SmallApiServer, tmp_path: Path
) -> None:
    database = made("StatefulSet", "db", "apps/v1", spec={"replicas": 1})
    claim = made("PersistentVolumeClaim", "data-db-0", spec={"storageClassName": "fast"}, metadata=owned_by(database))
    assert restore(server, backup(tmp_path, ROOT, SHOP, claim, database), "-n", "shop", "-y") == 0
    created = [path for method, path in server.requests if method == "POST" and "accessreview" not in path]
    places = [next(n for n, path in enumerate(created) if kind in path) for kind in ("claims", "statefulsets")]
    assert places == sorted(places)


def test_a_field_that_no_update_can_change_needs_a_deletion(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, SHOP, made("Service", "db", spec={"clusterIP": "None"}))
    server.store.create(
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": {"team": "shop"}}}, ""
    )
    other = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": {"clusterIP": "10.0.0.9"}}
    server.store.create(other, "shop")
    assert restore(server, source, "-n", "shop", "-y", "--overwrite", "svc/db") == 3
    assert restore(server, source, "-n", "shop", "--dry-run", "--overwrite", "svc/db") == 3
    said = " ".join(capsys.readouterr().err.split())
    assert (
        "then add --replace services/db" in said
        and "its current addresses and any load balancer will be released" in said
    )
    assert "--replace services/db`" not in said, "no printed command takes its address from a Service"


def test_a_claim_is_not_offered_for_replacement_unless_it_gets_its_old_volume(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, SHOP, made("PersistentVolumeClaim", "db", spec={"storageClassName": "slow"}))
    server.store.create(
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": {"team": "shop"}}}, ""
    )
    again = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "db"}}
    server.store.create({**again, "spec": {"storageClassName": "fast"}}, "shop")
    assert restore(server, source, "-n", "shop", "-y", "--overwrite", "pvc/db") == 3
    said = " ".join(capsys.readouterr().err.split())
    assert "only if the replacement can be bound to the original volume" in said and "--replace" not in said


def test_only_a_namespace_that_gets_objects_is_waited_for(
    etcd: EtcdProcess, server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    stuck = made("Namespace", "stuck", metadata={"deletionTimestamp": "2026-12-24T18:30:00Z"})
    etcd.etcdctl("put", key_of(stuck), json.dumps(stuck))
    other = made("Secret", "other", namespace="stuck")
    source = backup(tmp_path, ROOT, SHOP, made("Namespace", "stuck"), CONFIG, other)
    assert restore(server, source, "configmaps", "-y") == 0
    assert restore(server, source, "secrets", "-y") == 75
    assert "the namespace stuck is still being deleted" in capsys.readouterr().err


def test_an_object_that_names_the_former_uid_of_another_one_is_named(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    uid = "0f0e0d0c-0b0a-4908-8706-050403020100"
    order = made("Order", "first", f"{GROUP}/v1", metadata={"uid": uid})
    remote = made("ConfigMap", "remote", metadata={"annotations": {"example.com/owner": uid}}, data={"v": f"pvc-{uid}"})
    other = made("ConfigMap", "other", data={"v": f"pvc-{uid}"})
    assert (
        restore(server, backup(tmp_path, ROOT, SHOP, DEFINITION, order, remote, other), "-n", "shop", "--dry-run") == 0
    )
    said = capsys.readouterr().out
    assert "configmaps/remote -n shop contains the old UID of Order shop/first" in said
    assert "configmaps/other" not in said


@pytest.mark.extended
def test_a_run_that_was_cut_off_after_any_write_is_finished_by_the_next(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source, left = backup(tmp_path, *ALL), 0

    def cut_off(method: str, path: str, body: Any) -> tuple[int, Json] | None:
        """The server takes a few writes and then answers no more, as a killed run would have it."""
        nonlocal left
        if method == "GET" or "reviews" in path:
            return None
        left -= 1
        return (503, {"message": "cut off"}) if left < 0 else None

    server.refuse = cut_off
    runs = 0
    while restore(server, source, "-n", "shop", "-y") != 0:
        runs, left = runs + 1, 2
        assert runs < 20
    assert runs > 5
    capsys.readouterr()
    order = server.find("orders", "first", "shop")
    assert order is not None and order["status"] == {"invoice": "2026-0815"}
    for each in (SHOP, CONFIG, DEFINITION, ORDER, PASSWORD, WEB, FORMER):
        found = server.find(each["kind"], each["metadata"]["name"], each["metadata"].get("namespace", ""))
        assert found is not None
        assert "backstay-unfinished" not in json.dumps(found)


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("how", ["configmap/app", "configmaps", "secrets,cm"])
def test_changed_objects_are_kept_unless_they_are_named(
    how: str, server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, SHOP, CONFIG)
    server.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}, "")
    newer = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"a": "newer", "b": "2"}}
    server.store.create(newer, "shop")
    assert restore(server, source, "-n", "shop", "-y") == 3
    said = capsys.readouterr()
    assert "configmaps/app -n shop  data.a: 1 -> newer; data.b: (missing) -> 2" in said.err
    assert "restore-conflict" in said.err
    space, config = server.find("namespace", "shop"), server.find("configmap", "app", "shop")
    assert space is not None and config is not None
    assert space["metadata"]["labels"]["team"] == "shop"  # somebody had created it again without its label
    assert config["data"] == {"a": "newer", "b": "2"}
    assert restore(server, source, "-n", "shop", "-y", "--overwrite", how) == 0
    config = server.find("configmap", "app", "shop")
    assert config is not None and config["data"] == {"a": "1"}


def test_volumes_that_were_kept_are_freed_and_others_are_called_empty(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def volume(name: str, policy: str) -> Json:
        claim = {"namespace": "shop", "name": name, "uid": f"old-PersistentVolumeClaim-{name}"}
        spec = {"persistentVolumeReclaimPolicy": policy, "claimRef": claim, "csi": {"volumeHandle": f"disk-{name}"}}
        return made("PersistentVolume", f"pv-{name}", spec=spec, status={"phase": "Released"})

    def claim(name: str) -> Json:
        return made("PersistentVolumeClaim", name, spec={"volumeName": f"pv-{name}"}, status={"phase": "Pending"})

    kept, lost, found_again = volume("kept", "Retain"), volume("lost", "Delete"), volume("forgotten", "Retain")
    source = backup(tmp_path, ROOT, SHOP, kept, lost, found_again, claim("kept"), claim("lost"), claim("forgotten"))
    server.store.create(kept, "")
    assert restore(server, source, "-n", "shop", "-y") == 0
    said = capsys.readouterr().err
    assert "shop/kept: recovers its original data\n" in said
    assert "shop/lost: EMPTY: its original disk is being deleted" in said
    assert (
        "shop/forgotten: is bound to a recreated volume, which recovers the original data if the disk still exists"
        in said
    )
    freed, again = server.find("pv", "pv-kept"), server.find("pv", "pv-forgotten")
    assert freed is not None and again is not None
    assert (
        freed["spec"]["claimRef"]
        == again["spec"]["claimRef"] | {"name": "kept"}
        == {"namespace": "shop", "name": "kept"}
    )
    claims = [server.find("pvc", name, "shop") for name in ("kept", "lost", "forgotten")]
    assert [each and each["spec"].get("volumeName") for each in claims] == ["pv-kept", None, "pv-forgotten"]


def test_a_requested_port_that_another_service_has_is_a_conflict_and_an_assigned_one_is_not(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def service(name: str, port: int, *, is_requested: bool) -> Json:
        fields = {"f:spec": {"f:ports": {'k:{"port":80}': {"f:nodePort": {}} if is_requested else {}}, "f:type": {}}}
        entry = {"manager": "kubectl", "operation": "Update", "apiVersion": "v1", "fieldsV1": fields}
        spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": port}]}
        return made("Service", name, spec=spec, metadata={"managedFields": [entry]})

    source = backup(
        tmp_path, ROOT, SHOP, service("fixed", 30080, is_requested=True), service("any", 30081, is_requested=False)
    )
    ports = [{"port": 80, "nodePort": 30080}, {"port": 81, "nodePort": 30081}]
    server.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "other"}}, "")
    server.store.create(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "thief"}, "spec": {"ports": ports}}, "other"
    )
    assert restore(server, source, "-n", "shop", "-y") == 3
    assert "services/fixed -n shop  nodePort 30080 is in use by services/thief in other" in capsys.readouterr().err
    assert server.find("service", "fixed", "shop") is None
    found = server.find("service", "any", "shop")
    assert found is not None and "nodePort" not in found["spec"]["ports"][0]


def test_a_backup_of_another_cluster_is_refused(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, made("Namespace", "kube-system", metadata={"uid": "another"}), SHOP, CONFIG)
    assert restore(server, source, "-n", "shop", "-y") == 9
    assert "other-cluster" in capsys.readouterr().err
    assert server.writes == []
    assert restore(server, source, "-n", "shop", "-y", "--into-other-cluster") == 0


def test_a_user_without_the_rights_learns_it_before_anything_is_written(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, *ALL)

    def review(method: str, path: str, body: Any) -> tuple[int, Json] | None:
        if "selfsubjectaccessreviews" not in path:
            return None
        return 201, {"status": {"allowed": body["spec"]["resourceAttributes"]["resource"] != "secrets"}}

    server.refuse = review
    assert restore(server, source, "-n", "shop", "-y") == 7
    assert "you are not allowed to create secrets in shop, patch secrets in shop" in capsys.readouterr().err
    assert server.find("namespace", "shop") is None


def test_an_object_that_the_server_refuses_keeps_no_other_from_coming_back(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, *ALL)
    refusals: dict[str, tuple[int, Json]] = {"configmaps": (422, {"message": "data: Invalid value"})}

    def refuse(method: str, path: str, body: Any) -> tuple[int, Json] | None:
        return next((reply for part, reply in refusals.items() if method == "POST" and f"/{part}?" in path), None)

    server.refuse = refuse
    assert restore(server, source, "-n", "shop", "-y") == 3
    assert "configmaps/app: data: Invalid value" in capsys.readouterr().err
    assert server.find("deployment", "web", "shop") is not None
    refusals["configmaps"] = 403, {"message": "exceeded quota: small, requested: count/configmaps=1"}
    assert restore(server, source, "-n", "shop", "-y") == 75
    assert "exceeded quota: small" in capsys.readouterr().err


@pytest.mark.extended
def test_an_interrupted_restore_explains_how_to_continue(server: SmallApiServer, tmp_path: Path) -> None:
    asked = threading.Event()

    def refuse(method: str, path: str, body: Any) -> tuple[int, Json] | None:
        if method != "POST" or "/configmaps?" not in path:
            return None
        asked.set()
        return 503, {"message": "not now"}

    server.refuse = refuse
    source = backup(tmp_path, *ALL)
    command = [
        sys.executable,
        "-m",
        "backstay",
        "kube",
        "restore",
        str(source),
        "--kubeconfig",
        str(server.kubeconfig),
        "-y",
    ]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as running:
        assert asked.wait(30)
        running.send_signal(signal.SIGINT)
        _, said = running.communicate(timeout=30)
    assert running.returncode == 130
    assert "rerun the command to restore the remaining objects" in said


def test_restore_selects_by_absence_in_a_later_backup_and_by_label(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    others = [made("ConfigMap", name, metadata={"labels": {"tier": name}}) for name in ("a", "b")]
    source = backup(tmp_path, ROOT, SHOP, CONFIG, *others)
    later = write_store(
        tmp_path / "later.db", [(key_of(each).encode(), json.dumps(each).encode()) for each in (ROOT, SHOP, others[0])]
    )
    assert restore(server, source, "--missing-in", str(later), "--dry-run", "-o", "json") == 0
    assert actions(capsys) == {"configmaps/app": "create", "configmaps/b": "create", "namespaces/shop": "create"}
    assert restore(server, source, "-n", "shop", "-l", "tier=a", "--dry-run", "-o", "json") == 0
    assert actions(capsys) == {"configmaps/a": "create", "namespaces/shop": "create"}
    assert restore(server, source, "configmap/b", "--dry-run", "-o", "json") == 0
    assert actions(capsys) == {"configmaps/b": "create", "namespaces/shop": "create"}


def test_an_object_that_cannot_be_read_is_named_if_the_cluster_lacks_it(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    written = [(key_of(each).encode(), json.dumps(each).encode()) for each in (ROOT, SHOP, CONFIG)]
    encrypted = [(f"/registry/secrets/shop/{name}".encode(), b"k8s:enc:aescbc:v1:key1:x") for name in ("gone", "there")]
    source = write_store(tmp_path / "backup.db", [*written, *encrypted])
    server.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}, "")
    server.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "there"}}, "shop")
    assert restore(server, source, "-n", "shop", "-y") == 3
    said = capsys.readouterr().err
    assert "secrets/gone: it could not be decoded (encrypted objects require --encryption-config)" in said
    assert "secrets/there" not in said
    assert server.find("configmap", "app", "shop") is not None


def test_no_value_of_a_secret_is_printed(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, SHOP, made("Secret", "login", data={"password": "c2VjcmV0LW9mLXRoZS1zaG9w"}))
    server.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}, "")
    server.store.create(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "data": {"password": "bmV3"}}, "shop"
    )
    for output in ("table", "json"):
        assert restore(server, source, "-n", "shop", "--dry-run", "-o", output) == 3
        said = capsys.readouterr()
        assert "redacted" in said.out
        assert "c2VjcmV0" not in said.out + said.err and "bmV3" not in said.out + said.err


def test_without_a_kubeconfig_nothing_is_asked(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    source = backup(tmp_path, ROOT)
    assert run(["kube", "restore", str(source), "--dry-run"], {"HOME": str(tmp_path)}) == 8
    assert "no kubeconfig was found" in capsys.readouterr().err
    empty = tmp_path / "kubeconfig"
    empty.write_text("contexts: [{name: a}, {name: b}]\n")
    assert run(["kube", "restore", str(source), "--kubeconfig", str(empty), "--context", "c"], {}) == 8
    assert "available contexts: a, b" in capsys.readouterr().err


@pytest.mark.parametrize("has_controllers", [True, False])
def test_what_is_left_to_others_appears_or_is_written_or_is_named(
    has_controllers: bool, server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    server.api.has_controllers = has_controllers
    database = made("StatefulSet", "db", "apps/v1", spec={"replicas": 1})
    built_in = {"labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}}
    source = backup(
        tmp_path, ROOT, SHOP, database, made("Pod", "db-0", metadata=owned_by(database)),
        made("ConfigMap", "kube-root-ca.crt"), made("ConfigMap", "of-db", metadata=owned_by(database)),
        made("ClusterRoleBinding", "system:kube-scheduler", "rbac.authorization.k8s.io/v1", metadata=built_in),
        made("Job", "done", "batch/v1", status={"conditions": [{"type": "Complete", "status": "True"}]}),
    )  # fmt: skip
    assert restore(server, source, "-y", "-o", "json") == (0 if has_controllers else 75)
    assert outcomes(capsys) == {
        "namespaces/kube-system": "present", "namespaces/shop": "restored", "statefulsets/db": "restored",
        "configmaps/of-db": "restored", "clusterrolebindings/system:kube-scheduler": "restored", "jobs/done": "not-needed",
        "configmaps/kube-root-ca.crt": "by-controller" if has_controllers else "restored",
        "pods/db-0": "by-controller" if has_controllers else "failed",
    }  # fmt: skip


def test_a_deleted_node_is_named_and_is_written_only_on_request(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, made("Node", "worker"))
    assert restore(server, source, "-y") == 3
    assert (
        "nodes/worker: the kubelet will register this node the next time the kubelet starts" in capsys.readouterr().err
    )
    assert restore(server, source, "node/worker", "-y") == 0
    assert server.find("node", "worker") is not None


def test_a_volume_gets_the_uid_of_the_claim_that_has_lost_it_and_the_claim_is_checked(
    etcd: EtcdProcess, server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    claim = made("PersistentVolumeClaim", "logs", spec={"volumeName": "disk"}, status={"phase": "Bound"})
    spec = {"persistentVolumeReclaimPolicy": "Delete", "claimRef": {"namespace": "shop", "name": "logs", "uid": "x"}}
    provisioned = {"annotations": {"pv.kubernetes.io/provisioned-by": "csi.example.com"}}
    volume = made("PersistentVolume", "disk", spec=spec, status={"phase": "Bound"}, metadata=provisioned)
    put(etcd, SHOP, claim | {"status": {"phase": "Lost"}})
    assert (
        restore(server, backup(tmp_path, ROOT, SHOP, claim, volume), "-n", "shop", "-y") == 75
    )  # no controller binds it
    assert "persistentvolumeclaims/logs: the PVC is Lost, but was bound" in capsys.readouterr().err
    found = server.find("pv", "disk")
    assert found is not None and found["spec"]["claimRef"]["uid"] == claim["metadata"]["uid"]


def test_an_orphan_gets_its_owner_back_and_a_status_keeps_its_meaning_and_its_manager(
    etcd: EtcdProcess, server: SmallApiServer, tmp_path: Path
) -> None:
    writer = {"manager": "operator", "operation": "Update", "apiVersion": f"{GROUP}/v1", "subresource": "status"}
    status = {"conditions": [{"observedGeneration": 3}, {"observedGeneration": 2}]}
    order = made("Order", "first", f"{GROUP}/v1", status=status, metadata={"generation": 3, "managedFields": [writer]})
    put(etcd, SHOP, made("Secret", "order-password", data=PASSWORD["data"]))
    assert restore(server, backup(tmp_path, ROOT, SHOP, DEFINITION, order, PASSWORD), "order/first", "-y") == 0
    owner, child = server.find("orders", "first", "shop"), server.find("secret", "order-password", "shop")
    assert owner is not None and child is not None
    assert [each["uid"] for each in child["metadata"]["ownerReferences"]] == [owner["metadata"]["uid"]]
    assert owner["status"] == {"conditions": [{"observedGeneration": 1}, {"observedGeneration": 0}]}
    assert owner["metadata"]["managedFields"] == [writer]


def test_an_object_that_is_being_deleted_is_a_loss_with_its_finalizers(
    etcd: EtcdProcess, server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    held = {"finalizers": ["resources-finalizer.argocd.argoproj.io"]}
    source = backup(tmp_path, ROOT, SHOP, made("ConfigMap", "apps", metadata=held))
    put(etcd, SHOP, made("ConfigMap", "apps", metadata=held | {"deletionTimestamp": "2026-12-24T18:30:00Z"}))
    words = "blocked by resources-finalizer.argocd.argoproj.io: if Argo CD is running, it deletes everything that the application"
    assert run(["kube", "lost", "--from", str(source), "--endpoints", etcd.endpoint], {}) == 3
    assert f"- configmaps shop/apps (being deleted)\n    {words}" in capsys.readouterr().out
    assert restore(server, source, "--dry-run") == 3
    assert words in capsys.readouterr().out
    assert restore(server, source, "-y") == 75
    said = capsys.readouterr()
    assert words in said.out and "--replace configmaps/shop/apps`" in said.err


RBAC = "rbac.authorization.k8s.io/v1"
BUILT_IN = {"labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}}
OF_HELM = {"annotations": {"meta.helm.sh/release-name": "app", "meta.helm.sh/release-namespace": "shop"}}


REQUESTED_ADDRESS = {"managedFields": [{"manager": "kubectl", "fieldsV1": {"f:spec": {"f:clusterIP": {}}}}]}


@pytest.mark.parametrize(
    ("before", "change", "path"),
    [
        (
            made("Service", "x", spec={"clusterIP": "10.0.0.1"}, metadata=REQUESTED_ADDRESS),
            {"spec": {"clusterIP": "10.0.0.2"}},
            "spec.clusterIP",
        ),
        (
            made("PersistentVolumeClaim", "x", spec={"volumeName": "a"}),
            {"spec": {"volumeName": "b"}},
            "spec.volumeName",
        ),
        (made("ClusterRoleBinding", "x", RBAC, metadata=BUILT_IN), {"subjects": [{"name": "all"}]}, "subjects"),
    ],
    ids=["address", "volume", "built-in"],
)
def test_lost_diff_and_restore_agree_about_an_object_that_was_created_again(
    before: Json,
    change: Json,
    path: str,
    server: SmallApiServer,
    etcd: EtcdProcess,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    source, kind = backup(tmp_path, ROOT, SHOP, before), before["kind"].lower()
    put_all(etcd, SHOP, before | change | {"metadata": before["metadata"] | {"uid": "new"}})
    assert restore(server, source, "--dry-run") == 3
    assert path in capsys.readouterr().out
    for words in (["lost", "--from", str(source)], ["diff", str(source), "live"]):
        command = ["kube", *words, "--endpoints", etcd.endpoint]
        run([*command, f"{kind}/x"], {})
        assert path in capsys.readouterr().out
        assert run([*command, f"{kind}/typo"], {}) != 0
        assert "object-not-found" in capsys.readouterr().err


def test_added_objects_are_listed_pruned_only_within_the_selection_and_can_be_put_back(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, SHOP, CONFIG)
    database = made("StatefulSet", "db", "apps/v1")
    claims = [made("PersistentVolumeClaim", "new"), made("PersistentVolumeClaim", "db-0", metadata=owned_by(database))]
    tracked = made("Secret", "added", metadata={"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}})
    put_all(etcd, SHOP, CONFIG, tracked, database, *claims, made("Secret", "added", namespace="other"))
    assert restore(server, source, "-n", "shop", "-y") == 3
    assert "secrets/added -n shop" in capsys.readouterr().out
    assert restore(server, source, "-n", "shop", "-y", "--prune", "configmaps") == 0
    assert restore(server, source, "-n", "shop", "-y", "--prune", "-l", "app=none") == 0
    put_all(etcd, CONFIG | {"data": {"a": "2"}})
    words = ("-n", "shop", "--prune", "--overwrite", "cm/app")
    assert restore(server, source, *words, "--dry-run") == 3
    plan = capsys.readouterr()
    assert "data.a: 2 -> 1" in plan.out and "Flux manages secrets/added" in plan.err
    assert server.writes == [] and not (tmp_path / "state").exists()

    assert restore(server, source, *words, "-y", "-o", "json") == 3
    report = json.loads(capsys.readouterr().out)
    assert {each["name"]: each["deleted"] for each in report["added"]} == {"added": True, "new": False, "db": False}
    assert [path for method, path in server.writes if method == "DELETE"] == ["/api/v1/namespaces/shop/secrets/added"]
    _, _, _, saved, *undo = shlex.split(report["undo"])
    assert Path(saved).stat().st_mode & 0o777 == 0o600
    assert restore(server, Path(saved), "--prune", "-y") == 2
    assert restore(server, Path(saved), *undo, "-y") == 0
    assert server.find("secret", "added", "shop") and (server.find("cm", "app", "shop") or {})["data"] == {"a": "2"}

    assert restore(server, source, "-n", "shop", "--prune", "-y", "pvc/typo") != 0
    assert restore(server, source, "-n", "shop", "--prune", "-y", "pvc/new") == 0
    assert server.find("pvc", "new", "shop") is None and server.find("pvc", "db-0", "shop")
    assert restore(server, backup(tmp_path, SHOP), "-n", "shop", "--prune", "-y") == 2, "not a whole cluster"


def helm_record(revision: int, status: str, *objects: Json) -> Json:
    release = json.dumps({"manifest": "\n---\n".join(map(json.dumps, objects)), "status": status})
    packed = base64.b64encode(base64.b64encode(gzip.compress(release.encode()))).decode()
    labels = {"owner": "helm", "name": "app", "version": str(revision), "status": status}
    return made("Secret", f"sh.helm.release.v1.app.v{revision}", data={"release": packed}, metadata={"labels": labels})


def test_a_helm_release_goes_back_whole_or_not_at_all(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    good, bad = (made("ConfigMap", "settings", data={"v": value}, metadata=OF_HELM) for value in ("good", "bad"))
    added = made("Service", "debug", metadata=OF_HELM)
    source = backup(tmp_path, ROOT, SHOP, good, helm_record(1, "deployed", good))
    put_all(etcd, SHOP, added, helm_record(2, "deployed", bad, added), helm_record(1, "superseded", good), bad)
    both = ("--overwrite", "secrets,configmaps")
    for part in (both, ("--prune",), ("--prune", "--overwrite", "cm"), ("--prune", *both, "secrets,configmaps")):
        assert restore(server, source, "-n", "shop", "-y", *part) == 3
        assert "helm rollback app 1 -n shop" in capsys.readouterr().err
    assert server.writes == []
    assert restore(server, source, "-n", "shop", "-y", "--prune", *both) == 0
    assert server.find("secret", "sh.helm.release.v1.app.v2", "shop") is server.find("svc", "debug", "shop") is None


def test_the_deleted_newest_record_of_a_helm_release_comes_back(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    old, new = (made("ConfigMap", "settings", data={"v": value}, metadata=OF_HELM) for value in ("old", "new"))
    rest = (SHOP, new, helm_record(1, "superseded", old))
    source = backup(tmp_path, ROOT, *rest, helm_record(2, "deployed", new))
    put_all(etcd, *rest)
    assert restore(server, source, "-n", "shop", "-y", "secret/sh.helm.release.v1.app.v2") == 0
    assert server.find("secret", "sh.helm.release.v1.app.v2", "shop")


def test_an_object_that_a_helm_upgrade_has_removed_is_left_to_the_advised_rollback(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Helm 3 refuses to roll back to an object that exists, if the present revision lacks it."""
    removed = made("ConfigMap", "settings", metadata=OF_HELM)
    source = backup(tmp_path, ROOT, SHOP, removed, helm_record(1, "deployed", removed))
    put_all(etcd, SHOP, helm_record(2, "deployed"), helm_record(1, "superseded", removed))
    assert restore(server, source, "-n", "shop", "-y") == 3
    assert "helm rollback app 1" in capsys.readouterr().err and server.writes == []


def test_a_copy_takes_nothing_of_the_original_and_names_what_points_there(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    spec = {
        "type": "NodePort",
        "clusterIP": "10.0.0.1",
        "externalIPs": ["192.0.2.1"],
        "ports": [{"port": 80, "nodePort": 30080}],
    }
    original = [
        SHOP,
        made("Service", "web", spec=spec),
        made("PersistentVolume", "disk", spec={"claimRef": {"namespace": "shop", "name": "data", "uid": "x"}}),
        made("PersistentVolumeClaim", "data", spec={"volumeName": "disk"}),
        made("Secret", "db", data={"url": base64.b64encode(b"postgres://db.shop.svc/orders").decode()}),
        made("RoleBinding", "read", RBAC, subjects=[{"kind": "ServiceAccount", "name": "web", "namespace": "shop"}]),
        made("Ingress", "web", "networking.k8s.io/v1"),
        helm_record(1, "deployed"),
    ]
    put_all(etcd, *original)
    source = backup(tmp_path, ROOT, *original)
    for wrong in (("copy",), ("shop", "-n", "shop"), ("Copy!", "-n", "shop"), ("copy", "-n", "shop", "--prune")):
        assert restore(server, source, "-y", "--to-namespace", *wrong) == 2
    for _ in range(2):
        assert restore(server, source, "-n", "shop", "--to-namespace", "copy", "-y") == 0
    said = capsys.readouterr().err
    assert "secrets/db -n copy still refers to shop in data.url" in said and "postgres" not in said
    assert "ingresses.networking.k8s.io/web -n copy  it is not copied" in said and "EMPTY" in said
    assert not any("shop" in path or "disk" in path for _, path in server.writes)
    copies = [
        server.find(each["kind"].lower(), each["metadata"]["name"], "copy")
        for each in original[1:]
        if "namespace" in each["metadata"]
    ]
    assert [each["kind"] for each in copies if each] == ["Service", "PersistentVolumeClaim", "Secret", "RoleBinding"]
    assert not any(word in json.dumps(copies) for word in ('"10.0.0.1"', "192.0.2.1", ": 30080", "disk", "shop"))


def test_a_copy_suspends_cron_jobs_loses_the_label_of_argo_cd_and_names_what_points_to_the_original(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    tracked = {"labels": {"app.kubernetes.io/instance": "shop"}}
    web = made("Deployment", "web", "apps/v1", metadata=tracked)
    source = backup(
        tmp_path, ROOT, SHOP, web, made("ReplicaSet", "web-1", "apps/v1", metadata=tracked | owned_by(web)),
        made("CronJob", "bill", "batch/v1", spec={"schedule": "@daily"}),
        made("ClusterRoleBinding", "nodes", RBAC, subjects=[{"kind": "ServiceAccount", "name": "a", "namespace": "shop"}]),
        made("RoleBinding", "all", RBAC, namespace="other", subjects=[{"kind": "Group", "name": "system:serviceaccounts:shop"}]),
        made("RoleBinding", "unrelated", RBAC, namespace="other", subjects=[{"kind": "User", "name": "shop"}]),
    )  # fmt: skip
    assert restore(server, source, "-n", "shop", "--to-namespace", "copy", "-y") == 0
    said = capsys.readouterr().err
    assert "ClusterRoleBinding nodes still refers to the original" in said
    assert "RoleBinding other/all still refers to the original" in said
    assert "unrelated" not in said and "cronjobs.batch/bill -n copy is suspended" in said
    assert (server.find("cronjob", "bill", "copy") or {})["spec"]["suspend"] is True
    assert "instance" not in json.dumps(server.find("deployment", "web", "copy"))
    assert "instance" in json.dumps(server.find("replicaset", "web-1", "copy")), "its Deployment selects it by labels"


def test_nothing_waits_for_an_object_that_is_refused(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, *ALL, made("ConfigMap", "kube-root-ca.crt"))
    denial = 500, {"message": 'admission webhook "names" denied the request: no'}
    server.refuse = lambda method, path, body: denial if path.startswith("/api/v1/namespaces?field") else None
    assert restore(server, source, "-n", "shop", "-y", "--wait", "1h") == 3
    said = capsys.readouterr().err
    assert "why: namespaces/shop: admission webhook" in said and "--patch" in said
    assert not any("/namespaces/shop/" in path for _, path in server.writes)


def test_a_type_that_cannot_be_read_is_restored_after_the_others_and_before_its_owner(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, *ALL)

    def is_broken(path: str) -> bool:
        return "/secrets" in path and not any("/deployments?" in written for _, written in server.writes)

    server.refuse = lambda method, path, body: (500, {"message": "it is broken"}) if is_broken(path) else None
    assert restore(server, source, "-n", "shop", "--dry-run", "-o", "json") == 3
    assert actions(capsys)["secrets/order-password"] == "defer"
    assert restore(server, source, "-n", "shop", "-y") == 0
    created = [path.partition("?")[0].rpartition("/")[2] for method, path in server.writes if method == "POST"]
    assert created[-3:] == ["deployments", "secrets", "orders"]


def test_a_child_that_has_outlived_its_owner_is_saved_from_the_garbage_collector_first(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    put_all(etcd, SHOP, PASSWORD)
    server.refuse = lambda method, path, body: (422, {"message": "no"}) if "/orders?field" in path else None
    assert restore(server, backup(tmp_path, ROOT, SHOP, DEFINITION, ORDER, PASSWORD), "-n", "shop", "-y") == 3
    assert "ownerReferences" not in (server.find("secret", "order-password", "shop") or {})["metadata"]


@pytest.mark.parametrize(("moment", "status"), [("accessreviews", 0), ("/orders?field", 3)])
def test_a_child_that_the_garbage_collector_takes_after_the_plan_is_restored_or_named(
    moment: str, status: int, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    put_all(etcd, SHOP, DEFINITION, PASSWORD)
    collected = []

    def collect_and_operate(method: str, path: str, body: Any) -> None:
        if moment in path and not collected:
            collected.append(etcd.etcdctl("del", key_of(PASSWORD)))
        if "/orders?field" in path and server.find("secret", "order-password", "shop") is None:
            put_all(etcd, made("Secret", "order-password", data={"p": "bmV3"}, metadata={"uid": "new"}))

    server.refuse = collect_and_operate
    assert restore(server, backup(tmp_path, ROOT, SHOP, DEFINITION, ORDER, PASSWORD), "-n", "shop", "-y") == status
    assert ((server.find("secret", "order-password", "shop") or {})["data"] == PASSWORD["data"]) is (status == 0)


@pytest.mark.parametrize("controller", [{}, owned_by(WEB)], ids=["without a controller", "with a controller"])
def test_objects_count_as_deleted_as_soon_as_their_definition_is_being_deleted(
    controller: Json, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    order = {**ORDER, "metadata": ORDER["metadata"] | controller}
    ending = {"deletionTimestamp": "2026-12-24T18:30:00Z", "finalizers": ["customresourcecleanup.apiextensions.k8s.io"]}
    put_all(etcd, SHOP, {**DEFINITION, "metadata": DEFINITION["metadata"] | ending}, WEB, order, PASSWORD)
    deleted = []

    def finish_the_deletion(method: str, path: str, body: Any) -> None:
        if "accessreviews" in path and not deleted:
            deleted.extend(etcd.etcdctl("del", key_of(each)) for each in (ORDER, PASSWORD, DEFINITION))

    server.refuse = finish_the_deletion
    source = backup(tmp_path, ROOT, SHOP, DEFINITION, WEB, order, PASSWORD)
    assert restore(server, source, f"crd/orders.{GROUP}", "-y") == 0
    assert deleted and server.find("secret", "order-password", "shop") is not None


def test_an_orphan_whose_owner_cannot_be_read_is_named(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    put_all(etcd, SHOP, DEFINITION, made("Secret", "order-password", data=PASSWORD["data"]))
    server.refuse = lambda method, path, body: (500, {"message": "broken"}) if "/shop/orders" in path else None
    source = backup(tmp_path, ROOT, SHOP, DEFINITION, ORDER, PASSWORD)
    assert restore(server, source, "-n", "shop", "-y", "-o", "json") == 75
    assert outcomes(capsys)["secrets/order-password"] == "failed"


def test_nothing_is_pruned_for_a_salvaged_file_or_its_backup_in_a_repository(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    put_all(etcd, SHOP, CONFIG)
    salvaged, near, state = tmp_path / "salvaged.db", tmp_path / "near", {"BACKSTAY_STATE_DIR": str(tmp_path / "state")}
    run(["snapshot", "salvage", str(backup(tmp_path, ROOT, SHOP)), "--to", str(salvaged)], state)
    assert run(["init", str(near), f"--new-identity={tmp_path}/key", f"--recovery-kit={tmp_path}/kit"], state) == 0
    assert run(["import", str(salvaged), str(near)], state) in (0, 3)
    for source in (salvaged, near):
        capsys.readouterr()
        assert restore(server, source, "-n", "shop", "--prune", "-y", f"--identity={tmp_path}/key") == 2
        assert "salvaged" in capsys.readouterr().err
    assert restore(server, salvaged, "-n", "shop", "-y") == 0
    assert "the backup is incomplete" in capsys.readouterr().err and server.writes == []


def test_nothing_is_pruned_for_a_data_directory_with_a_damaged_log(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    put_all(etcd, SHOP, CONFIG)
    source = golden.unpack("damaged-dirs/3.5.35-middle-flip", tmp_path / "data")
    assert restore(server, source, "-n", "shop", "--prune", "-y") == 2
    assert "it is corrupt (log-damaged)" in capsys.readouterr().err and server.writes == []


def test_a_backup_that_lacks_an_older_object_prunes_only_what_is_named(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    put_all(etcd, SHOP, CONFIG)
    with connect(etcd.endpoint) as client:
        revision = client.put("/revisions", "")
    entries = [(key_of(each).encode(), json.dumps(each).encode()) for each in (ROOT, SHOP)]
    source = write_store(tmp_path / "backup.db", [*entries, *((b"/other/%d" % n, b"") for n in range(revision))])
    assert restore(server, source, "-n", "shop", "--prune", "-y") == 3
    assert "was created before the backup" in capsys.readouterr().err and server.writes == []
    assert restore(server, source, "-n", "shop", "--prune", "-y", "cm/app") == 0


def encrypted_backup(tmp_path: Path, *objects: Json) -> Path:
    values = (
        b"k8s:enc:aescbc:v1:key1:x" if each["kind"] == "Secret" else json.dumps(each).encode() for each in objects
    )
    return write_store(tmp_path / "backup.db", [(key_of(each).encode(), next(values)) for each in objects])


@pytest.mark.parametrize("selection", [(), ("order/first",)], ids=["namespace", "owner"])
def test_no_operator_is_woken_while_a_secret_that_cannot_be_decoded_is_missing(
    selection: tuple[str, ...], server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source, words = encrypted_backup(tmp_path, ROOT, SHOP, DEFINITION, ORDER, PASSWORD), (*selection, "-n", "shop")
    assert restore(server, source, *words, "-y") == 3
    assert not any("/orders?" in path for _, path in server.writes)
    said = capsys.readouterr().err
    assert "this object may be the owner of Secret shop/order-password" in said and "--exclude secrets" in said
    assert restore(server, source, *words, "-y", "--exclude", "secrets") == 0
    assert server.find("orders", "first", "shop")


@pytest.mark.parametrize("place", ["host", "backup"])
def test_secrets_come_back_with_the_key_that_the_host_or_the_backup_has(
    place: str, server: SmallApiServer, etcd: EtcdProcess, newest_peer: Peer, tmp_path: Path
) -> None:
    """Both keys have one name, as after a tool has overwritten the file."""
    right, wrong = "aescbc:one:a", "aescbc:one:b"
    secret = made("Secret", "till", data={"code": "MTIzNA=="})
    put_all(etcd, SHOP)
    with connect(etcd.endpoint) as client:
        client.put(key_of(secret), encrypt(right, key_of(secret).encode(), json.dumps(secret).encode()))
    plane = ControlPlane(tmp_path / "host", newest_peer)
    plane.write_manifest("kube-apiserver", [*plane.commands()["kube-apiserver"], FLAG])
    environment = {
        "BACKSTAY_HOST_ROOT": str(plane.root),
        "BACKSTAY_STATE_DIR": str(tmp_path / "state"),
        "BACKSTAY_ENDPOINTS": server.etcd,
        "KUBECONFIG": str(server.kubeconfig),
    }
    near = str(tmp_path / "near")
    assert run(["init", near, "--new-identity", f"{near}.key", "--recovery-kit", f"{near}.txt"], environment) == 0
    plane.path(KEYS).write_text(configuration(right if place == "backup" else wrong))
    run(["backup", near, "--with-companions", KEYS], environment)
    with connect(etcd.endpoint) as client:
        client.delete(key_of(secret))
    plane.path(KEYS).write_text(configuration(right if place == "host" else wrong))

    assert run(["kube", "restore", near, "--at", "latest", "-n", "shop", "--wait", "0s", "-y"], environment) == 0
    assert server.find("secret", "till", "shop")["data"] == secret["data"]


def test_an_object_that_cannot_be_decoded_may_have_the_selected_labels(server: SmallApiServer, tmp_path: Path) -> None:
    assert restore(server, encrypted_backup(tmp_path, ROOT, SHOP, PASSWORD), "-l", "team=shop", "-y") == 3


def test_a_copy_needs_no_key_for_excluded_secrets(server: SmallApiServer, tmp_path: Path) -> None:
    source, words = encrypted_backup(tmp_path, ROOT, SHOP, PASSWORD), ("-n", "shop", "--to-namespace", "copy", "-y")
    assert restore(server, source, *words) == 3
    assert restore(server, source, *words, "--exclude", "secrets") == 0


def test_an_overwritten_claim_on_another_volume_is_not_as_in_the_backup(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    disk = made("PersistentVolume", "disk", spec={"persistentVolumeReclaimPolicy": "Delete"})
    claim = made("PersistentVolumeClaim", "data", spec={"volumeName": "disk"}, metadata={"labels": {"app": "db"}})
    put_all(etcd, SHOP, made("PersistentVolumeClaim", "data", spec={"volumeName": "empty"}, metadata={"uid": "new"}))
    source, words = backup(tmp_path, ROOT, SHOP, disk, claim), ("-n", "shop", "--overwrite", "pvc/data")
    assert [restore(server, source, *words, how) for how in ("--dry-run", "-y")] == [3, 3]
    assert "Restored 1 object, but it does not match the backup" in capsys.readouterr().out


@pytest.mark.extended
@pytest.mark.parametrize(("policy", "replicas"), [("Delete", 2), ("Retain", 1)])
def test_an_overwrite_scales_no_stateful_set_down_that_would_lose_claims(
    server: SmallApiServer,
    etcd: EtcdProcess,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    policy: str,
    replicas: int,
) -> None:
    spec = {
        "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy},
    }
    put_all(etcd, SHOP, made("StatefulSet", "db", "apps/v1", spec={**spec, "replicas": 2}))
    source = backup(tmp_path, ROOT, SHOP, made("StatefulSet", "db", "apps/v1", spec={**spec, "replicas": 1}))
    for way in ("--dry-run", "-y"):
        assert (restore(server, source, "statefulset/db", "--overwrite=statefulset/db", way) == 0) is (
            policy == "Retain"
        )
        said = capsys.readouterr()
        assert ("data-db-1" in said.out) is (policy == "Delete")
    assert server.find("statefulset", "db", "shop")["spec"]["replicas"] == replicas


def test_a_service_is_restored_by_a_user_who_may_list_only_its_namespace(
    server: SmallApiServer, tmp_path: Path
) -> None:
    service = made("Service", "web", spec={"clusterIP": "10.96.0.7", "ports": [{"port": 80}]})
    source = backup(tmp_path, ROOT, SHOP, service)
    forbidden = (403, {"message": "services is forbidden"})
    server.refuse = lambda method, path, body: forbidden if path.startswith("/api/v1/services") else None
    assert restore(server, source, "-n", "shop", "-y") == 0
    assert server.find("service", "web", "shop") is not None
