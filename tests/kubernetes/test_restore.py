"""`kube restore` on real API servers with their controllers: deleted objects come back as they were, whatever happens meanwhile.

`make test-kubernetes` runs this on each release. All tests share one cluster, and each has a namespace of its own.
"""

import json
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trustme
import yaml

from tests.support.etcd.api_server_client import serving
from tests.support.faults.cut_connection import CutConnection
from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes import kubernetes_shop
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.samples import kubernetes_cases
from tests.unit.kube.kubernetes_values import write_store

Json = dict[str, Any]
GROUP = "shop.example.com"
POD = {"containers": [{"name": "main", "image": "registry.example.com/shop:1"}]}

pytestmark = pytest.mark.timeout(900)


class Cluster(ClusterCli):
    """An administrator at one cluster, with a directory for backups."""

    def __init__(self, plane: ControlPlane, kubernetes: Tool, directory: Path) -> None:
        super().__init__(plane, kubernetes)
        self.plane = plane
        self.directory = directory
        self.kubeconfig = plane.path(PKI) / "administrator.conf"
        self.release = tuple(int(each) for each in kubernetes.version.split(".")[:2])

    def create(self, *objects: Json) -> None:
        """Create the objects in their order, as fast as the server's controllers let it."""
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        self.wait_for(
            lambda: "not found" not in self.kubectl("create", "-f", "-", text=text, fails=True).stderr,
            "no account appears",
        )

    def save(self, name: str) -> Path:
        """A backup of the cluster."""
        file = self.directory / f"{name}.db"
        self.backstay("snapshot", "save", str(file), *self.connection)
        return file

    def restore(self, source: Path | str, *words: str, status: int = 0) -> subprocess.CompletedProcess[str]:
        """Restore, and check the exit status."""
        known = [
            "--kubeconfig",
            str(self.kubeconfig),
            "-y",
            "--wait",
            "60s",
            f"--state-dir={self.kubeconfig.parent}/state",
        ]
        ended = self.backstay("kube", "restore", str(source), *known, *words, fails=True)
        assert ended.returncode == status, f"{ended.returncode}: {ended.stdout}{ended.stderr}"
        return ended

    def planned(self, source: Path, *words: str) -> dict[str, list[str]]:
        """From each action to its objects."""
        command = [
            "kube",
            "restore",
            str(source),
            "--kubeconfig",
            str(self.kubeconfig),
            *words,
            "--dry-run",
            "-o",
            "json",
        ]
        ended = self.backstay(*command, fails=True)
        assert ended.returncode in (0, 3), ended.stderr
        found: dict[str, list[str]] = {}
        for each in json.loads(ended.stdout)["objects"]:
            found.setdefault(each["action"], []).append(f"{each['resource']}/{each['name']}")
        return found

    def get(self, *words: str) -> Json:
        """One object or a list, as kubectl gives it."""
        found: Json = json.loads(self.kubectl("get", *words, "-o", "json", "--show-managed-fields").stdout)
        return found

    def delete_namespace(self, name: str) -> None:
        self.kubectl("delete", "namespace", name, "--timeout=120s")


VERSIONS = [each.name for each in peers.catalogue.wanted() if each.name.startswith("kubernetes-1.")]


@pytest.fixture(scope="module", params=VERSIONS)
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A control plane with its controllers and the types of the tests."""
    kubernetes = peers.find_tool(request.param)
    if isinstance(kubernetes, str):
        pytest.fail(f"no kube-apiserver: {kubernetes}")
    directory = tmp_path_factory.mktemp(request.param.replace(".", "-"))
    plane = ControlPlane(
        directory / "host", peers.newest(), api_server=kubernetes.directory / "kube-apiserver",
        controllers=kubernetes.directory / "kube-controller-manager",
    )  # fmt: skip
    with plane:
        plane.wait_ready()
        found = Cluster(plane, kubernetes, directory)
        found.apply([definition("orders", "Order"), kubernetes_shop.definition()])
        for name in (f"orders.{GROUP}", "cars.example.test"):
            found.kubectl("wait", "--for=condition=Established", f"crd/{name}", "--timeout=60s")
        yield found


def definition(plural: str, kind: str) -> Json:
    """A type with a status of its own."""
    found: Json = json.loads(
        json.dumps(kubernetes_shop.definition()).replace("cars", plural).replace("car", plural[:-1])
    )
    found["metadata"]["name"] = f"{plural}.{GROUP}"
    found["spec"] |= {"group": GROUP, "names": {"plural": plural, "singular": plural[:-1], "kind": kind}}
    return found


def made(kind: str, name: str, namespace: str = "", api_version: str = "v1", **body: Any) -> Json:
    metadata = {"name": name, **({"namespace": namespace} if namespace else {})} | body.pop("metadata", {})
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **body}


def workload(kind: str, name: str, namespace: str, **spec: Any) -> Json:
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": POD}
    return made(
        kind, name, namespace, "apps/v1", spec={"selector": {"matchLabels": labels}, "template": template, **spec}
    )


def test_the_deleted_namespace_is_back_and_a_second_run_has_nothing_to_do(cluster: Cluster) -> None:
    """In `autoscaling/v1`, the controller of a HorizontalPodAutoscaler writes its status into annotations."""
    name = "production"
    objects = list(kubernetes_shop.objects(name))
    if cluster.release < (1, 23):
        objects = json.loads(json.dumps(objects).replace("autoscaling/v2", "autoscaling/v1"))
    assert len(objects) > 300
    cluster.apply(objects)
    cluster.wait_for(lambda: cluster.count("pods") >= 30, "the controllers make no pods")
    source = cluster.save(name)
    cluster.delete_namespace(name)

    begun = time.monotonic()
    said = cluster.restore(source, "-n", name)
    sys.stdout.write(f"\nKubernetes {cluster.release}: {time.monotonic() - begun:.0f} s, {said.stdout}")
    cluster.wait_for(lambda: cluster.count("pods") >= 30, "the controllers make no pods again")
    cluster.wait_until_nothing_is_lost(source, "-n", name)
    planned = cluster.planned(source, "-n", name)
    assert set(planned) <= {"keep", "leave"}, {action: names[:5] for action, names in planned.items()}

    command = ["kube", "diff", str(source), "live", "-n", name, "--ignore-noise", "-o", "json", *cluster.connection]
    differing = [
        each
        for each in json.loads(cluster.backstay(*command).stdout)
        if each["change"] == "recreated" and each["kind"] != "Pod"
    ]
    paths = {field["path"].partition("[")[0] for each in differing for field in each["fields"]}
    assert paths <= DOCUMENTED, paths - DOCUMENTED


DOCUMENTED = {
    "metadata.uid", "metadata.creationTimestamp", "metadata.ownerReferences", "metadata.labels", "metadata.annotations",
    "metadata.labels.controller-uid", "spec.selector.matchLabels", "spec.template.metadata.labels",
    "spec.selector.matchLabels.controller-uid", "secrets",
    "spec.template.metadata.labels.controller-uid", "spec.template.metadata.creationTimestamp",
}  # fmt: skip
"""What is new after a restore: uids, times, the labels and annotations that hold them, and tokens."""


def test_a_restore_that_is_killed_after_every_write_is_finished_by_the_next_runs(cluster: Cluster) -> None:
    name = "killed"
    order = made("Order", "first", name, f"{GROUP}/v1", spec={"n": 1})
    cluster.create(
        made("Namespace", name), order, *(made("ConfigMap", f"c{n}", name, data={"n": str(n)}) for n in range(3))
    )
    cluster.create(workload("Deployment", "web", name, replicas=1))
    set_status(cluster, name, "first", {"invoice": "2026-0815"})
    source = cluster.save(name)
    cluster.delete_namespace(name)
    with CutConnection(cluster.plane.ports.api_server, cluster.plane.path(PKI) / "ca.crt") as proxy:
        config = yaml.safe_load(cluster.kubeconfig.read_text())
        config["clusters"][0]["cluster"] = {"server": proxy.address}
        cut = cluster.directory / "cut.conf"
        cut.write_text(yaml.safe_dump(config))
        command = [
            sys.executable,
            "-m",
            "backstay",
            "kube",
            "restore",
            str(source),
            "-n",
            name,
            "--kubeconfig",
            str(cut),
            "-y",
        ]
        runs = 1
        while proxy.run(command, writes=1) != 0:
            runs += 1
            assert runs < 60, proxy.said
    assert runs > 8
    assert cluster.get("order", "first", "-n", name)["status"] == {"invoice": "2026-0815"}
    assert set(cluster.planned(source, "-n", name)) <= {"keep", "leave"}
    everything = cluster.kubectl(
        "get", "configmaps,deployments,orders", "-n", name, "-o", "yaml", "--show-managed-fields"
    )
    assert "backstay-unfinished" not in everything.stdout


def set_status(cluster: Cluster, namespace: str, name: str, status: Json) -> None:
    """Write the status of an Order as its operator would; kubectl 1.22 cannot."""
    path = f"/apis/{GROUP}/v1/namespaces/{namespace}/orders/{name}/status"
    found = cluster.get("order", name, "-n", namespace)
    cluster.kubectl("replace", "--raw", path, "-f", "-", text=json.dumps({**found, "status": status}))


def test_a_namespace_that_is_still_being_deleted_is_waited_for(cluster: Cluster) -> None:
    name = "ending"
    held = made("ConfigMap", "held", name, metadata={"finalizers": ["example.com/never"]})
    cluster.create(made("Namespace", name), made("ConfigMap", "app", name, data={"a": "1"}), held)
    source = cluster.save(name)
    cluster.kubectl("delete", "namespace", name, "--wait=false")
    cluster.wait_for(
        lambda: "has 1 resource" in cluster.kubectl("get", "ns", name, "-o", "yaml").stdout, "it is not kept"
    )
    said = cluster.restore(source, "-n", name, "--wait", "2s", status=75).stderr
    assert "namespace-ending" in said
    assert "configmaps/held (example.com/never)" in said

    command = [sys.executable, "-m", "backstay", "kube", "restore", str(source), "-n", name, "-y"]
    with subprocess.Popen([*command, "--kubeconfig", str(cluster.kubeconfig)], stderr=subprocess.DEVNULL) as waiting:
        cluster.kubectl(
            "patch", "configmap", "held", "-n", name, "--type=merge", "-p", '{"metadata":{"finalizers":null}}'
        )
        assert waiting.wait(120) == 0
    assert cluster.get("configmap", "app", "-n", name)["data"] == {"a": "1"}


def test_claims_get_the_disks_back_that_the_storage_kept(cluster: Cluster) -> None:
    name = "disks"

    def volume(claim: str, policy: str) -> Json:
        source = {"driver": "csi.example.com", "volumeHandle": f"disk-{claim}"}
        spec = {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "manual", "csi": source,
            "persistentVolumeReclaimPolicy": policy, "claimRef": {"namespace": name, "name": claim},
        }  # fmt: skip
        return made("PersistentVolume", f"{name}-{claim}", spec=spec)

    def template(of: str) -> Json:
        spec = {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
            "storageClassName": "manual",
        }
        return {"metadata": {"name": of}, "spec": spec}

    cluster.create(made("Namespace", name), volume("kept-db-0", "Retain"), volume("lost-db-0", "Delete"))
    templates = [template("kept"), template("lost")]
    cluster.create(workload("StatefulSet", "db", name, serviceName="db", replicas=1, volumeClaimTemplates=templates))

    def are_bound() -> bool:
        return [each["status"]["phase"] for each in cluster.get("pvc", "-n", name)["items"]] == ["Bound", "Bound"]

    cluster.wait_for(are_bound, "the claims are not bound")
    source = cluster.save(name)
    cluster.delete_namespace(name)
    cluster.kubectl("delete", "pv", f"{name}-lost-db-0")  # what the driver does for the policy Delete
    command = ["kube", "restore", str(source), "--kubeconfig", str(cluster.kubeconfig), "-n", name, "--dry-run"]
    planned = cluster.backstay(*command).stdout
    assert f"{name}/kept-db-0: recovers its original data" in planned
    assert f"{name}/lost-db-0: EMPTY: the reclaim policy has triggered the deletion" in planned
    cluster.restore(source, "-n", name)
    claim = cluster.get("pvc", "kept-db-0", "-n", name)
    assert (claim["status"]["phase"], claim["spec"]["volumeName"]) == ("Bound", f"{name}-kept-db-0")
    assert cluster.get("pv", f"{name}-kept-db-0")["spec"]["csi"]["volumeHandle"] == "disk-kept-db-0"


def test_delivery_tools_go_on_as_if_nothing_had_happened(cluster: Cluster) -> None:
    name = "delivered"
    cluster.create(made("Namespace", name))
    argo = ["apply", "--server-side", "--field-manager=argocd-controller", "-f", "-"]
    by_argo, by_hand = (
        made("ConfigMap", "argo", name, data={"a": "1"}),
        made("ConfigMap", "hand", name, data={"a": "1", "b": "2"}),
    )
    cluster.kubectl(*argo, text=json.dumps(by_argo))
    cluster.kubectl("apply", "-f", "-", text=json.dumps(by_hand))
    source = cluster.save(name)
    cluster.delete_namespace(name)
    cluster.restore(source, "-n", name)
    cluster.kubectl(*argo, text=json.dumps(by_argo | {"data": {"a": "2"}}))
    cluster.kubectl("apply", "-f", "-", text=json.dumps(by_hand | {"data": {"a": "1"}}))
    assert cluster.get("configmap", "argo", "-n", name)["data"] == {"a": "2"}
    assert cluster.get("configmap", "hand", "-n", name)["data"] == {"a": "1"}


def test_definitions_and_classes_that_are_gone_too_return_first(cluster: Cluster) -> None:
    name = "classes"
    cluster.create(
        made("Namespace", name), definition("tickets", "Ticket"),
        made("PriorityClass", "shop-high", api_version="scheduling.k8s.io/v1", value=1000),
    )  # fmt: skip
    cluster.kubectl("wait", "--for=condition=Established", f"crd/tickets.{GROUP}", "--timeout=60s")
    single = made("Pod", "single", name, spec={**POD, "priorityClassName": "shop-high"})
    cluster.create(made("Ticket", "one", name, f"{GROUP}/v1", spec={"seat": 3}), single)
    source = cluster.save(name)
    cluster.delete_namespace(name)
    cluster.kubectl("delete", f"crd/tickets.{GROUP}", "priorityclass/shop-high")
    cluster.restore(source, "-n", name)
    assert cluster.get("tickets", "one", "-n", name)["spec"] == {"seat": 3}
    assert cluster.get("pod", "single", "-n", name)["spec"]["priority"] == 1000


def test_definitions_and_webhooks_of_an_old_cluster_are_accepted(cluster: Cluster) -> None:
    name, place = "old", "/registry/apiextensions.k8s.io/customresourcedefinitions"

    def old(plural: str, kind: str, **spec: Any) -> tuple[bytes, bytes]:
        names = {"plural": plural, "singular": plural[:-1], "kind": kind, "listKind": f"{kind}List"}
        versions = [{"name": "v1", "served": True, "storage": True}]
        whole = {"group": GROUP, "version": "v1", "versions": versions, "scope": "Namespaced", "names": names} | spec
        found = made(
            "CustomResourceDefinition", f"{plural}.{GROUP}", api_version="apiextensions.k8s.io/v1beta1", spec=whole
        )
        return f"{place}/{plural}.{GROUP}".encode(), json.dumps(found).encode()

    schema = {"properties": {"spec": {"properties": {"seat": {"type": "string"}}}}}
    hook = {"name": f"policy.{GROUP}", "clientConfig": {"url": "https://127.0.0.1:1/"}, "sideEffects": "Unknown",
            "admissionReviewVersions": ["v1beta1"], "failurePolicy": "Ignore", "rules": []}  # fmt: skip
    guard = made(
        "ValidatingWebhookConfiguration", "policy", api_version="admissionregistration.k8s.io/v1beta1", webhooks=[hook]
    )
    ticket = made("Seat", "one", name, f"{GROUP}/v1", spec={"seat": "12a", "row": 7})
    source = write_store(cluster.directory / "old.db", [
        (f"/registry/namespaces/{name}".encode(), json.dumps(made("Namespace", name)).encode()),
        old("parcels", "Parcel", preserveUnknownFields=True),
        old("seats", "Seat", preserveUnknownFields=True, validation={"openAPIV3Schema": schema}),
        (f"/registry/{GROUP}/seats/{name}/one".encode(), json.dumps(ticket).encode()),
        (b"/registry/validatingwebhookconfigurations/policy", json.dumps(guard).encode()),
    ])  # fmt: skip
    cluster.restore(source)
    assert cluster.get("seats", "one", "-n", name)["spec"] == {"seat": "12a", "row": 7}
    cluster.kubectl("delete", "validatingwebhookconfiguration/policy", f"crd/parcels.{GROUP}", f"crd/seats.{GROUP}")


def test_a_webhook_that_does_not_answer_for_a_while_costs_nothing(cluster: Cluster) -> None:
    name, refused = "guarded", []
    authority = trustme.CA()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    cluster.create(made("Namespace", name, metadata={"labels": {"guarded": "yes"}}))
    cluster.create(*(made("ConfigMap", f"c{n}", name) for n in range(5)))
    source = cluster.save(name)
    cluster.delete_namespace(name)

    def busy(method: str, path: str, headers: dict[str, str]) -> tuple[int, dict[str, str], Json]:
        refused.append(path)
        return 503, {}, {}

    with serving(busy, context) as port:
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["CREATE"]}
        webhook = {
            "name": f"guard.{GROUP}", "rules": [rule], "failurePolicy": "Fail", "sideEffects": "None", "timeoutSeconds": 2,
            "admissionReviewVersions": ["v1"], "namespaceSelector": {"matchLabels": {"guarded": "yes"}},
            "clientConfig": {"url": f"https://127.0.0.1:{port}/", "caBundle": yaml_bytes(authority.cert_pem.bytes())},
        }  # fmt: skip
        guard = made(
            "ValidatingWebhookConfiguration", "guard", api_version="admissionregistration.k8s.io/v1", webhooks=[webhook]
        )
        cluster.create(guard)
        command = [sys.executable, "-m", "backstay", "kube", "restore", str(source), "-n", name, "-y"]
        with subprocess.Popen(
            [*command, "--kubeconfig", str(cluster.kubeconfig)], stderr=subprocess.PIPE, text=True
        ) as running:
            cluster.wait_for(lambda: len(refused) > 10, "the webhook is not asked")
            cluster.kubectl("delete", "validatingwebhookconfiguration", "guard")
            _, said = running.communicate(timeout=120)
            assert running.returncode == 0, said
    assert (
        len([each for each in cluster.get("configmap", "-n", name)["items"] if each["metadata"]["name"][0] == "c"]) == 5
    )


def yaml_bytes(content: bytes) -> str:
    import base64

    return base64.b64encode(content).decode()


def test_deleting_a_restored_owner_deletes_its_children(cluster: Cluster) -> None:
    name = "owned"
    cluster.create(made("Namespace", name), made("Order", "first", name, f"{GROUP}/v1", spec={}))
    uid = cluster.get("order", "first", "-n", name)["metadata"]["uid"]
    owner = {"apiVersion": f"{GROUP}/v1", "kind": "Order", "name": "first", "uid": uid, "controller": True}
    child = {"ownerReferences": [owner]}
    cluster.create(
        made("Secret", "password", name, metadata=child), made("ConfigMap", "settings", name, metadata=child)
    )
    source = cluster.save(name)
    cluster.delete_namespace(name)
    cluster.restore(source, "-n", name)
    assert cluster.get("secret", "password", "-n", name)["metadata"]["ownerReferences"][0]["uid"] != uid
    cluster.kubectl("delete", "order", "first", "-n", name)
    kinds = ["secret/password", "configmap/settings"]
    cluster.wait_for(
        lambda: not cluster.kubectl("get", *kinds, "-n", name, "--ignore-not-found", "-o", "name").stdout,
        "children stay",
    )


def test_changed_objects_are_kept_until_they_are_named(cluster: Cluster) -> None:
    name = "changed"
    maps = [made("ConfigMap", each, name, data={"a": "1"}) for each in ("edited", "again")]
    cluster.create(made("Namespace", name), *maps, workload("Deployment", "web", name, replicas=1))
    source = cluster.save(name)
    cluster.kubectl("patch", "configmap", "edited", "-n", name, "--type=merge", "-p", '{"data":{"a":"2","since":"x"}}')
    cluster.kubectl("delete", "configmap", "again", "-n", name)
    cluster.create(made("ConfigMap", "again", name, data={"a": "other"}))
    cluster.kubectl("scale", "deployment", "web", "-n", name, "--replicas=3")
    said = cluster.restore(source, "-n", name, status=3).stderr
    assert all(
        each in said for each in ("configmaps/edited", "configmaps/again", "deployments.apps/web", "restore-conflict")
    )
    assert cluster.get("configmap", "edited", "-n", name)["data"] == {"a": "2", "since": "x"}
    named = ("--overwrite", "configmap/edited", "--overwrite", "configmap/again", "--overwrite", "deployment/web")
    cluster.restore(source, "-n", name, *named)
    assert cluster.get("configmap", "edited", "-n", name)["data"] == {"a": "1"}
    assert cluster.get("configmap", "again", "-n", name)["data"] == {"a": "1"}
    assert cluster.get("deployment", "web", "-n", name)["spec"]["replicas"] == 1


def test_a_requested_port_that_somebody_took_is_a_conflict_with_the_name(cluster: Cluster) -> None:
    name = "ports"
    port = {"port": 80, "nodePort": 30090}
    cluster.create(made("Namespace", name), made("Service", "web", name, spec={"type": "NodePort", "ports": [port]}))
    source = cluster.save(name)
    cluster.delete_namespace(name)
    cluster.create(made("Service", "thief", "default", spec={"type": "NodePort", "ports": [port]}))
    said = cluster.restore(source, "-n", name, status=3).stderr
    assert "nodePort 30090 is in use by services/thief in default" in said
    cluster.kubectl("delete", "service", "thief", "-n", "default")
    cluster.restore(source, "-n", name)
    assert cluster.get("service", "web", "-n", name)["spec"]["ports"][0]["nodePort"] == 30090


def test_a_quota_that_is_too_small_is_named_and_everything_else_comes_back(cluster: Cluster) -> None:
    name = "small"
    cluster.create(
        made("Namespace", name), *(made("Secret", f"s{n}", name) for n in range(4)), made("ConfigMap", "a", name)
    )
    source = cluster.save(name)
    cluster.delete_namespace(name)
    quota = made("ResourceQuota", "tight", name, spec={"hard": {"count/secrets": "3"}})
    cluster.create(made("Namespace", name), quota)
    is_counted = lambda: "count/secrets" in cluster.get("quota", "tight", "-n", name)["status"].get("used", {})  # noqa: E731
    cluster.wait_for(is_counted, "the quota is not counted")
    said = cluster.restore(source, "-n", name, "--wait", "3s", status=75).stderr
    assert "exceeded quota: tight" in said
    assert cluster.get("configmap", "a", "-n", name)
    cluster.kubectl("delete", "quota", "tight", "-n", name)
    cluster.restore(source, "-n", name)


def test_a_rollout_can_be_undone_after_the_restore(cluster: Cluster) -> None:
    name = "rollout"
    cluster.create(made("Namespace", name), workload("Deployment", "web", name, replicas=1))
    cluster.kubectl("set", "image", "deployment/web", "main=registry.example.com/shop:2", "-n", name)
    has_two = lambda: len(cluster.get("rs", "-n", name)["items"]) == 2  # noqa: E731
    cluster.wait_for(has_two, "there is no second ReplicaSet")
    cluster.kubectl("scale", "deployment", "web", "-n", name, "--replicas=0")
    is_scaled = lambda: not any(each["spec"]["replicas"] for each in cluster.get("rs", "-n", name)["items"])  # noqa: E731
    cluster.wait_for(is_scaled, "the ReplicaSets keep their Pods")
    source = cluster.save(name)
    cluster.delete_namespace(name)
    cluster.restore(source, "-n", name)
    cluster.kubectl("rollout", "undo", "deployment/web", "-n", name)
    image = cluster.get("deployment", "web", "-n", name)["spec"]["template"]["spec"]["containers"][0]["image"]
    assert image == "registry.example.com/shop:1"


def test_missing_rights_on_secrets_are_reported_before_anything_is_written(cluster: Cluster) -> None:
    name = "rights"
    cluster.create(made("Namespace", name), made("Secret", "login", name), made("ConfigMap", "app", name))
    source = cluster.save(name)
    cluster.delete_namespace(name)
    config = yaml.safe_load(cluster.kubeconfig.read_text())
    config["users"][0]["user"]["as"] = "helper"
    limited = cluster.directory / "limited.conf"
    limited.write_text(yaml.safe_dump(config))
    verbs, resources = (
        ["get", "list", "create", "patch"],
        ["namespaces", "configmaps", "serviceaccounts", "services", "persistentvolumes"],
    )
    rule = {"apiGroups": [""], "verbs": verbs, "resources": resources}
    cluster.create(
        made("ClusterRole", "helper", api_version="rbac.authorization.k8s.io/v1", rules=[rule]),
        made("ClusterRoleBinding", "helper", api_version="rbac.authorization.k8s.io/v1",
             roleRef={"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "helper"},
             subjects=[{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "helper"}]),
    )  # fmt: skip
    said = cluster.restore(source, "-n", name, "--kubeconfig", str(limited), status=7).stderr
    assert "secrets" in said and "api-forbidden" in said
    assert cluster.kubectl("get", "namespace", name, fails=True).returncode != 0


def test_objects_of_the_last_minutes_come_back_without_a_backup(cluster: Cluster) -> None:
    name = "minutes"
    cluster.create(made("Namespace", name), made("ConfigMap", "app", name, data={"a": "1"}))
    revision = cluster.get("configmap", "app", "-n", name)["metadata"]["resourceVersion"]
    cluster.kubectl("delete", "configmap", "app", "-n", name)
    cluster.restore("live", "--revision", revision, "configmap/app", "-n", name, *cluster.connection)
    assert cluster.get("configmap", "app", "-n", name)["data"] == {"a": "1"}


def without_empty_parts(value: Any) -> Any:
    """The value without null and {}: a server writes them into etcd, and people do not."""
    if isinstance(value, dict):
        parts = {name: without_empty_parts(each) for name, each in value.items()}
        return {name: each for name, each in parts.items() if each not in (None, {})}
    return [without_empty_parts(each) for each in value] if isinstance(value, list) else value


def test_objects_of_old_releases_are_shown_as_the_server_returns_them(cluster: Cluster) -> None:
    name = "aged"
    cluster.create(made("Namespace", name))
    template = {"metadata": {"labels": {"a": "b"}}, "spec": POD}
    selector = {"matchLabels": {"a": "b"}}
    backend = {"serviceName": "web", "servicePort": 80}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    stored = {
        "services/specs": made("Service", "web", name, spec={"clusterIP": "10.0.0.77", "ports": [{"port": 80}]}),
        "persistentvolumeclaims": made("PersistentVolumeClaim", "data", name, spec=claim, status={}),
        "ingress": made("Ingress", "web", name, "extensions/v1beta1", spec={"backend": backend}),
        "deployments": made(
            "Deployment", "web", name, "apps/v1beta1", spec={"paused": True, "selector": selector, "template": template}
        ),
        "statefulsets": made(
            "StatefulSet", "db", name, "apps/v1",
            spec={"replicas": 0, "serviceName": "db", "selector": selector, "template": template,
                  "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]},
        ),
        "daemonsets": made("DaemonSet", "agent", name, "apps/v1", spec={"selector": selector, "template": template}),
        "jobs": made("Job", "once", name, "batch/v1", spec={"parallelism": 0, "selector": selector, "template": template}),
        "cronjobs": made(
            "CronJob", "nightly", name, "batch/v1beta1",
            spec={"schedule": "0 0 1 1 *", "jobTemplate": {"spec": {"template": template}}},
        ),
        "poddisruptionbudgets": made("PodDisruptionBudget", "web", name, "policy/v1beta1", spec={"selector": {}}),
    }  # fmt: skip
    for place, each in stored.items():
        each["metadata"] |= {"uid": f"old-{each['kind']}", "creationTimestamp": "2020-01-01T00:00:00Z"}
        key = f"/registry/{place}/{name}/{each['metadata']['name']}"
        cluster.backstay("ctl", "put", key, json.dumps(each), *cluster.connection)
    wrong = {}
    for each in stored.values():
        what = f"{each['kind'].lower()}/{each['metadata']['name']}"
        shown = cluster.backstay(
            "kube", "get", "live", what, "-n", name, "-o", "json", "--show-managed-fields", *cluster.connection
        )
        ours = json.loads(shown.stdout)
        base = "/api/v1" if ours["apiVersion"] == "v1" else f"/apis/{ours['apiVersion']}"
        plural = "ingresses" if each["kind"] == "Ingress" else f"{each['kind'].lower()}s"
        path = f"{base}/namespaces/{name}/{plural}/{each['metadata']['name']}"
        theirs = json.loads(cluster.kubectl("get", "--raw", path).stdout)
        if found := [
            path
            for path in kubernetes_cases.differences(without_empty_parts(ours), without_empty_parts(theirs))
            if not path.startswith(
                (".metadata.resourceVersion", ".metadata.managedFields", ".metadata.generation", ".status")
            )
        ]:
            wrong[what] = found
    cluster.kubectl("delete", "namespace", name, "--wait=false")
    assert not wrong


def test_a_cluster_that_lost_nothing_needs_nothing(cluster: Cluster) -> None:
    """The last one: by now the cluster holds what all others have left."""
    found = cluster.planned(cluster.save("nothing"))
    assert set(found) <= {"keep", "leave"}, {action: names[:9] for action, names in found.items()}
    assert len(found["keep"]) > 2
