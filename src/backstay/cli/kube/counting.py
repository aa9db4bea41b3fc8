"""The number and size of objects: `backstay kube tree`, `kube counts` and `kube top`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from backstay.cli.call import Call, own_command
from backstay.cli.keys import say_no_keys
from backstay.cli.kube.asking import warn_if_absent
from backstay.cli.kube.options import KubeSettings, kube_options

if TYPE_CHECKING:
    from backstay.cli.render.tables import Twig
    from backstay.kube.categories import Category
    from backstay.kube.census import Branch
    from backstay.kube.objects import Objects
    from backstay.kube.objects.usage import Usage


_ALL_LEVELS = 64


@own_command(
    examples="""
    backstay kube tree backup.db
    backstay kube tree backup.db /registry/pods/ --depth 3
    backstay kube tree /var/lib/etcd --depth 1
    backstay kube tree live -o json
    """
)
@kube_options
@click.option(
    "--depth",
    type=click.IntRange(0, _ALL_LEVELS),
    default=2,
    show_default=True,
    help="Show this many levels of the key hierarchy.",
)
@click.option("--names", is_flag=True, help="Show all levels, down to the names of objects.")
@click.argument("source")
@click.argument("selection", required=False, default="", metavar="[PREFIX|GLOB]")
def tree(call: Call, *, source: str, selection: str, depth: int, names: bool, kube: KubeSettings) -> None:
    """Draw the hierarchy of the keys in SOURCE, with the number of keys and the bytes of their values at each node.

    PREFIX selects keys like in `backstay keys`. With -o json, every node has a `path`, and its children in `below`.
    """
    from backstay.cli.render.tables import tree_text
    from backstay.kube.census import tree
    from backstay.sources import Selection

    with kube.open(source, call.reporting) as objects:
        with call.reporting.waiting("counting"):
            entries = objects.source.keys(Selection.parse(selection), objects.settings.at)
            root = tree(entries, _ALL_LEVELS if names else depth)
        if not root.keys:
            say_no_keys(objects.source, selection, objects.settings.at, call.reporting)
    branches = list(root.children.values())
    call.show(
        [_twig_plain(branch, "") for branch in branches],
        lambda: tree_text(("KEY", "KEYS", "BYTES"), [_twig(branch) for branch in branches]),
    )


def _twig(branch: Branch) -> Twig:
    from backstay.cli.render.tables import Twig
    from backstay.values import size_text

    cells = (branch.keys, size_text(branch.value_bytes))
    return Twig(branch.name, cells, tuple(_twig(child) for child in branch.children.values()))


def _twig_plain(branch: Branch, above: str) -> dict[str, Any]:
    path = f"{above}/{branch.name}" if above else branch.name
    facts: dict[str, Any] = {"path": path, "keys": branch.keys, "value_bytes": branch.value_bytes}
    if branch.children:
        facts["below"] = [_twig_plain(child, path) for child in branch.children.values()]
    return facts


class Count(NamedTuple):
    """The number of objects of one resource, of their namespaces, and of the bytes of their values."""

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
@click.option("--namespace", "-n", help="Only objects of this namespace.")
@click.argument("source")
def counts(call: Call, *, source: str, namespace: str | None, kube: KubeSettings) -> None:
    """Count the objects in SOURCE by kind, in categories.

    They are workloads, services, configuration, storage, RBAC, cluster, events and custom.
    `other` are keys without a Kubernetes object, such as those of API servers.
    """
    from backstay.cli.render.tables import columns
    from backstay.kube.categories import Category
    from backstay.values import size_text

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
    """The counts of all resources, sorted by the name of the resource."""
    from backstay.kube.categories import category_of
    from backstay.kube.census import directories
    from backstay.kube.values import Identity
    from backstay.sources import Selection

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


@own_command(
    examples="""
    backstay kube top backup.db
    backstay kube top /var/lib/etcd --limit 20
    backstay kube top live -o json
    """
)
@kube_options
@click.option("--limit", type=click.IntRange(min=1), default=10, show_default=True, help="Rows of each table.")
@click.argument("source")
def top(call: Call, *, source: str, limit: int, kube: KubeSettings) -> None:
    """Show what fills SOURCE: kinds, namespaces, the largest objects, the most written ones, leases and events.

    LIVE are existing objects. HISTORY are older revisions and deleted objects that compaction has not removed yet. The bytes are
    those of keys and values; etcd's file is larger, because it also has free pages.
    """
    from backstay.assembly.quotas import quota_of
    from backstay.kube.objects.usage import usage_of

    with kube.open(source, call.reporting) as objects, call.reporting.waiting("reading"):
        usage, quota = usage_of(objects, limit), quota_of(objects, source, call.environment)
        file_bytes = objects.source.file_size
    plain = {**_top_plain(usage), "file_bytes": file_bytes, "quota_bytes": quota}
    call.show(plain, lambda: f"{_top_text(usage)}\n{_file_text(file_bytes, quota)}")


def _file_text(file_bytes: int, quota: int | None) -> str:
    from backstay.values import size_text

    limit = "" if quota is None else f"; its quota is {size_text(quota)}" if quota else "; it has no quota"
    return f"database file: {size_text(file_bytes)}{limit}"


def _top_text(usage: Usage) -> str:
    from backstay.cli.render.tables import columns
    from backstay.values import size_text

    def shares(title: str, rows: Any) -> str:
        header = (title, "LIVE", "BYTES", "HISTORY", "BYTES", "SHARE")
        return columns(
            header,
            [
                (
                    name or "(none)",
                    row.live,
                    size_text(row.live_bytes),
                    row.history,
                    size_text(row.history_bytes),
                    f"{(row.live_bytes + row.history_bytes) / max(1, usage.total_bytes):.1%}",
                )
                for name, row in rows
            ],
        )

    total = usage.total
    compacted = "never compacted" if usage.compact_revision is None else f"compacted at {usage.compact_revision}"
    events = usage.events
    parts = [
        f"revision {usage.revision}, {compacted}: "
        f"{total.live} keys of {size_text(total.live_bytes)}, "
        f"and {total.history} superseded or deleted revisions of {size_text(total.history_bytes)}",
        shares("KIND", usage.kinds),
        shares("NAMESPACE", usage.namespaces),
        columns(("LARGEST", "BYTES"), [(name, size_text(size)) for name, size in usage.largest]),
        columns(("MOST WRITTEN", "TIMES", "STORED"), list(usage.most_written)),
        f"leases: {usage.leases} with {usage.leased_keys} keys; "
        f"events: {events.live} live, {events.history} superseded or expired, "
        f"{(events.live + events.history) / max(1, total.live + total.history):.1%} of all writes that are stored",
    ]
    return "\n\n".join(parts)


def _top_plain(usage: Usage) -> dict[str, Any]:
    def shares(rows: Any) -> list[dict[str, Any]]:
        return [{"name": name, **row._asdict()} for name, row in rows]

    return {
        "revision": usage.revision,
        "compact_revision": usage.compact_revision,
        "total": usage.total._asdict(),
        "kinds": shares(usage.kinds),
        "namespaces": shares(usage.namespaces),
        "largest": [{"name": name, "bytes": size} for name, size in usage.largest],
        "most_written": [
            {"name": name, "times": times, "stored": stored} for name, times, stored in usage.most_written
        ],
        "leases": {"leases": usage.leases, "keys": usage.leased_keys},
        "events": usage.events._asdict(),
    }
