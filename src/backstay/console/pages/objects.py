"""The Objects page, which lists Kubernetes objects at a point in time by namespace and kind, 100 per page. It also
supports searching by name, label or text.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple

from backstay import errors
from backstay.console.backup_summary import Drop, largest_drop
from backstay.console.pages.compared_states import is_older
from backstay.console.pagination import listing
from backstay.console.request_context import Moment, RedirectRequired, Visit
from backstay.console.responses import Answer, Output, Words
from backstay.console.search import WITHOUT_NAMESPACE, Found, Search, is_about
from backstay.console.search_commands import list_words, same_words, search_words
from backstay.console.search_query import Question, read_question
from backstay.console.source_cache import State
from backstay.console.tables import Table
from backstay.console.time_scale import ruler_of
from backstay.console.urls import address
from backstay.kube.categories import Category
from backstay.kube.resources import Resource
from backstay.kube.values import Identity
from backstay.sources import key_bytes

_BY_SIZE = 12
"""The maximum number of namespaces that are sorted by object count. Longer lists are sorted by name."""
_MOST_FOLLOWED = 2000
"""The maximum length of a list for which the page reports how many of its objects were deleted later."""


class Facet(NamedTuple):
    """A link that filters the list."""

    label: str
    objects: int
    target: str
    is_chosen: bool


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/objects`."""
    kind, namespace, wanted = visit.given("kind"), visit.given("ns"), visit.given("q").strip()
    if (form := visit.given("as")) == "manifests":
        export = visit.command("kube", "export", "SOURCE", "-n", namespace, "-o", "-")
        return Output(export, form, f"{namespace}.yaml")
    name = f"{'-'.join(filter(None, (namespace, kind))) or 'objects'}.{form}"
    if form and not wanted:
        return Output(list_words(visit, kind), form, name)
    with visit.state() as state:
        visit.dataset.has_objects = bool(state.object_groups)
        if not state.object_groups or (wanted.startswith("/") and state.index.below(key_bytes(wanted))):
            raise RedirectRequired(visit.link("keys", q=wanted))
        question = read_question(wanted, state.objects.resources)
        values, keys = _contents(visit, state, question)
        if form:
            return Output(search_words(visit, question, values["found"]), form, name)
        words = same_words(visit, state, question, values["found"]) if wanted else _listing_words(visit, kind)
        ruler = ruler_of(visit, state)._replace(time=_time(visit, state))
    values |= {"kind": kind, "namespace": namespace, "wanted": wanted, "lost": _deleted_later(visit, keys)}
    return visit.page("objects.html", values["heading"], current="objects", words=words, ruler=ruler, **values)


def _contents(visit: Visit, state: State, question: Question) -> tuple[dict[str, Any], list[bytes]]:
    """Return the page's template variables, together with the etcd keys of the listed objects.

    The caller uses the keys to report how many of these objects were deleted later. The keys are omitted if there are
    more than `_MOST_FOLLOWED` objects.
    """
    namespace, wanted, index = visit.given("ns"), visit.given("q").strip(), state.index
    resource = state.objects.find(visit.given("kind")) if visit.given("kind") else None
    now = visit.moment.time or _time(visit, state) or visit.site.clock.now()
    table = None if resource is None else Table(state, resource, now, bool(visit.given("wide")), not namespace)
    found = _found(visit, Search(state, question, table, namespace)) if wanted else None
    counts: Counter[Identity] = Counter()
    if found is None:
        chosen = [group.folder for group in state.object_groups if is_about(group.identity, resource, namespace)]
        rows: Sequence[int] = list(index.rows(chosen))
        for object_group in state.object_groups:
            counts[object_group.identity] += object_group.folder.keys
    else:
        rows = found.rows
        counts.update(found.counts)
    has_start_failed = found is not None and not rows
    values = {
        "moment": visit.moment,
        "revision": state.objects.revision,
        "heading": _heading(resource, namespace, wanted),
        "count": len(rows),
        "value_bytes": sum(map(index.sizes.__getitem__, rows)),
        "namespaces": _namespaces(visit, counts, resource, namespace),
        "kinds": _kinds(visit, state, counts, resource, namespace),
        "listing": listing(visit, state, rows, table, found.places if found is not None else None),
        "found": found,
        "since": _since(visit, namespace),
        "drop": _drop_after(visit) if wanted else None,
        "earlier": visit.earlier() if has_start_failed else [],
        "has_keys": bool(wanted) and _is_in_other_keys(state, wanted),
    }
    return values, [index.key(row) for row in rows] if len(rows) <= _MOST_FOLLOWED else []


def _found(visit: Visit, search: Search) -> Found:
    def find() -> Found:
        return search.find(in_values=bool(visit.given("values")), with_deleted=bool(visit.given("deleted")))

    return visit.remembered(search.state, find, "found", without=("sort", "after"))


def _is_in_other_keys(state: State, wanted: str) -> bool:
    """Check whether `wanted` occurs in any key that does not belong to a Kubernetes object."""
    text = key_bytes(wanted).lower()
    others = state.index.rows([group.folder for group in state.groups if not group.identity.resource])
    return any(text in state.index.key(row).lower() for row in others)


def _deleted_later(visit: Visit, keys: Sequence[bytes]) -> int:
    """Count how many of `keys` are missing from the latest saved state."""
    newest = _newer_state(visit) if keys else None
    if newest is None:
        return 0
    try:
        with visit.cache.state(visit.dataset, newest.at, newest.revision) as state:
            return sum(state.index.row(key) is None for key in keys)
    except errors.BackstayError:  # Older backups must remain viewable when the latest one is corrupt.
        return 0


def _newer_state(visit: Visit) -> Moment | None:
    """Return the latest saved state if it is readable and newer than the displayed state."""
    try:
        return visit.newest if visit.moment.backup is not None and is_older(visit.moment, visit.newest) else None
    except errors.BackstayError:
        return None


def _time(visit: Visit, state: State) -> datetime | None:
    """Estimate the time of the displayed state if it has no recorded time. Return None for the current state of a running etcd."""
    is_now = visit.dataset.is_live and not visit.moment.revision
    moment = visit.moment
    if is_now or moment.time is not None or state.time is None:
        return None
    is_stale = moment.backup is not None and moment.is_after_backup and state.time < moment.backup.time
    # The time is estimated from the last Lease renewal. If no Lease was renewed after the backup, the estimate is too
    # early for a state that follows that backup.
    return None if is_stale else state.time


def _drop_after(visit: Visit) -> Drop | None:
    """Return the largest recent drop in the key count, provided that it occurred before the point in time that the page
    shows. Such a drop may explain why an object is missing.
    """
    drop, moment = largest_drop(visit.site.backups(visit.dataset), visit.site.clock.now()), visit.moment.backup
    return drop if drop is not None and moment is not None and moment.time >= drop.after.time else None


def _since(visit: Visit, namespace: str) -> str:
    """Return the URL of the changes since the displayed point in time, or an empty string if the page shows the latest
    state or a source without backups.
    """
    if (newest := _newer_state(visit)) is None:
        return ""
    inside = None if namespace == WITHOUT_NAMESPACE else namespace
    return address(visit.dataset.name, "changes", **{"from": visit.moment.name, "to": newest.name, "ns": inside})


def _listing_words(visit: Visit, kind: str) -> Words:
    """Return the CLI command that corresponds to the list. The result is empty if the page lists cluster-scoped objects
    of all kinds, because there is no such command.
    """
    if not kind and visit.given("ns") == WITHOUT_NAMESPACE:
        return ()
    return list_words(visit, kind, *(("-o", "wide") if kind and visit.given("wide") else ()))


def _heading(resource: Resource | None, namespace: str, wanted: str) -> str:
    what = _plural(resource) if resource is not None else "all objects" if wanted else "All objects"
    where = " without a namespace" if namespace == WITHOUT_NAMESPACE else f" in {namespace}" if namespace else ""
    return f"“{wanted}” in {what}{where}" if wanted else f"{what}{where}"


def _plural(resource: Resource) -> str:
    """Return the plural of a kind, such as `Deployments` or `NetworkPolicies`."""
    kind = resource.kind or resource.resource.capitalize()
    same = len([1 for one, other in zip(kind.lower(), resource.resource, strict=False) if one == other])
    return kind[:same] + resource.resource[same:] if same >= len(kind) - 1 else kind


def _namespaces(visit: Visit, found: Mapping[Identity, int], resource: Resource | None, chosen: str) -> list[Facet]:
    """Return the namespace filter links: one for all namespaces, then one for each namespace with matching objects in `found`."""
    counts: Counter[str] = Counter({chosen: 0} if chosen else {})
    for identity, count in found.items():
        if is_about(identity, resource, ""):
            counts[identity.namespace or WITHOUT_NAMESPACE] += count
    names = sorted(counts, key=lambda name: (-counts[name] if len(counts) <= _BY_SIZE else name != chosen, name))
    links = [
        Facet(
            "none (cluster-scoped)" if name == WITHOUT_NAMESPACE else name,
            counts[name],
            visit.here(ns=name, after=None),
            name == chosen,
        )
        for name in names
    ]
    return [Facet("all", counts.total(), visit.here(ns=None, after=None), not chosen), *links]


def _kinds(
    visit: Visit, state: State, found: Mapping[Identity, int], resource: Resource | None, namespace: str
) -> list[tuple[str, list[Facet]]]:
    """Return filter links for the kinds that `found` has in `namespace`, grouped by category. The API group is shown if
    two kinds have the same name.
    """
    chosen = resource.group_resource if resource is not None else ""
    categories = {group.identity.group_resource: group.category for group in state.object_groups}
    counts: Counter[str] = Counter({chosen: 0} if chosen in categories else {})
    for identity, count in found.items():
        if is_about(identity, None, namespace):
            counts[identity.group_resource] += count
    short = Counter(name.partition(".")[0] for name in categories)
    links: dict[Category, list[Facet]] = {category: [] for category in Category}
    for name, count in sorted(counts.items(), key=lambda pair: (-pair[1], pair[0])):
        label = name if short[name.partition(".")[0]] > 1 else name.partition(".")[0]
        links[categories[name]].append(
            Facet(label, count, visit.here(kind=name, after=None, sort=None), name == chosen)
        )
    every = Facet("all", counts.total(), visit.here(kind=None, after=None, sort=None), not chosen)
    return [
        ("Kind", [every]),
        *(
            (category.value[0].upper() + category.value[1:], links[category])
            for category in Category
            if links[category]
        ),
    ]
