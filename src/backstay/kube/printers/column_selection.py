"""Chooses the columns of a resource, as the API server does: built-in columns, or the columns in its CustomResourceDefinition."""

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
"""How many objects are read before the columns are chosen."""


def section_of(
    resource: Resource | None, found: Iterable[KubernetesObject], objects: Objects, *, is_single: bool = False
) -> Section:
    """The columns and rows of one resource. `resource` is None if the user has chosen the objects by their keys."""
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
    """The object, or only its name and namespace from the key if it cannot be decoded."""
    if obj.json is not None:
        return obj.json
    identity = obj.identity
    metadata = {"name": identity.name, **({"namespace": identity.namespace} if identity.namespace else {})}
    why = obj.problem.code if obj.problem is not None else "no-object"
    return {"apiVersion": identity.api_version, "kind": identity.kind, "metadata": metadata, UNREADABLE: why}
