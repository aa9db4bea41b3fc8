"""The `backstay kube counts` command, which counts objects by kind and category."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import click

from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.kube.resource_arguments import warn_if_absent
from backstay.resolve.kube_settings import KubeSettings
lazy from backstay.cli.output.tables import columns
lazy from backstay.kube.categories import Category, category_of
lazy from backstay.kube.key_counts import directories
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.values import Identity
lazy from backstay.sources import Selection
lazy from backstay.text.values import size_text


class Count(NamedTuple):
    """The totals for one resource type: the number of objects, the number of namespaces and the size of the values in bytes."""

    category: Category
    resource: str
    objects: int
    namespaces: int
    value_bytes: int


@own_command(
    examples="""
    backstay kube counts backup.db
    backstay kube counts /mnt/backups --at 2026-11-24 --identity operator.key
    backstay kube counts backup.db -n production
    backstay kube counts live -o json
    """
)
@kube_options
@click.option("--namespace", "-n", help="Include only objects in this namespace.")
@source_argument()
def counts(call: Call, *, source: str, namespace: str | None, kube: KubeSettings) -> None:
    """Count the objects in SOURCE by kind and category.

    The categories are workloads, services, configuration, storage, RBAC, cluster, events and custom. `other` counts etcd keys
    that do not contain a Kubernetes object, such as the API server's internal keys.
    """
    with kube.open(source, call.reporting) as objects:
        with call.reporting.waiting("counting"):
            counts = count(objects, namespace)
        if not counts:
            warn_if_absent([objects], [], namespace, call.reporting)
    totals = [
        (category, [row for row in counts if row.category is category])
        for category in Category
        if any(row.category is category for row in counts)
    ]

    def table() -> str:
        rows: list[tuple[Any, ...]] = []
        for category, members in totals:
            for index, row in enumerate(members):
                title = category.value if index == 0 else ""
                rows.append((title, row.resource, row.objects, row.namespaces or "", size_text(row.value_bytes)))
        rows.append(
            (
                "total",
                "",
                sum(entry.objects for entry in counts),
                "",
                size_text(sum(entry.value_bytes for entry in counts)),
            )
        )
        return columns(("CATEGORY", "RESOURCE", "OBJECTS", "NAMESPACES", "BYTES"), rows)

    call.show([_count_plain(category, members) for category, members in totals], table)


def count(objects: Objects, namespace: str | None) -> list[Count]:
    """Return the totals for each resource type, sorted by resource name."""
    custom = {resource.group_resource for resource in objects.resources.custom}
    found: dict[tuple[Category, str], list[Any]] = {}
    for directory in directories(objects.source.keys(Selection(), objects.settings.at)):
        identity = objects.layout.identify(directory.example)
        if namespace is not None and (identity is None or identity.namespace != namespace):
            continue
        identity = identity or Identity("", "", "", "", "", "")
        category = category_of(identity, is_custom=identity.group_resource in custom)
        sums = found.setdefault((category, identity.group_resource), [0, set(), 0])
        sums[0] += directory.keys
        sums[1].add(identity.namespace)
        sums[2] += directory.value_bytes
    return sorted(
        (
            Count(category, resource, keys, len(namespaces - {""}), size)
            for (category, resource), (keys, namespaces, size) in found.items()
        ),
        key=lambda row: row.resource,
    )


def _count_plain(category: Category, members: Sequence[Count]) -> dict[str, Any]:
    return {
        "category": category.value,
        "objects": sum(row.objects for row in members),
        "value_bytes": sum(row.value_bytes for row in members),
        "resources": [
            {
                "resource": row.resource,
                "objects": row.objects,
                "namespaces": row.namespaces,
                "value_bytes": row.value_bytes,
            }
            for row in members
        ],
    }
