"""Lookups across a whole source that the per-object export rules depend on, such as which Services have selectors and
which CRDs have no status subresource.
"""

from collections.abc import Callable

from backstay.kube.export.exclusions import left_out
from backstay.kube.export.object_context import ExportContext
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import is_terminating
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import KubernetesObject


def look_up(objects: Objects, reference: Reference) -> KubernetesObject | None:
    """Return the object identified by `reference`, or None if the source does not contain it."""
    resource = objects.of_kind(reference.group, reference.kind)
    if resource is None or resource.namespaced != bool(reference.namespace):
        return None
    return objects.get(resource, reference.name, reference.namespace)


def namespaces_being_deleted(objects: Objects) -> set[str]:
    """Return the names of the namespaces that were Terminating when the source was saved."""
    namespaces = objects.objects(Choice(objects.find("namespaces")))
    return {obj.identity.name for obj in namespaces if is_terminating(obj.json)}


def status_is_data(objects: Objects) -> frozenset[str]:
    """Return the names of the CRDs that have no status subresource, such as `widgets.example.com`."""
    return frozenset(
        f"{text(obj.json, 'spec', 'names', 'plural')}.{text(obj.json, 'spec', 'group')}"
        for obj in objects.objects(Choice(objects.find("customresourcedefinitions")))
        if not any("status" in mapping(version, "subresources") for version in mappings(obj.json, "spec", "versions"))
    )


def selects_pods(objects: Objects) -> Callable[[str, str], bool]:
    """Return a function that checks whether the Service with a given namespace and name has a label selector."""

    def answer(namespace: str, name: str) -> bool:
        service = objects.get(objects.find("services"), name, namespace)
        return service is not None and bool(mapping(service.json, "spec", "selector"))

    return answer


def restores_pod(objects: Objects) -> Callable[[str, str], bool]:
    """Return a function that checks whether a pod will be restored, given its namespace and name. A pod is restored
    only if it is still active and has no controller.
    """
    context = ExportContext(exists=lambda *_: True)

    def answer(namespace: str, name: str) -> bool:
        pod = objects.get(objects.find("pods"), name, namespace)
        return pod is not None and left_out(pod.identity, pod.json, context) is None

    return answer
