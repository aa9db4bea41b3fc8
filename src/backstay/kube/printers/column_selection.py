"""Select the table columns for a resource as the API server does, from either the built-in definitions or the resource's CRD."""

import itertools
from collections.abc import Iterable

from backstay.kube.printers.columns import part
from backstay.kube.printers.kinds.table import WITHOUT_TABLE, columns_of, in_order
from backstay.kube.printers.tables import UNREADABLE, Section
from backstay.kube.resources import Resource
from backstay.kube.values import JsonObject, KubernetesObject
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.printers.kinds.custom import custom_columns

_FIRST = 1000
"""The number of objects that are read before the table columns are chosen."""


def section_of(
    resource: Resource | None, found: Iterable[KubernetesObject], objects: Objects, *, is_single: bool = False
) -> Section:
    """Build the table section (columns and rows) for one resource. `resource` is None if the user selected the objects
    by etcd key.
    """
    items = map(_shown, found)
    first = list(itertools.islice(items, _FIRST))
    every = itertools.chain(first, items)
    if resource is None:
        return Section(WITHOUT_TABLE, every, first[0]["kind"].lower() if first else "")
    prefix = f"{resource.kind.lower()}.{resource.group}" if resource.group else resource.kind.lower()
    if resource.is_custom:
        crd = objects.get(objects.find("customresourcedefinitions"), resource.group_resource)
        version = str(part(first[0], "apiVersion")).rpartition("/")[2] if first else ""
        return Section(custom_columns(crd.json if crd else None, version), every, prefix, resource.namespaced)
    listed = () if is_single else first
    columns = columns_of(resource.group_resource, objects.release, listed)
    return Section(columns, in_order(resource.group_resource, every), prefix, resource.namespaced)


def _shown(obj: KubernetesObject) -> JsonObject:
    """Return the object's JSON or, if it cannot be decoded, a placeholder with the name and namespace from its key."""
    if obj.json is not None:
        return obj.json
    identity = obj.identity
    metadata = {"name": identity.name, **({"namespace": identity.namespace} if identity.namespace else {})}
    why = obj.problem.code if obj.problem is not None else "no-object"
    return {"apiVersion": identity.api_version, "kind": identity.kind, "metadata": metadata, UNREADABLE: why}
