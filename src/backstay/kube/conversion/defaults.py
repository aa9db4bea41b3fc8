"""Applies the default values that an API server adds when it reads an object.

These fields are missing from objects written by older releases, and some are never stored, such as the phase of an
unbound PVC. `defaults.txt` lists the constant defaults. The functions below compute the defaults that depend on other
fields.
"""

import copy
import functools
import json
import pkgutil
import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from backstay.kube.release import OLDEST, Release
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.schema import message_name, shipped_table
from backstay.kube.values import JsonObject

_VERSION = re.compile(r"\.v\d+(?:(?:alpha|beta)\d+)?\.")
_CONTAINERS = ("initContainers", "containers", "ephemeralContainers")
_PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
_GENERATION = "deprecated.daemonset.template.generation"
_UNLIMITED = (1 << 31) - 1
_VALUE = re.compile(r"(\w+)=(.*?)(?:@(\d+\.\d+))?(?= \w+=|$)")


class _Constant(NamedTuple):
    name: str
    value: Any
    is_pointer: bool
    """Whether the field is a Go pointer, in which case a zero value is intentional and is not replaced by the default."""


class _Part(NamedTuple):
    """A field that contains a nested message. `name` is empty if the nested message's fields are inlined in the JSON."""

    name: str
    filler: _Filler
    is_struct: bool
    """Whether the API server includes the field in its output even when it is unset."""


class _Filler:
    """Applies the defaults for one message type and its nested messages."""

    __slots__ = ("adapt", "constants", "parts")

    def __init__(self) -> None:
        self.constants: tuple[_Constant, ...] = ()
        self.parts: tuple[_Part, ...] = ()
        self.adapt: Callable[[JsonObject, Release], None] | None = None

    def fill(self, value: JsonObject, release: Release) -> None:
        """Apply the defaults to `value`. The input is untrusted, so its fields may have any type."""
        for name, default, is_pointer in self.constants:
            found = value.get(name)
            if found is None or (not is_pointer and not found):
                value[name] = copy.copy(default)
        for name, filler, is_struct in self.parts:
            part = value if not name else value.get(name)
            if part is None and is_struct:
                part = value[name] = {}
            if isinstance(part, dict):
                filler.fill(part, release)
            elif isinstance(part, list):
                for element in part:
                    if isinstance(element, dict):
                        filler.fill(element, release)
        if self.adapt is not None:
            self.adapt(value, release)


class Defaults:
    """The field defaults of one Kubernetes release."""

    def __init__(self, release: Release) -> None:
        self._release = release
        self._fillers: dict[str, _Filler | None] = {}

    def fill(self, value: JsonObject) -> None:
        """Apply the defaults for the object's `apiVersion` and kind, in place."""
        name = message_name(text(value, "apiVersion"), text(value, "kind"))
        filler = self._fillers[name] if name in self._fillers else self._find(name)
        if filler is not None:
            filler.fill(value, self._release)

    def _find(self, name: str) -> _Filler | None:
        """Return the `_Filler` for a message type, or None if neither it nor its nested messages have defaults."""
        if name in self._fillers:
            return self._fillers[name]
        message = shipped_table().find(name)
        if message is None:
            self._fillers[name] = None
            return None
        # This placeholder ends the recursion for self-referential types, which have no defaults.
        self._fillers[name] = None
        made, general = _Filler(), _VERSION.sub(".", name)
        fields = [field for field in message.fields(self._release) if field.is_known]
        known = {field.json: field.is_pointer for field in fields}
        made.constants = tuple(
            _Constant(field, value, known[field])
            for field, (value, since) in _constants().get(general, {}).items()
            if field in known and since <= self._release
        )
        made.adapt = _ADAPTED.get(general)
        parts = ((field, self._find(field.type)) for field in fields if "." in field.type and not field.is_map)
        made.parts = tuple(
            _Part(
                "" if field.is_inline else field.json,
                part,
                not (field.is_pointer or field.is_repeated or field.is_inline),
            )
            for field, part in parts
            if part is not None
        )
        if made.constants or made.parts or made.adapt is not None:
            self._fillers[name] = made
        return self._fillers[name]


@functools.cache
def _constants() -> Mapping[str, Mapping[str, tuple[Any, Release]]]:
    """Load `defaults.txt`, mapping each message and field to its default value and the release that introduced it."""
    lines = (pkgutil.get_data(__package__, "defaults.txt") or b"").decode().splitlines()
    found = {}
    for line in lines:
        name, _, words = line.partition(" ")
        if name and name != "#":
            found[name] = {
                field: (json.loads(value), Release.parse(since) if since else OLDEST)
                for field, value, since in _VALUE.findall(words)
            }
    return found


def _pod(pod: JsonObject, release: Release) -> None:
    """Apply the defaults that the API server sets on pods but not on pod templates."""
    spec = pod.get("spec")
    if not isinstance(spec, dict):
        return
    if spec.get("enableServiceLinks") is None:
        spec["enableServiceLinks"] = True
    if release < (1, 37):
        return
    for container in (entry for field in _CONTAINERS for entry in mappings(spec, field)):
        handlers = [mapping(container, probe) for probe in _PROBES] + [
            mapping(container, "lifecycle", hook) for hook in ("postStart", "preStop")
        ]
        for handler in handlers:
            if isinstance(handler.get("httpGet"), dict):
                handler["httpGet"].setdefault("protocol", "HTTP1")


def _pod_spec(spec: JsonObject, release: Release) -> None:
    """Set both `serviceAccountName` and its alias `serviceAccount`, as the API server does."""
    if account := text(spec, "serviceAccountName") or text(spec, "serviceAccount"):
        spec["serviceAccountName"] = spec["serviceAccount"] = account


def _container(container: JsonObject, release: Release) -> None:
    if not container.get("imagePullPolicy"):
        image = text(container, "image").partition("@")
        tag = image[0].rpartition("/")[2].partition(":")[2]
        container["imagePullPolicy"] = "Always" if not image[1] and tag in ("", "latest") else "IfNotPresent"


def _namespace(namespace: JsonObject, release: Release) -> None:
    metadata = namespace.get("metadata")
    if release >= (1, 21) and isinstance(metadata, dict) and text(metadata, "name"):
        labels = mapping(metadata, "labels")
        metadata["labels"] = {**labels, "kubernetes.io/metadata.name": text(metadata, "name")}


def _claim_template(spec: JsonObject, release: Release) -> None:
    for template in mappings(spec, "volumeClaimTemplates"):
        template.setdefault("apiVersion", "v1")
        template.setdefault("kind", "PersistentVolumeClaim")


def _service(service: JsonObject, release: Release) -> None:
    """Apply the Service defaults. Older releases only stored a single `clusterIP`, so the dual-stack fields are derived
    from it.
    """
    spec = service.get("spec")
    if not isinstance(spec, dict):
        return
    for port in mappings(spec, "ports"):
        if port.get("targetPort") in (None, "", 0):
            port["targetPort"] = port.get("port", 0)
    kind, address = text(spec, "type"), text(spec, "clusterIP")
    if kind in ("NodePort", "LoadBalancer") and not spec.get("externalTrafficPolicy"):
        spec["externalTrafficPolicy"] = "Cluster"
    if kind not in ("ClusterIP", "NodePort", "LoadBalancer"):
        return
    if release >= (1, 22):
        spec.setdefault("internalTrafficPolicy", "Cluster")
    if kind == "LoadBalancer" and release >= (1, 22):
        spec.setdefault("allocateLoadBalancerNodePorts", True)
    if release >= (1, 20) and address:
        spec.setdefault("clusterIPs", [address])
        if not spec.get("ipFamilies"):
            has_both = address == "None" and not spec.get("selector")
            spec["ipFamilies"] = ["IPv4", "IPv6"] if has_both else ["IPv6" if ":" in address else "IPv4"]
            spec["ipFamilyPolicy"] = "RequireDualStack" if has_both else "SingleStack"


def _deployment(strategy: JsonObject, release: Release) -> None:
    if strategy.get("type") == "RollingUpdate":
        rolling = strategy.setdefault("rollingUpdate", {})
        if isinstance(rolling, dict):
            rolling.setdefault("maxUnavailable", "25%")
            rolling.setdefault("maxSurge", "25%")


def _daemon_set(strategy: JsonObject, release: Release) -> None:
    if strategy.get("type") == "RollingUpdate":
        rolling = strategy.setdefault("rollingUpdate", {})
        if isinstance(rolling, dict):
            rolling.setdefault("maxUnavailable", 1)
            if release >= (1, 22):
                rolling.setdefault("maxSurge", 0)


def _generation(daemon_set: JsonObject, release: Release) -> None:
    """Add the template generation annotation, which was a field before `apps/v1`."""
    metadata = daemon_set.get("metadata")
    if isinstance(metadata, dict):
        metadata["annotations"] = {_GENERATION: "0", **mapping(metadata, "annotations")}


def _stateful_set(strategy: JsonObject, release: Release) -> None:
    if strategy.get("type") == "RollingUpdate":
        rolling = strategy.setdefault("rollingUpdate", {})
        if isinstance(rolling, dict):
            rolling.setdefault("partition", 0)
            if release >= (1, 35):
                rolling.setdefault("maxUnavailable", 1)


def _job(job: JsonObject, release: Release) -> None:
    """Apply the defaults that the API server sets on Jobs but not on the Job templates in CronJobs."""
    spec = job.get("spec")
    if not isinstance(spec, dict):
        return
    metadata, labels = job.get("metadata"), mapping(spec, "template", "metadata", "labels")
    if labels and isinstance(metadata, dict) and not metadata.get("labels"):
        metadata["labels"] = dict(labels)
    if spec.get("completions") is None and spec.get("parallelism") is None:
        spec["completions"] = 1
    spec.setdefault("parallelism", 1)
    spec.setdefault("backoffLimit", 6 if spec.get("backoffLimitPerIndex") is None else _UNLIMITED)
    if release >= (1, 22):
        spec.setdefault("completionMode", "NonIndexed")
        spec.setdefault("suspend", False)
    if release >= (1, 29):
        spec.setdefault("podReplacementPolicy", "Failed" if spec.get("podFailurePolicy") else "TerminatingOrFailed")
    if release >= (1, 34):
        spec.setdefault("manualSelector", False)


def _volume(volume: JsonObject, release: Release) -> None:
    spec = volume.get("spec")
    if isinstance(spec, dict):
        spec.setdefault("persistentVolumeReclaimPolicy", "Retain")
        spec.setdefault("volumeMode", "Filesystem")


def _network_policy(spec: JsonObject, release: Release) -> None:
    if not spec.get("policyTypes"):
        spec["policyTypes"] = ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]


def _device_request(request: JsonObject, release: Release) -> None:
    if request.get("allocationMode") == "ExactCount" and not request.get("count"):
        request["count"] = 1


_ADAPTED: Mapping[str, Callable[[JsonObject, Release], None]] = {
    "apps.DaemonSet": _generation,
    "apps.DaemonSetUpdateStrategy": _daemon_set,
    "apps.DeploymentStrategy": _deployment,
    "apps.StatefulSetSpec": _claim_template,
    "apps.StatefulSetUpdateStrategy": _stateful_set,
    "batch.Job": _job,
    "core.Container": _container,
    "core.EphemeralContainerCommon": _container,
    "core.Namespace": _namespace,
    "core.PersistentVolume": _volume,
    "core.Pod": _pod,
    "core.PodSpec": _pod_spec,
    "core.Service": _service,
    "networking.NetworkPolicySpec": _network_policy,
    "resource.DeviceSubRequest": _device_request,
    "resource.ExactDeviceRequest": _device_request,
}
"""The functions that compute defaults from other fields, keyed by message name."""
