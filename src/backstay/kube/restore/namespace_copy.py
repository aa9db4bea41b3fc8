"""Rewrite the objects of a namespace so that they can be restored under a new name alongside the original.

To avoid conflicts, the new namespace does not inherit the original's volumes, addresses, ports or hostnames, or most
labels and annotations that GitOps tools use to track it. Its CronJobs are suspended.
"""

import base64
import contextlib
import copy
import re
from collections.abc import Iterator
from dataclasses import dataclass

from backstay import errors
from backstay.kube import gitops, helm
from backstay.kube.compare.fields import path_text
from backstay.kube.excluded import Excluded
from backstay.kube.export.exclusions import is_record
from backstay.kube.export.facts import look_up
from backstay.kube.export.references import FIRST_NAMESPACE, Reference, needs, pod_of
from backstay.kube.export.strip_by_kind import LAST_APPLIED
from backstay.kube.finalizers import is_terminating
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.objects.excerpt import open_excerpt
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import is_true, mapping, mappings, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject
from backstay.kube.volume_snapshots import SNAPSHOTS

_ADDRESS_FIELDS = ("loadBalancerIP", "externalIPs", "healthCheckNodePort")
_ADDRESS_MARK = re.compile(r"^external-dns\.|load-?balancer-?(ip|id|name|eip)|lb-?ipam.*ips|pip-name", re.IGNORECASE)
_ROUTES = re.compile(r"Ingress|\w*Route(TCP|UDP)?|Gateway|VirtualService|HTTPProxy|DNSEndpoint")
_NOT_SEARCHED = ("persistentvolumes", "pods", "replicasets.apps", "controllerrevisions.apps")
_OWN_VOLUMES = {
    "name",
    "configMap",
    "secret",
    "projected",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class NamespaceCopy:
    """The rewritten objects of a copied namespace, with notes for the user about individual objects."""

    objects: Objects
    original: str
    notes: dict[Reference, list[str]]
    suspended: set[Reference]
    left_out: tuple[tuple[KubernetesObject, str], ...]
    """The objects in the original namespace that are not copied, each with the reason. Transient records such as Events
    and Leases are not listed.
    """
    outside: dict[Reference, list[str]]
    """The objects elsewhere in the cluster that refer to the original namespace, with the referring fields. These
    objects do not apply to the new namespace.
    """

    def notes_on(self, identity: Identity, obj: JsonObject) -> Iterator[str]:
        """Yield the notes to show the user for an object in the new namespace. `obj` has the user's patches applied."""
        reference = Reference.to(identity)
        if reference not in self.notes:
            # The object is a cluster-scoped dependency, such as a class or a CRD, which the original namespace and its
            # copy share.
            return
        yield from self.notes[reference]
        if reference in self.suspended and is_true(obj, "spec", "suspend"):
            yield "is suspended so that the same jobs do not run in both the copy and the original"
        if paths := _mentions(identity, obj, self.original):
            yield f"still refers to {self.original} in {', '.join(paths)}"


def copy_namespace(objects: Objects, old: str, new: str, excluded: Excluded) -> NamespaceCopy:
    """Copy the namespace `old` under the name `new`, including the classes and CRDs that it needs."""
    objects.learn(objects.undefined)
    mapped: dict[bytes, JsonObject] = {}
    notes, suspended, left_out, shared = {}, set(), [], {FIRST_NAMESPACE}
    for obj in (
        *objects.objects(Choice(objects.find("namespaces"), name=old)),
        *objects.objects(Choice(namespace=old)),
    ):
        identity = obj.identity._replace(namespace=new) if obj.identity.namespace else obj.identity._replace(name=new)
        resource = objects.resources.of_kind(identity.group, identity.kind)
        if is_record(identity.group, identity.resource) or (obj.json is None and excluded.has(identity)):
            continue
        if not identity.namespace and is_terminating(obj.json):
            raise errors.RestoreRefused(
                f"the namespace {old} was already being deleted at this restore point, so it cannot be copied",
                next_step="select an earlier restore point with --at, or use an earlier backup",
            )
        if obj.json is None or resource is None:
            raise errors.RestoreRefused(
                f"{obj.identity} cannot be read, so the namespace cannot be copied",
                why=str(obj.problem or ""),
                next_step="if the object is encrypted, add --encryption-config",
            )
        if why := _why_left_out(identity, obj.json):
            left_out.append((obj, why))
            continue
        made = mapped[objects.layout.key(resource, identity.name, identity.namespace)] = copy.deepcopy(obj.json)
        _rename(identity, made, old, new)
        notes[Reference.to(identity)] = _release(identity, made) + _untrack(identity, made)
        if _suspend(identity, made):
            suspended.add(Reference.to(identity))
        shared.update(reference for reference in needs(identity, made) if not reference.namespace)
    shared.discard(Reference("", "Namespace", "", new))
    found = filter(None, (look_up(objects, reference) for reference in shared))
    mapped |= {obj.key: obj.json for obj in found if obj.json is not None}
    outside = dict(_pointing_into(objects, old, new))
    return NamespaceCopy(
        objects=open_excerpt(mapped, objects),
        original=old,
        notes=notes,
        suspended=suspended,
        left_out=tuple(left_out),
        outside=outside,
    )


def _pointing_into(objects: Objects, old: str, new: str) -> Iterator[tuple[Reference, list[str]]]:
    """Yield the objects outside the namespace `old` that refer to it, each with the referring fields.

    PersistentVolumes are skipped. Pods and rollout revisions are also skipped, because they duplicate the references of
    their workloads.
    """
    keys = {
        head.key
        for head in objects.heads()
        if (identity := head.identity).resource
        and (identity.name if identity.group_resource == "namespaces" else identity.namespace) not in (old, new)
        and not is_record(identity.group, identity.resource)
        and identity.group_resource not in _NOT_SEARCHED
    }
    for obj in objects.objects(only=keys):
        fields = {name: part for name, part in (obj.json or {}).items() if name != "metadata"}
        if obj.identity.kind == "CustomResourceDefinition":
            # Skip the CRD's schema, where a match could only be descriptive text.
            fields = {"spec": {"conversion": mapping(fields, "spec", "conversion")}}
        annotations = mapping(obj.json, "metadata", "annotations")
        fields["metadata"] = {
            "annotations": {name: value for name, value in annotations.items() if name != LAST_APPLIED}
        }
        if paths := _mentions(obj.identity, fields, old):
            yield Reference.to(obj.identity), paths


def _why_left_out(identity: Identity, obj: JsonObject) -> str:
    pod = pod_of(identity, obj)
    if helm.revision_of(obj):
        return "copying this Helm release record would allow Helm to modify or delete the original release"
    if identity.group_resource == SNAPSHOTS:
        return "a copy of this object would take a new snapshot of an empty PVC"
    if _ROUTES.fullmatch(identity.kind):
        return "it would receive traffic for the original's hostnames"
    if identity.group.endswith(".toolkit.fluxcd.io") or identity.group_resource == "applications.argoproj.io":
        return "it could deploy to the original namespace"
    if pod.get("hostNetwork"):
        return "it would use the same host ports as the original"
    if shared := [text(volume, "name") for volume in mappings(pod, "volumes") if volume.keys() - _OWN_VOLUMES]:
        return f"the copy would share the volume {shared[0]} with the original, because that volume is mounted without a PVC"
    return ""


def _rename(identity: Identity, obj: JsonObject, old: str, new: str) -> None:
    metadata = obj["metadata"]
    metadata["namespace" if identity.namespace else "name"] = new
    metadata.pop("managedFields", None)
    for marks in (mapping(metadata, "labels"), mapping(metadata, "annotations")):
        for name in (LAST_APPLIED, *gitops.TRACKING):
            marks.pop(name, None)
        for name in marks.keys() & {"kubernetes.io/metadata.name", "meta.helm.sh/release-namespace"}:
            marks[name] = new
    for subject in mappings(obj, "subjects") if identity.kind == "RoleBinding" else ():
        if subject.get("namespace") == old:
            subject["namespace"] = new
    if not is_of_kubernetes(identity.group):
        # The status may refer to external resources that belong to the original object, not to this copy.
        obj.pop("status", None)


def _release(identity: Identity, obj: JsonObject) -> list[str]:
    """Remove the original's volume binding, addresses and ports from `obj`, and return any notes for the user."""
    spec, pod = mapping(obj, "spec"), pod_of(identity, obj)
    if identity.group_resource == "persistentvolumeclaims":
        for name in ("volumeName", "selector"):
            spec.pop(name, None)
        return []
    containers = (*mappings(pod, "containers"), *mappings(pod, "initContainers"))
    fields = [(port, "hostPort") for container in containers for port in mappings(container, "ports")]
    fields += [(mapping(claim, "spec"), "volumeName") for claim in mappings(spec, "volumeClaimTemplates")]
    if identity.group_resource == "services":
        annotations = mapping(obj, "metadata", "annotations")
        fields += [(spec, name) for name in _ADDRESS_FIELDS]
        fields += [(port, "nodePort") for port in mappings(spec, "ports")]
        fields += [(annotations, name) for name in annotations if _ADDRESS_MARK.search(name)]
        if spec.get("clusterIP") != "None":
            fields += [(spec, "clusterIP"), (spec, "clusterIPs")]
    removed = sorted({name for holder, name in fields if holder.pop(name, None)} - {"clusterIP", "clusterIPs"})
    return [f"does not inherit the original's {', '.join(removed)}"] if removed else []


def _suspend(identity: Identity, obj: JsonObject) -> bool:
    """Suspend a CronJob so that it does not repeat the original's work with the same Secrets. Return True if `obj` was changed."""
    if identity.group_resource != "cronjobs.batch" or is_true(obj, "spec", "suspend"):
        return False
    obj["spec"] = {**mapping(obj, "spec"), "suspend": True}
    return True


def _untrack(identity: Identity, obj: JsonObject) -> list[str]:
    """Remove Argo CD's instance label from a copied object. With the label, Argo CD could treat the copy as part of the
    original application and prune it.

    Two kinds of object keep the label:

    * Objects with an owner. Argo CD does not prune them, and workloads use the label to select their pods and
      revisions.
    * Standalone pods, because Services may select them by the label. A note about this is returned.
    """
    labels = mapping(obj, "metadata", "labels")
    if gitops.INSTANCE_LABEL not in labels or mappings(obj, "metadata", "ownerReferences"):
        return []
    if identity.group_resource == "pods":
        return [
            f"keeps the label {gitops.INSTANCE_LABEL} because Services may select on it. As a result, Argo CD may "
            "prune this pod"
        ]
    del labels[gitops.INSTANCE_LABEL]
    if not labels:
        del obj["metadata"]["labels"]
    return []


def _mentions(identity: Identity, obj: JsonObject, old: str) -> list[str]:
    """Return the paths of the fields that refer to the namespace `old`, whether directly, in a DNS name or in a
    ServiceAccount name.
    """
    name = re.escape(old)
    inside = re.compile(
        rf"\w\.{name}(\.svc\b|(?![\w.-]))|serviceaccounts?:{name}(?![\w-])|^{name}/|namespace\W+{name}(?![\w-])"
    )
    paths = []
    for path, value in _strings({part: value for part, value in obj.items() if part != "status"}, ()):
        if identity.group_resource == "secrets" and path[0] == "data":
            with contextlib.suppress(ValueError):
                value = base64.b64decode(value).decode(errors="replace")
        is_reference = any("namespace" in piece.lower() for piece in path) or path[-1] == "value"
        if inside.search(value) or (value == old and is_reference):
            paths.append(path_text(path))
    return paths


def _strings(value: object, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], str]]:
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict):
        for name, inner in value.items():
            yield from _strings(inner, (*path, name))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            yield from _strings(inner, (*path, f"\0{index}"))
