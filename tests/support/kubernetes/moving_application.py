"""A sample application in a `MovingCluster`, with helpers for backing it up and for running the commands that backstay
suggests.
"""

import itertools
import re
import shlex
from pathlib import Path
from typing import NamedTuple

import pytest

from backstay.cli.app import run
from tests.support.kubernetes.moving_cluster import DATABASES, GROUP, MovingCluster
from tests.support.kubernetes.operator_cluster import Json, made, selecting, wait_for

STATEFULSET, DATABASE = "statefulsets.apps/db", f"{DATABASES}/orders"
SETTINGS, PASSWORD, SERVICE = "configmaps/settings", "secrets/password", "services/db"
CLAIMS = ("persistentvolumeclaims/data-db-0", "persistentvolumeclaims/data-db-1")
PODS = ("pods/db-0", "pods/db-1")
_NUMBERS = itertools.count()


class Screen(NamedTuple):
    status: int
    text: str

    def command(self, after: str = r"blocking objects with\s+`") -> list[str]:
        """Return the arguments of the backstay command that follows the pattern `after` in the output, or an empty list
        if there is none.
        """
        found = re.search(rf"{after}\s*\S*backstay ([^`\n]+)", self.text)
        return shlex.split(found[1]) if found else []

    @property
    def way_back(self) -> list[str]:
        return self.command("(?:To undo the replacements and deletions|To undo the replacements):")


class Application:
    """A sample application: a two-replica StatefulSet, its Service and ConfigMap, a CronJob and a Database. Objects are
    referred to as TYPE/NAME.
    """

    def __init__(self, cluster: MovingCluster, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.cluster = cluster
        self.namespace = f"shop-{next(_NUMBERS)}"
        self.manifests: dict[str, Json] = {}
        self.transcript = directory / "screens.txt"
        self._repository = str(directory / "backups")
        self._state = ["--state-dir", str(directory / "state")]
        self._capsys = capsys

    def install(self, policy: str = "Retain", binding: str = "Immediate", service_type: str = "ClusterIP") -> None:
        """Create the application, wait until it is running and back it up."""
        self.manifests = _manifests(self.namespace, f"{policy}-{binding}".lower())
        self.manifests[SERVICE]["spec"]["type"] = service_type
        for manifest in self.manifests.values():
            self.cluster.create(manifest)
        self.wait_until_running()
        assert self.type("init", self._repository, "--plaintext", *self._state).status == 0
        self.back_up()

    def back_up(self) -> None:
        screen = self.type("backup", self._repository, *self.cluster.connection, *self._state)
        assert screen.status in (0, 3), screen.text

    def name(self, word: str) -> tuple[str, str, str]:
        resource, name = word.split("/")
        return resource, "" if resource == "namespaces" else self.namespace, name

    def find(self, word: str) -> Json:
        return self.cluster.find(self.name(word))

    def uid(self, word: str) -> str:
        """Return the object's UID, or an empty string if the object is missing or being deleted."""
        metadata = self.find(word).get("metadata", {})
        return "" if "deletionTimestamp" in metadata else metadata.get("uid", "")

    def volumes(self) -> list[str]:
        return [self.find(claim).get("spec", {}).get("volumeName", "") for claim in CLAIMS]

    def delete(self, *words: str) -> None:
        self.cluster.delete(*map(self.name, words))

    def synchronize(self) -> None:
        """Enable the simulated GitOps tool, which recreates any of the application's objects that are missing."""
        paths = (self.cluster.path(self.name(word)) for word in self.manifests)
        self.cluster.controllers.desired = dict(zip(paths, self.manifests.values(), strict=True))

    def wait_until_running(self) -> None:
        def is_running() -> bool:
            exists = all(map(self.uid, (*self.manifests, PASSWORD, *CLAIMS, *PODS)))
            phases = {self.find(word).get("status", {}).get("phase") for word in (*CLAIMS, *PODS)}
            return exists and phases == {"Bound", "Running"}

        wait_for(is_running, f"{self.namespace} does not run")

    def type(self, *words: str) -> Screen:
        self._capsys.readouterr()
        status = run(list(words), {})
        out, err = self._capsys.readouterr()
        with self.transcript.open("a") as transcript:
            transcript.write(f"$ backstay {shlex.join(words)}\n{out}{err}[{status}]\n\n")
        return Screen(status, out + err)

    def restore(self, *words: str) -> Screen:
        cluster = ["--kubeconfig", str(self.cluster.kubeconfig), *self.cluster.connection]
        return self.type("kube", "restore", self._repository, "-n", self.namespace, *cluster, *self._state, *words)

    def paste(self, command: list[str]) -> Screen:
        assert command, self.transcript.read_text()
        return self.type(*command, "--yes", "--wait", "90s")


def _manifests(namespace: str, storage_class: str) -> dict[str, Json]:
    place = {"namespace": namespace}
    wish = {
        "storageClassName": storage_class,
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
    }
    replicas = {
        **selecting("db"),
        "replicas": 2,
        "serviceName": "db",
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": wish}],
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete", "whenDeleted": "Delete"},
    }
    pod = {**selecting("report")["template"]["spec"], "restartPolicy": "Never"}
    job = {"ttlSecondsAfterFinished": 1, "template": {"spec": pod}}
    return {
        f"namespaces/{namespace}": made("v1", "Namespace", namespace),
        SETTINGS: made("v1", "ConfigMap", "settings", place, data={"colour": "blue"}),
        SERVICE: made("v1", "Service", "db", place, spec={"selector": {"app": "db"}, "ports": [{"port": 5432}]}),
        STATEFULSET: made("apps/v1", "StatefulSet", "db", place, spec=replicas),
        "cronjobs.batch/report": made(
            "batch/v1", "CronJob", "report", place, spec={"schedule": "@yearly", "jobTemplate": {"spec": job}}
        ),
        DATABASE: made(f"{GROUP}/v1", "Database", "orders", place, spec={"size": 1}),
    }
