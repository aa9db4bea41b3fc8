"""The cluster for the randomised restore test: a real API server and controllers, populated with operators and an
application.

The manifests of real operators are not part of this repository. To include them, point `$BACKSTAY_OPERATOR_MANIFESTS`
to a directory with one YAML file per operator, such as `argocd.yaml` or `cert-manager.yaml`. Each operator is installed
into a namespace named after its file.

Pods are never started, so the operators do not run. Their webhooks are given a selector that matches no objects.
"""

import json
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import yaml

from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes import kubernetes_shop
from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused

Json = dict[str, Any]
Name = tuple[str, str, str]
"""An object reference: (resource with API group, namespace, name)."""

SHOP, GITOPS = "shop", "gitops"
FOREIGN_FINALIZER = "example.test/cleanup"
_RECORDS = ("events", "leases", "componentstatuses")
_POD = {"containers": [{"name": "main", "image": "example.test/main:1"}], "tolerations": [{"operator": "Exists"}]}
_SECONDS = 180.0
_MANIFESTS = os.environ.get("BACKSTAY_OPERATOR_MANIFESTS")


class FastControlPlane(ControlPlane):
    """A control plane whose controllers are tuned to react quickly and to ignore Nodes that have no kubelet."""

    def _controllers_flags(self) -> list[str]:
        hurry = [
            "--pvclaimbinder-sync-period=2s",
            "--kube-api-qps=500",
            "--kube-api-burst=1000",
            "--leader-elect=false",
        ]
        flags = [flag for flag in super()._controllers_flags() if not flag.startswith("--controllers")]
        return [*flags, *hurry, "--controllers=*,-nodelifecycle,-horizontalpodautoscaling"]


class OperatorCluster:
    """Reads and writes arbitrary objects through the API server, without using backstay code."""

    def __init__(self, api: KubernetesApi) -> None:
        self.api = api
        self._types: dict[str, Json] = {}

    def fill(self) -> None:
        """Install the operators and the application, and wait until the controllers have settled."""
        operators = list(_operators())
        definitions = [each for each in operators if each["kind"] == "CustomResourceDefinition"]
        self._discover()
        for each in (*definitions, kubernetes_shop.definition()):
            self.create(each)
        for each in (*operators, *_application()):
            if each["kind"] != "CustomResourceDefinition":
                self.create(each)
        self._add_owned_objects()
        for resource, name in (("deployments.apps", "web"), ("statefulsets.apps", "db"), ("daemonsets.apps", "agent")):
            self._roll_out((resource, SHOP, name))
        self.wait_until_quiet()
        self._discover()

    def state(self, resources: tuple[str, ...] = ()) -> dict[Name, Json]:
        """Return all objects of `resources`, or by default of all types except transient ones such as Events."""
        found = {}
        for resource in resources or self._types:
            served = self._types[resource]
            for each in self._list(f"{served['base']}/{served['name']}"):
                found[resource, each["metadata"].get("namespace", ""), each["metadata"]["name"]] = each
        return found

    def path(self, name: Name) -> str:
        """Return the API path of an object."""
        served = self._types[name[0]]
        return f"{served['base']}{f'/namespaces/{name[1]}' if name[1] else ''}/{served['name']}/{name[2]}"

    def change(self, name: Name, edit: Callable[[Json], object], part: str = "") -> None:
        """Apply `edit` to an object, retrying on conflicts. Does nothing if the object no longer exists."""

        def is_written() -> bool:
            try:
                found = self.api.read(self.path(name))
                edit(found)
                self.api.replace(self.path(name) + part, found)
            except Refused as refused:
                if refused.status not in (404, 409):
                    raise
                return refused.status == 404
            return True

        wait_for(is_written, f"{name} keeps changing")

    def wait_until_quiet(self, read: Callable[[], dict[Name, Json]] | None = None) -> dict[Name, Json]:
        """Poll the cluster state (or `read`, if given) until it is the same twice in a row, and return it."""
        states: list[dict[Name, Json]] = [{}]

        def is_quiet() -> bool:
            states[:] = states[-1], (read or self.state)()
            return states[0] == states[1]

        wait_for(is_quiet, "the controllers do not come to rest")
        return states[1]

    def _list(self, path: str) -> list[Json]:
        items: list[Json] = []

        def is_answered() -> bool:
            try:
                items.extend(self.api.read(path)["items"])
            except Refused as refused:
                if refused.status not in (404, 429):  # 404: the CRD was deleted. 429: it has only just been created.
                    raise
                return refused.status == 404
            return True

        wait_for(is_answered, f"{path} cannot be listed")
        return items

    def _discover(self) -> None:
        groups = self.api.read("/apis")["groups"]
        versions = (
            version["groupVersion"] for group in groups for version in group["versions"]
        )  # The preferred version is listed first.
        for version in ("v1", *versions):
            base, group = f"/apis/{version}" if "/" in version else "/api/v1", version.rpartition("/")[0]
            if self.api.status_of(base) == 404:  # The CRD is not established yet.
                continue
            for each in self.api.read(base)["resources"]:
                if "list" in each["verbs"] and each["name"] not in _RECORDS:
                    self._types.setdefault(
                        f"{each['name']}.{group}".rstrip("."), {**each, "base": base, "group": group}
                    )

    def create(self, each: Json) -> None:
        """Create an object unless it already exists."""

        def is_created() -> bool:
            kind = each["kind"], each["apiVersion"].rpartition("/")[0]
            resource = next(
                (name for name, served in self._types.items() if (served["kind"], served["group"]) == kind), ""
            )
            if not resource:
                self._discover()
                return False
            if not self._types[resource]["namespaced"]:
                each["metadata"].pop("namespace", None)
            try:
                self.api.create(self.path((resource, each["metadata"].get("namespace", ""), "")).rstrip("/"), each)
            except Refused as refused:
                if refused.status not in (403, 404, 409):  # The ServiceAccount or resource type may not exist yet.
                    raise
                return refused.status == 409
            return True

        wait_for(is_created, f"{each['kind']} {each['metadata']['name']} is refused")

    def _add_owned_objects(self) -> None:
        """Create the owned objects and status that an operator would, including nested owners and a ConfigMap owned by
        a Deployment.
        """

        def child_of(name: Name) -> Json:
            owner = self.api.read(self.path(name))
            reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name[2], "controller": True}
            return {"ownerReferences": [{**reference, "uid": owner["metadata"]["uid"], "blockOwnerDeletion": True}]}

        car, part = ("cars.example.test", SHOP, "first"), ("cars.example.test", SHOP, "part")
        self.create(made("example.test/v1", "Car", "part", child_of(car), spec={}))
        self.create(made("v1", "Secret", "car-key", child_of(part), stringData={"key": "1"}))
        self.create(_deployment("car-server", child_of(car)))
        self.create(made("v1", "ConfigMap", "of-web", child_of(("deployments.apps", SHOP, "web"))))
        self.create(made("rbac.authorization.k8s.io/v1", "ClusterRole", "of-shop", child_of(("namespaces", "", SHOP))))
        self.change(car, lambda found: found["spec"].update(wheels=3))
        ready = {"observedGeneration": 2, "conditions": [{"type": "Ready", "status": "True", "observedGeneration": 2}]}
        self.change(car, lambda found: found.update(status=ready), "/status")

    def _roll_out(self, name: Name) -> None:
        def is_seen() -> bool:
            found = self.api.read(self.path(name))
            return bool(found["status"].get("observedGeneration") == found["metadata"]["generation"])

        def set_image(found: Json) -> None:
            found["spec"]["template"]["spec"]["containers"][0]["image"] += "1"

        for _ in range(2):
            wait_for(is_seen, f"the controller ignores {name}")
            self.change(name, set_image)


def wait_for(condition: Callable[[], bool], otherwise: str) -> None:
    """Wait until `condition` is true, or fail with the message `otherwise`."""
    deadline = time.monotonic() + _SECONDS
    while not condition():
        assert time.monotonic() < deadline, otherwise
        time.sleep(0.2)


def _operators() -> Iterator[Json]:
    for file in sorted(Path(_MANIFESTS).glob("*.yaml")) if _MANIFESTS else ():
        yield made("v1", "Namespace", file.stem)
        for each in filter(None, yaml.load_all(file.read_text(), yaml.CSafeLoader)):
            each["metadata"].setdefault("namespace", file.stem)
            for webhook in each.get("webhooks", ()):
                webhook["objectSelector"] = {"matchLabels": {"example.test/never": "true"}}
            if each["kind"] == "CustomResourceDefinition":
                each["spec"].pop("conversion", None)
            if each["kind"] != "APIService":
                yield each
        if file.stem == "cert-manager":
            yield made("cert-manager.io/v1", "ClusterIssuer", "own", spec={"selfSigned": {}})
            spec = {"secretName": "tls", "dnsNames": ["shop.example.test"], "issuerRef": {"name": "own"}}
            yield made("cert-manager.io/v1", "Certificate", "tls", {"namespace": file.stem}, spec=spec)
        if file.stem == "argocd":
            metadata = {"namespace": file.stem, "finalizers": ["resources-finalizer.argocd.argoproj.io"]}
            spec = {"project": "default", "destination": {"namespace": SHOP}}
            yield made("argoproj.io/v1alpha1", "Application", "shop", metadata, spec=spec)


def _application() -> Iterator[Json]:
    """Yield the sample application, which has one or two objects of each common kind."""
    yield made("v1", "Node", "worker", {"labels": {"zone": "a"}})
    yield made("storage.k8s.io/v1", "StorageClass", "manual", provisioner="kubernetes.io/no-provisioner")
    yield made("scheduling.k8s.io/v1", "PriorityClass", "high", value=1000)
    yield made("v1", "Namespace", GITOPS)
    yield made("v1", "ConfigMap", "apps", {"namespace": GITOPS, "finalizers": [FOREIGN_FINALIZER]})
    kinds = set()
    for each in json.loads(json.dumps(list(kubernetes_shop.objects(SHOP)))):
        if each["kind"] not in (*kinds, "Deployment", "StatefulSet", "DaemonSet", "Endpoints"):
            kinds.add(each["kind"])
            yield each
    wish = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "manual",
        "resources": {"requests": {"storage": "1Gi"}},
    }
    for claim in ("logs", "data-db-0"):
        spec = {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "manual",
            "claimRef": {"namespace": SHOP, "name": claim}, "csi": {"driver": "disk.example.test", "volumeHandle": claim},
        }  # fmt: skip
        yield made("v1", "PersistentVolume", claim, spec=spec)
    yield made("v1", "PersistentVolumeClaim", "logs", spec=wish)
    yield _deployment("web", {}, replicas=2, strategy={"type": "Recreate"})
    claims = [{"metadata": {"name": "data"}, "spec": wish}]
    yield made(
        "apps/v1", "StatefulSet", "db", spec={**selecting("db"), "serviceName": "db", "volumeClaimTemplates": claims}
    )
    yield made("apps/v1", "DaemonSet", "agent", spec=selecting("agent"))
    yield made("v1", "Service", "outside", spec={"type": "NodePort", "ports": [{"port": 5432}]})
    yield made("v1", "Endpoints", "outside", subsets=[{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 5432}]}])
    by_hand = {"labels": {"endpointslice.kubernetes.io/managed-by": "staff"}}
    yield made("discovery.k8s.io/v1", "EndpointSlice", "by-hand", by_hand, addressType="IPv4", endpoints=[])
    of_account = {"annotations": {"kubernetes.io/service-account.name": "account-0"}}
    yield made("v1", "Secret", "account-0-token-x7k2p", of_account, type="kubernetes.io/service-account-token")
    yield made("example.test/v1", "Car", "first", spec={"wheels": 4})


def _deployment(name: str, metadata: Json, **spec: object) -> Json:
    """Return a Deployment with a long progress deadline.

    Its pods never start. With the default deadline of ten minutes, the controller would change the Deployment's status
    in the middle of a test.
    """
    spec = {**selecting(name), "progressDeadlineSeconds": 86400, **spec}
    return made("apps/v1", "Deployment", name, metadata, spec=spec)


def selecting(app: str) -> Json:
    labels = {"app": app}
    return {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": _POD}}


def made(api_version: str, kind: str, name: str, metadata: Json | None = None, **body: Any) -> Json:
    return {
        "apiVersion": api_version,
        "kind": kind,
        "metadata": {"name": name, "namespace": SHOP, **(metadata or {})},
        **body,
    }
