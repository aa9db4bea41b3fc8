"""A cluster whose controllers keep reacting to an incident while a restore is running.

etcd, the API server, the controller manager, the scheduler and the CSI provisioner are real; volumes are directories.
`Controllers` simulates the rest without using backstay code:

* a kubelet, which starts and stops pods and creates an Address for each, much as Cilium creates an endpoint
* a timer, which starts a Job for each CronJob every few seconds
* a GitOps tool, which creates any missing object from `desired`
* an operator, which manages an external database for each Database and destroys it in its finalizer
"""

import itertools
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import MORTAL, PKI
from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.kubernetes.kubernetes_scheduler import scheduler
from tests.support.kubernetes.operator_cluster import FastControlPlane, Json, Name, OperatorCluster, made
from tests.support.kubernetes.storage_cluster import DRIVER

GROUP = "moving.example.test"
DATABASES, ADDRESSES = f"databases.{GROUP}", f"addresses.{GROUP}"
DEFINITION = ("customresourcedefinitions.apiextensions.k8s.io", "", DATABASES)
FINALIZER = f"{GROUP}/destroy-the-database"
POLICIES, BINDINGS = ("Retain", "Delete"), ("Immediate", "WaitForFirstConsumer")
_ROUND_SECONDS = 0.3
_ROUNDS_BETWEEN_RUNS = 10


class Controllers:
    """The simulated controllers. A test can change `desired`, `slow_namespaces` and `operator_runs` while they are running."""

    def __init__(self, api: KubernetesApi) -> None:
        self._api = api
        self.desired: dict[str, Json] = {}
        """The objects that the simulated GitOps tool maintains, keyed by API path."""
        self.slow_namespaces: set[str] = set()
        """The namespaces in which deleted pods do not terminate, as if they were still in their grace period."""
        self.operator_runs = True
        self.destroyed: set[str] = set()
        """The namespaces whose databases the operator has destroyed."""
        self.rounds = 0

    def run(self, stop: threading.Event) -> None:
        while not stop.wait(_ROUND_SECONDS):
            work = [(self._run_pod, pod) for pod in self._list("/api/v1/pods")]
            work += [(self._operate, database) for database in self._list(f"/apis/{GROUP}/v1/databases")]
            work += [(self._synchronize, entry) for entry in self.desired.items()]
            if self.rounds % _ROUNDS_BETWEEN_RUNS == 0:
                work += [(self._start_run, cron) for cron in self._list("/apis/batch/v1/cronjobs")]
            for reconcile, subject in work:
                with suppress(Refused):  # Retried in the next round.
                    reconcile(subject)
            self.rounds += 1

    def _list(self, path: str) -> list[Json]:
        with suppress(Refused):  # The CRD may have been deleted.
            return self._api.read(path)["items"]
        return []

    def _run_pod(self, pod: Json) -> None:
        namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
        path, phase = f"/api/v1/namespaces/{namespace}/pods/{name}", pod["status"]["phase"]
        if "deletionTimestamp" in pod["metadata"]:
            if namespace not in self.slow_namespaces:
                self._api.delete(f"{path}?gracePeriodSeconds=0")
        elif phase == "Pending" and "nodeName" in pod["spec"]:
            address = made(f"{GROUP}/v1", "Address", name, _child_of(pod, "v1", "Pod"), ip=pod["metadata"]["uid"])
            # The Address of an earlier pod with this name may not have been garbage-collected yet.
            with suppress(Refused):
                self._api.create(f"/apis/{GROUP}/v1/namespaces/{namespace}/addresses", address)
            pod["status"].update(phase="Running", conditions=[{"type": "Ready", "status": "True"}])
            self._api.replace(f"{path}/status", pod)
        elif phase == "Running" and pod["spec"]["restartPolicy"] == "Never":
            pod["status"].update(phase="Succeeded", conditions=[])
            self._api.replace(f"{path}/status", pod)

    def _start_run(self, cron: Json) -> None:
        metadata = _child_of(cron, "batch/v1", "CronJob", controller=True)
        job = made("batch/v1", "Job", f"run-{self.rounds}", metadata, spec=cron["spec"]["jobTemplate"]["spec"])
        self._api.create(f"/apis/batch/v1/namespaces/{metadata['namespace']}/jobs", job)

    def _synchronize(self, entry: tuple[str, Json]) -> None:
        path, manifest = entry
        if self._api.status_of(path) == 404:
            self._api.create(path.rpartition("/")[0], manifest)

    def _operate(self, database: Json) -> None:
        if not self.operator_runs:
            return
        metadata = database["metadata"]
        namespace, finalizers = metadata["namespace"], metadata.setdefault("finalizers", [])
        path = f"/apis/{GROUP}/v1/namespaces/{namespace}/databases/{metadata['name']}"
        if "deletionTimestamp" in metadata:
            if FINALIZER in finalizers:
                self.destroyed.add(namespace)
                finalizers.remove(FINALIZER)
                self._api.replace(path, database)
        elif FINALIZER not in finalizers:
            finalizers.append(FINALIZER)
            self._api.replace(path, database)
        else:
            owned = _child_of(database, f"{GROUP}/v1", "Database", controller=True)
            secret = made("v1", "Secret", "password", owned, stringData={"word": metadata["uid"]})
            self._synchronize((f"/api/v1/namespaces/{namespace}/secrets/password", secret))


class MovingCluster(OperatorCluster):
    """The interface through which a test reads and modifies the running cluster."""

    def __init__(self, api: KubernetesApi, plane: FastControlPlane, kubernetes: Tool, controllers: Controllers) -> None:
        super().__init__(api)
        self.plane = plane
        self.controllers = controllers
        self.kubeconfig = plane.path(PKI) / "administrator.conf"
        self.connection = ClusterCli(plane, kubernetes).connection
        self.disks = plane.path(PKI).parent / "disks"

    def fill(self) -> None:
        """Create the Node, the StorageClasses and the CRDs."""
        room = {"cpu": "4", "memory": "8Gi", "pods": "500"}
        self.create(made("v1", "Node", "worker", status={"capacity": room, "allocatable": room}))
        for policy, binding in itertools.product(POLICIES, BINDINGS):
            rules = {"provisioner": DRIVER, "reclaimPolicy": policy, "volumeBindingMode": binding}
            self.create(made("storage.k8s.io/v1", "StorageClass", f"{policy}-{binding}".lower(), **rules))
        for kind, plural in (("Database", "databases"), ("Address", "addresses")):
            self.create(definition(kind, plural))
            # This call waits until the API server serves the new type.
            self.create(made(f"{GROUP}/v1", kind, "first", {"namespace": "default"}))
            self.delete((f"{plural}.{GROUP}", "default", "first"))

    def find(self, name: Name) -> Json:
        """Return an object, or an empty dict if it does not exist."""
        try:
            return self.api.read(self.path(name))
        except Refused as refused:
            assert refused.status == 404, refused
            return {}

    def delete(self, *names: Name) -> None:
        """Start deleting the named objects, ignoring any that do not exist."""
        for name in names:
            try:
                self.api.delete(f"{self.path(name)}?propagationPolicy=Background")
            except Refused as refused:
                assert refused.status == 404, refused


@contextmanager
def moving_cluster(kubernetes: Tool, directory: Path) -> Iterator[MovingCluster]:
    """Run the cluster and all of its controllers for the duration of the block."""
    provisioner = peers.find_tool("provisioner")
    assert isinstance(provisioner, Tool), "no provisioner: `make peers-kubernetes` installs it"
    plane = FastControlPlane(
        directory / "host",
        peers.newest(),
        api_server=kubernetes.directory / "kube-apiserver",
        controllers=kubernetes.directory / "kube-controller-manager",
    )
    with plane, ExitStack() as running:
        plane.wait_ready()
        api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
        controllers = Controllers(running.enter_context(api.kept_open()))
        cluster = MovingCluster(running.enter_context(api.kept_open()), plane, kubernetes, controllers)
        cluster.fill()
        running.enter_context(scheduler(plane, kubernetes, directory / "scheduler.log"))
        log = running.enter_context((directory / "provisioner.log").open("wb"))
        command = [*MORTAL, provisioner.directory / "provisioner", cluster.kubeconfig, cluster.disks]
        running.callback(running.enter_context(subprocess.Popen(command, stderr=log)).terminate)
        stop = threading.Event()
        running.callback(running.enter_context(ThreadPoolExecutor(1)).submit(controllers.run, stop).result)
        running.callback(stop.set)
        yield cluster


def definition(kind: str, plural: str) -> Json:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    spec = {"group": GROUP, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]}
    return made("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{GROUP}", spec=spec)


def _child_of(owner: Json, api_version: str, kind: str, **marks: bool) -> Json:
    metadata = owner["metadata"]
    reference = {"apiVersion": api_version, "kind": kind, "name": metadata["name"], "uid": metadata["uid"], **marks}
    return {"namespace": metadata["namespace"], "ownerReferences": [reference]}
