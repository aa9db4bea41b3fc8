"""Accesses a StatefulSet that runs etcd, and its pods, through the Kubernetes API."""

import copy
import posixpath
import re
from functools import cached_property
from urllib.parse import quote

from backstay import errors
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.host.discovery.command_lines import arguments_of
from backstay.kube.api_server.client import MERGE_PATCH, ApiServer
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject

REPLICAS = "backstay/replicas"
"""The annotation that stores the original replica count while a recovery has scaled the StatefulSet down."""
POD_NAME = "statefulset.kubernetes.io/pod-name"
REVISION = "controller-revision-hash"
DRY_RUN = "?dryRun=All"

_REFERENCE = re.compile(r"([a-z0-9][a-z0-9-]*)/([a-z0-9][a-z0-9.-]*)")


def parse_reference(reference: str) -> tuple[str, str]:
    """Split NAMESPACE/NAME into its two parts. Raises `Usage` if the format is invalid."""
    if (found := _REFERENCE.fullmatch(reference)) is None:
        raise errors.Usage(f"`{reference}` is not in the form NAMESPACE/NAME", where="--statefulset")
    return found[1], found[2]


class StatefulSet:
    """A StatefulSet that runs etcd. `manifest` is the object as it was when this instance was created.

    The constructor raises `NoEtcdFound` if the StatefulSet does not exist, and propagates API server errors.
    """

    def __init__(self, api: ApiServer, namespace: str, name: str) -> None:
        self.api, self.namespace, self.name = api, namespace, name
        self.manifest = self.read()
        self.template = mapping(self.manifest, "spec", "template")

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"

    def path(self, resource: str, name: str = "", *, group: str = "") -> str:
        """Return the API path of an object or collection in the StatefulSet's namespace."""
        api = f"/apis/{group}/v1" if group else "/api/v1"
        return f"{api}/namespaces/{self.namespace}/{resource}/{name}".rstrip("/")

    def send(self, method: str, path: str, body: JsonObject | None = None) -> JsonObject:
        """Send an API request and return the response body, raising an error if the request fails."""
        kind = MERGE_PATCH if method == "PATCH" else "application/json"
        return self.api.require(self.api.call(method, path, body, content_type=kind), method, path)

    def read(self) -> JsonObject:
        """Fetch the current StatefulSet from the API server."""
        found = self.api.get(self.path("statefulsets", self.name, group="apps"))
        if found is None:
            raise errors.NoEtcdFound(
                f"StatefulSet {self} does not exist",
                where=f"context {self.api.access.context}",
                next_step=f"list the StatefulSets with `{suggest(READ_ONLY, 'kubectl get statefulsets --all-namespaces')}`",
            )
        return found

    @property
    def replicas(self) -> int:
        """The normal replica count, disregarding any scale-down by a recovery."""
        recorded = text(self.manifest, "metadata", "annotations", REPLICAS)
        return max(int(recorded) if recorded.isdecimal() else 0, int(self.manifest["spec"]["replicas"]))

    @cached_property
    def pod_names(self) -> tuple[str, ...]:
        """The names of the StatefulSet's pods. Raises `InstallationUnclear` if it has no replicas."""
        if not self.replicas:
            raise errors.InstallationUnclear(
                f"{self} has no replicas, so the number of etcd members is unknown",
                next_step=f"scale the StatefulSet up again, or set the annotation {REPLICAS} to the number of members",
            )
        return tuple(map(self._pod_name, range(self.replicas)))

    def _pod_name(self, position: int) -> str:
        first = mapping(self.manifest, "spec", "ordinals").get("start", 0)
        return f"{self.name}-{first + position}"

    @cached_property
    def container(self) -> JsonObject:
        """The etcd container in the pod template. Raises `NoEtcdFound` if there is none."""
        containers = mappings(self.template, "spec", "containers")
        starting = [one for one in containers if _starts_etcd(one)]
        named = [
            one
            for one in containers
            if one["name"] == "etcd" or re.search(r"etcd([:@]|$)", posixpath.basename(one["image"]))
        ]
        if not (starting or named):
            raise errors.NoEtcdFound(
                f"no container in {self} runs etcd", next_step="specify the StatefulSet that runs etcd"
            )
        return (starting or named)[0]

    def claims_of(self, pod: str) -> dict[str, str]:
        """Return the PVCs that belong exclusively to `pod`, keyed by volume name."""
        names = (text(claim, "metadata", "name") for claim in mappings(self.manifest, "spec", "volumeClaimTemplates"))
        claims = {name: f"{name}-{pod}" for name in names}
        if self.replicas != 1:
            return claims
        for volume in mappings(self.template, "spec", "volumes"):
            if claim := text(volume, "persistentVolumeClaim", "claimName"):
                claims.setdefault(volume["name"], claim)
        return claims

    def host_paths(self) -> list[str]:
        """Return the names of the hostPath volumes."""
        return [volume["name"] for volume in mappings(self.template, "spec", "volumes") if "hostPath" in volume]

    def count_claimed_pods(self) -> int:
        """Count the StatefulSet's pods that are assumed to have PVCs: all current replicas, plus the pods whose PVCs
        remain after a scale-down. Counting stops at the first higher ordinal that has no PVC.
        """
        count = self.replicas
        while self.left_claims(self._pod_name(count)):
            count += 1
        return count

    def access_modes(self, claim: str) -> list[str]:
        """Return the access modes of a PVC, or an empty list if it does not exist."""
        return list(mapping(self.api.get(self.path("persistentvolumeclaims", claim)), "spec").get("accessModes", ()))

    def cluster_object(self, resource: str, name: str) -> JsonObject | None:
        """Return a cluster-scoped object such as a Node or PersistentVolume, or None if it does not exist or the user's
        permissions do not allow reading it.
        """
        if not name:
            return None
        answer = self.api.call("GET", path := f"/api/v1/{resource}/{name}")
        return None if answer.status in (403, 404) else self.api.require(answer, "GET", path)

    def pod(self, name: str) -> JsonObject | None:
        """Return the pod `name`, or None if it does not exist."""
        return self.api.get(self.path("pods", name))

    def status_in(self, pod: JsonObject | None) -> JsonObject:
        """Return the status of the etcd container in `pod`, or an empty dictionary if there is none."""
        statuses = mappings(pod, "status", "containerStatuses")
        return next((status for status in statuses if status["name"] == self.container["name"]), {})

    def new_pod(self, name: str) -> JsonObject:
        """Return the manifest of the pod `name` as the StatefulSet controller would create it."""
        template, claims = copy.deepcopy(self.template), self.claims_of(name)
        labels = mapping(template, "metadata", "labels") | {
            POD_NAME: name,
            "apps.kubernetes.io/pod-index": name.rpartition("-")[2],
            REVISION: text(self.manifest, "status", "updateRevision"),
        }
        uid = text(self.manifest, "metadata", "uid")
        owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": self.name, "uid": uid, "controller": True}
        volumes = [{"name": volume, "persistentVolumeClaim": {"claimName": claim}} for volume, claim in claims.items()]
        volumes += [volume for volume in mappings(template, "spec", "volumes") if volume["name"] not in claims]
        identity = {"hostname": name, "subdomain": text(self.manifest, "spec", "serviceName"), "volumes": volumes}
        return {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": mapping(template, "metadata") | {"name": name, "labels": labels, "ownerReferences": [owner]},
            "spec": template["spec"] | identity,
        }

    def scale(self, replicas: int, *, is_dry_run: bool = False) -> None:
        """Set the replica count. The same request records the original count in an annotation, or removes the
        annotation once all replicas are restored.
        """
        original = len(self.pod_names)
        annotations = {REPLICAS: str(original) if replicas < original else None}
        path = self.path("statefulsets", self.name, group="apps") + (DRY_RUN if is_dry_run else "")
        self.send("PATCH", path, {"metadata": {"annotations": annotations}, "spec": {"replicas": replicas}})

    def restore_replicas(self) -> None:
        """Restore the original replica count, keeping any replicas that were added in the meantime."""
        now, original = self.read(), len(self.pod_names)
        if REPLICAS in mapping(now, "metadata", "annotations") or now["spec"]["replicas"] < original:
            self.scale(max(original, now["spec"]["replicas"]))

    def left_claims(self, pod: str) -> list[str]:
        """Return the PVCs that `pod` left behind when the StatefulSet was scaled down."""
        if self.replicas and pod in self.pod_names:
            return []
        claims = (claim for claim in self.claims_of(pod).values() if claim.endswith(f"-{pod}"))
        return [claim for claim in claims if self.access_modes(quote(claim, safe=""))]


def words_of(container: JsonObject) -> tuple[str, ...]:
    """Return the container's command and arguments, excluding the image's entrypoint."""
    return (*container.get("command", ()), *container.get("args", ()))


def is_on_lost_node(pod: JsonObject | None, node: JsonObject | None) -> bool:
    """Check whether the kubelet that runs `pod` has stopped reporting. If the Node object cannot be read, check instead
    whether the pod is stuck in an eviction.
    """
    if conditions := mappings(node, "status", "conditions"):
        return any((one["type"], one["status"]) == ("Ready", "Unknown") for one in conditions)
    reasons = (text(one, "reason") for one in mappings(pod, "status", "conditions"))
    return bool(text(pod, "metadata", "deletionTimestamp")) and "DeletionByTaintManager" in reasons


def _starts_etcd(container: JsonObject) -> bool:
    try:
        return arguments_of("etcd", words_of(container)) is not None
    except ValueError:
        return False
