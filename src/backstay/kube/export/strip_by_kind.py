"""Per-kind rules that remove the fields that must not be reapplied.

Each rule modifies `made`, a shallow copy of the object `json`. A rule may replace values in `made`, but must not mutate
the nested values that are shared with `json`.
"""

import re
from collections.abc import Callable
from typing import Any

from backstay.kube.export.object_context import ExportContext
from backstay.kube.safe_access import is_made_token, is_true, mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.kube.volume_snapshots import GROUP, content_name, handle_of

Rule = Callable[[JsonObject, JsonObject, ExportContext], None]

_BINDING = frozenset(
    (
        "pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller",
        "volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner",
        "volume.kubernetes.io/selected-node",
    )
)  # fmt: skip
_UID_LABELS = frozenset(
    ("controller-uid", "batch.kubernetes.io/controller-uid", "job-name", "batch.kubernetes.io/job-name")
)
_SNAPSHOT_PROGRESS = frozenset(
    f"snapshot.storage.kubernetes.io/volumesnapshot-being-{word}" for word in ("created", "deleted")
)
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_API_ACCESS = re.compile(r"kube-api-access-[bcdfghjklmnpqrstvwxz0-9]{5}")
"""The name pattern of the service account token volume that the API server adds to pods."""
_NODE_PORTS = ("nodePort", "healthCheckNodePort")
_ADDRESSES = ("clusterIP", *_NODE_PORTS)


def _namespace(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    spec = {name: value for name, value in mapping(json, "spec").items() if name != "finalizers"}
    made.pop("spec", None)
    if spec:
        made["spec"] = spec


def _service(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    spec = dict(mapping(json, "spec"))
    made["spec"] = spec
    if context.keeps_addresses:
        return
    if spec.get("clusterIP") != "None":
        spec.pop("clusterIP", None)
        spec.pop("clusterIPs", None)
    if spec.get("ipFamilyPolicy") == "SingleStack":
        spec.pop("ipFamilies", None)
    asked = requested_addresses(json)
    if "healthCheckNodePort" not in asked:
        spec.pop("healthCheckNodePort", None)
    ports = spec.get("ports")
    if isinstance(ports, list) and "nodePort" not in asked:
        spec["ports"] = [_without(port, "nodePort") for port in ports]


def requested_addresses(json: JsonObject) -> set[str]:
    """Return the names of the Service address fields that a user set explicitly.

    A field was set explicitly if it appears in `managedFields` or in the last-applied configuration. If the Service has
    neither, all node ports are treated as explicit, because a port conflict makes the apply fail visibly, whereas a
    changed port would silently break load balancers.
    """
    if has_unknown_origin(json):
        return set(_NODE_PORTS)
    found: set[str] = set()
    for entry in mappings(json, "metadata", "managedFields"):
        spec = mapping(entry, "fieldsV1", "f:spec")
        found.update(name for name in _ADDRESSES if f"f:{name}" in spec)
        if any(isinstance(port, dict) and "f:nodePort" in port for port in mapping(spec, "f:ports").values()):
            found.add("nodePort")
    applied = text(json, "metadata", "annotations", LAST_APPLIED)
    return found.union(name for name in _ADDRESSES if f'"{name}":' in applied)


def has_unknown_origin(json: JsonObject) -> bool:
    """Check whether the object has no record of which fields a user set. Old API servers and some tools do not keep
    `managedFields`.
    """
    has_owners = any(mapping(entry, "fieldsV1") for entry in mappings(json, "metadata", "managedFields"))
    return not has_owners and not text(json, "metadata", "annotations", LAST_APPLIED)


def _claim(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    _drop_annotations(made, _BINDING)
    spec = dict(mapping(json, "spec"))
    claim = text(json, "metadata", "namespace"), text(json, "metadata", "name")
    if not context.has_volume(text(spec, "volumeName"), *claim):
        spec.pop("volumeName", None)
    made["spec"] = spec


def _volume(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    spec = dict(mapping(json, "spec"))
    claim = spec.get("claimRef")
    if isinstance(claim, dict):
        spec["claimRef"] = {name: value for name, value in claim.items() if name not in ("uid", "resourceVersion")}
    made["spec"] = spec
    _drop_annotations(made, frozenset({"pv.kubernetes.io/bound-by-controller"}))


def _snapshot(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    if name := content_name(json):
        made["spec"] = {**mapping(json, "spec"), "source": {"volumeSnapshotContentName": name}}


def _snapshot_content(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    if handle := handle_of(json):
        snapshot = _without(_without(mapping(json, "spec", "volumeSnapshotRef"), "uid"), "resourceVersion")
        made["spec"] = {**mapping(json, "spec"), "source": {"snapshotHandle": handle}, "volumeSnapshotRef": snapshot}
    _drop_annotations(made, _SNAPSHOT_PROGRESS)


def _pod(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    gone = ("nodeName", "priority", "ephemeralContainers", "serviceAccount")
    spec = {name: value for name, value in mapping(json, "spec").items() if name not in gone}
    if "serviceAccountName" not in spec and text(json, "spec", "serviceAccount"):
        spec["serviceAccountName"] = text(json, "spec", "serviceAccount")
    account = text(spec, "serviceAccountName") or "default"
    tokens = {
        text(volume, "name")
        for volume in mappings(spec, "volumes")
        if (
            is_made_token(text(volume, "name"), account)
            and text(volume, "secret", "secretName") == text(volume, "name")
        )
        or (_API_ACCESS.fullmatch(text(volume, "name")) and mapping(volume, "projected"))
    }
    if tokens:
        spec["volumes"] = [volume for volume in mappings(spec, "volumes") if text(volume, "name") not in tokens]
        for field in ("containers", "initContainers"):
            if isinstance(spec.get(field), list):
                spec[field] = [_without_mounts(container, tokens) for container in mappings(spec, field)]
    made["spec"] = spec


def _without_mounts(container: JsonObject, names: set[str]) -> JsonObject:
    mounts = [mount for mount in mappings(container, "volumeMounts") if text(mount, "name") not in names]
    return {**_without(container, "volumeMounts"), **({"volumeMounts": mounts} if mounts else {})}


def _job(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    spec = dict(mapping(json, "spec"))
    if not is_true(spec, "manualSelector"):
        spec.pop("selector", None)
        template = mapping(spec, "template")
        metadata = mapping(template, "metadata")
        labels = {name: value for name, value in mapping(metadata, "labels").items() if name not in _UID_LABELS}
        rest = _without(metadata, "labels")
        spec["template"] = {**template, "metadata": {**rest, **({"labels": labels} if labels else {})}}
        own = mapping(made, "metadata", "labels")
        kept = {name: value for name, value in own.items() if name not in _UID_LABELS}
        if kept != own:
            made["metadata"] = {**_without(made["metadata"], "labels"), **({"labels": kept} if kept else {})}
    made["spec"] = spec


def _stateful_set(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    spec = dict(mapping(json, "spec"))
    if isinstance(spec.get("volumeClaimTemplates"), list):
        spec["volumeClaimTemplates"] = [
            _without(template, "status") for template in mappings(spec, "volumeClaimTemplates")
        ]
    made["spec"] = spec


def _service_account(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    account = text(json, "metadata", "name")
    kept = [secret for secret in mappings(json, "secrets") if not is_made_token(text(secret, "name"), account)]
    made.pop("secrets", None)
    if kept:
        made["secrets"] = kept


def _secret(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    if text(json, "type") != "kubernetes.io/service-account-token":
        return
    _drop_annotations(made, frozenset({"kubernetes.io/service-account.uid"}))
    gone = ("token", "ca.crt", "namespace")
    data = {name: value for name, value in mapping(json, "data").items() if name not in gone}
    made.pop("data", None)
    if data:
        made["data"] = data


def _cluster_role(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    if mapping(json, "aggregationRule"):
        made.pop("rules", None)


def _endpoint_slice(made: JsonObject, json: JsonObject, context: ExportContext) -> None:
    """Remove `deprecatedTopology`, which the API server returns but does not accept, and move its node name to `nodeName`."""
    if not isinstance(json.get("endpoints"), list):
        return
    made["endpoints"] = [
        {"nodeName": node, **_without(endpoint, "deprecatedTopology")}
        if (node := text(endpoint, "deprecatedTopology", "kubernetes.io/hostname"))
        else _without(endpoint, "deprecatedTopology")
        for endpoint in mappings(json, "endpoints")
    ]


def _drop_annotations(made: JsonObject, names: frozenset[str]) -> None:
    own = mapping(made, "metadata", "annotations")
    kept = {name: value for name, value in own.items() if name not in names}
    if kept != own:
        made["metadata"] = {**_without(made["metadata"], "annotations"), **({"annotations": kept} if kept else {})}


def _without(value: Any, name: str) -> Any:
    return {key: element for key, element in value.items() if key != name} if isinstance(value, dict) else value


RULES: dict[tuple[str, str], Rule] = {
    ("", "namespaces"): _namespace,
    ("", "services"): _service,
    ("", "persistentvolumeclaims"): _claim,
    ("", "persistentvolumes"): _volume,
    ("", "pods"): _pod,
    ("", "serviceaccounts"): _service_account,
    ("", "secrets"): _secret,
    ("batch", "jobs"): _job,
    ("apps", "statefulsets"): _stateful_set,
    ("discovery.k8s.io", "endpointslices"): _endpoint_slice,
    ("rbac.authorization.k8s.io", "clusterroles"): _cluster_role,
    (GROUP, "volumesnapshots"): _snapshot,
    (GROUP, "volumesnapshotcontents"): _snapshot_content,
}
"""The field-stripping rules, keyed by API group and resource."""
