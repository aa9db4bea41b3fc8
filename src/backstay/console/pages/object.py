"""The page for one Kubernetes object at a point in time: its YAML annotated with the field manager of each line, its
version history, and diffs between versions.
"""

import functools
import re
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from backstay import errors
from backstay.console.field_writers import writer_name, writer_names, writing_entries
from backstay.console.object_past import read_past
from backstay.console.object_versions import first_fields, versions_of
from backstay.console.related_objects import events_of, relatives
from backstay.console.request_context import Moment, Visit
from backstay.console.responses import Answer, Output, Words
from backstay.console.restore_commands import object_back
from backstay.console.text_diff import side_by_side
from backstay.console.text_format import estimate
from backstay.console.time_scale import ruler_of
from backstay.console.value_format import decoded_data
from backstay.jobs.undelete.object_history import KeptVersion
from backstay.kube.compare import compare_objects
from backstay.kube.history.managed_fields import line_writers
from backstay.kube.history.revisions import revisions_of
from backstay.kube.objects.revision_times import Moments
from backstay.kube.printers.objects import without_managed_fields
from backstay.kube.printers.yaml_text import yaml_of
from backstay.kube.redaction import is_secret
from backstay.kube.safe_access import mapping
from backstay.kube.values import Identity, JsonObject, KubernetesObject
from backstay.sources import key_text
from backstay.text.values import Revision

_YAML = re.compile(r"(\s*(?:- )*)([^\s\"'{\[][^:]*:)(?=\s|$)(.*)")
_NUMBERS = frozenset(("managedFields", "resourceVersion", "generation"))
"""Metadata fields that change as a side effect of writes."""
_HANDS = 4
"""The number of colours used to distinguish field managers."""


class Line(NamedTuple):
    """A line of YAML. `writer` is the line's field manager; it is empty if the line has no owner or has the same owner
    as the previous line.
    """

    number: int
    indent: str
    name: str
    rest: str
    writer: str
    hand: int
    """The colour index of the field manager, starting at 1; 0 if the line has no owner."""


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/object/KIND/[NAMESPACE/]NAME`."""
    if not 3 <= len(visit.parts) <= 4:
        raise errors.ObjectNotFound(
            "the URL does not identify a Kubernetes object",
            next_step="click `backstay` at the top of the page and search for the object by name",
        )
    kind, (*namespaces, name) = visit.parts[1], visit.parts[2:]
    namespace = "".join(namespaces)
    where = ("-n", namespace) if namespace else ()
    moment = visit.moment
    with visit.state(visit.newest) as state:
        resource = state.objects.find(kind)
        identity = Identity(resource.group, "", resource.resource, resource.kind, namespace, name)
        layout = state.objects.layout
        keys = [layout.key(resource, name, namespace, prefix=prefix) for prefix in layout.prefixes]
        past, holding, period = read_past(visit, state.objects, keys)
        found = list(
            revisions_of(((version.revision, version.object) for version in past), show_secrets=state.show_secrets)
        )
        resources = state.objects.resources
    deleted = {one.revision: one.deleted for one in past if one.object is None}
    last = next((one for one in reversed(past) if one.object is not None), None)
    with visit.state() as state:
        here = int(state.objects.revision)
        obj = next(filter(None, map(state.objects.read, keys)), None)
        earlier = [visit.moment_with(visit.revision("from"))] if visit.given("from") else []
        ruler = ruler_of(visit, state, *earlier, moment)
    at = moment
    if obj is None:  # The object may have been deleted before the selected time.
        obj = next((one.object for one in reversed(past) if one.object is not None and one.revision <= here), None)
        at = moment if obj is None else holding(obj.mod_revision)
    if obj is None and last is not None and not visit.given("at") and visit.dataset.is_repository:
        obj = last.object  # The object was created after the latest backup.
        at = holding(last.revision)
    if obj is None:
        raise errors.ObjectNotFound(
            f"{resource.group_resource} {name} does not exist at revision {here}",
            where=f"namespace {namespace}" if namespace else "",
            next_step="go back to the previous page and select a different time, or search for the name",
        )
    if form := visit.given("as"):
        words = visit.command("kube", "get", "SOURCE", *where, given=(kind, name), moment=at)
        return Output(words, form, f"{name}.{form}")
    shown = visit.shown(obj)
    related = relatives(visit, resources, identity, shown.json or {}, at)
    versions = versions_of(found, deleted, here, functools.partial(_version_link, visit, holding))
    has_changed = any(one.revision > here and not one.is_quiet for one in versions)
    is_gone = bool(past) and past[-1].object is None and last is not None
    restore = object_back(visit, identity, holding(last.revision)) if is_gone and last is not None else ""
    values: dict[str, Any] = {
        "moment": moment,
        "revision": here,
        "kind": resource.kind or kind,
        "name": name,
        "namespace": namespace,
        "resource": resource.group_resource,
        "ruler": ruler,
        "versions": versions,
        "period": period,
        "gone": _deletion(past, deleted),
        "restore": restore,
        "replace": object_back(visit, identity, moment, overwrites=True) if has_changed and not restore else "",
        "related": related,
    }
    if visit.given("from"):
        return _difference(visit, past, obj, values, where, holding)
    text_of, item = _written(shown)
    return visit.page(
        "object.html",
        f"{namespace} / {name}" if namespace else name,
        current="objects",
        words=visit.command("kube", "history", "SOURCE", *where, given=(kind, name), moment=Moment()),
        **values,
        **_lines(text_of, item),
        events=events_of(visit, identity, at),
        decoded=decoded_data(item) if visit.site.show_secrets and is_secret(identity, item) else [],
    )


def _written(obj: KubernetesObject) -> tuple[str, JsonObject]:
    """Return the object's YAML without `managedFields`, and the complete object as JSON."""
    if obj.json is None:
        return f"# {obj.problem or obj.encoding.value}\n{obj.text}", {}
    return yaml_of(without_managed_fields(obj.json)), obj.json


def _lines(written: str, item: JsonObject) -> dict[str, Any]:
    writers = [writer_name(manager) for manager in line_writers(written, item)]
    names = list(dict.fromkeys(filter(None, writers)))
    lines, last = [], ""
    for number, (line, writer) in enumerate(zip(written.splitlines(), writers, strict=True), 1):
        found = _YAML.fullmatch(line)
        indent, name, rest = found.groups() if found else ("", "", line)
        hand = min(_HANDS, names.index(writer) + 1) if writer else 0
        lines.append(Line(number, indent, name, rest, writer if writer != last else "", hand))
        last = writer
    return {"lines": lines, "writers": [(name, min(_HANDS, number)) for number, name in enumerate(names, 1)]}


def _version_link(visit: Visit, holding: Callable[[int], Moment], revision: int, before: int, with_status: bool) -> str:
    """Return the URL of an object version. If `before` is not 0, the URL shows the diff against the version at that revision."""
    at, exact = holding(revision)[:2]
    query: dict[str, str | int | None] = {"at": at, "rev": exact, "from": before, "whole": None}
    return visit.here(**query, status=1 if with_status else None)


def _deletion(past: Sequence[KeptVersion], deleted: dict[Revision, Moments]) -> str | None:
    """Return the object's deletion time as text. The result is empty if the time is unknown, and None if the object
    still exists.
    """
    if not past or past[-1].object is not None:
        return None
    return estimate(*deleted.get(past[-1].revision, ("", "")))


def _difference(
    visit: Visit, past: Sequence[KeptVersion], obj: KubernetesObject, values: dict[str, Any], where: Words,
    holding: Callable[[int], Moment],
) -> Answer:  # fmt: skip
    """Render the diff page, which shows how the object has changed since the revision in the `from` parameter."""
    first = visit.revision("from")
    older = next((one.object for one in reversed(past) if one.object is not None and one.revision <= first), None)
    if older is None:
        raise errors.ObjectNotFound(
            f"no version of this object is stored at or before revision {first}",
            next_step="go back to the previous page and compare with a later revision",
        )
    with_status = bool(visit.given("status"))
    old, new = (_compared(one.json or {}, with_status=False) for one in (older, obj))
    changed = compare_objects(old, new)
    authors = writer_names(writing_entries(older.json, obj.json, changed)) if changed else []
    before, after = (_compared(visit.shown(one).json or {}, with_status=with_status) for one in (older, obj))
    pairs = side_by_side(yaml_of(before).splitlines(), yaml_of(after).splitlines(), whole=bool(visit.given("whole")))
    fields, more = first_fields(compare_objects(before, after))
    command = _same(
        visit, f"{values['resource']}/{values['name']}", where, holding(older.mod_revision), holding(obj.mod_revision)
    )
    return visit.page(
        "difference.html",
        values["name"],
        current="objects",
        words=command,
        pairs=pairs,
        authors=authors,
        fields=fields,
        more=more,
        has_changes=any(pair.is_change for pair in pairs),
        with_status=with_status,
        older=older.mod_revision,
        newer=obj.mod_revision,
        key=key_text(obj.key),
        **values,
    )


def _compared(item: JsonObject, *, with_status: bool) -> JsonObject:
    """Return the parts of an object to include in a diff. `status`, `resourceVersion` and `generation` are included
    only if `with_status` is true.
    """
    if with_status:
        return without_managed_fields(item)
    metadata = {name: value for name, value in mapping(item, "metadata").items() if name not in _NUMBERS}
    return {**{name: value for name, value in item.items() if name != "status"}, "metadata": metadata}


def _same(visit: Visit, name: str, where: Words, older: Moment, newer: Moment) -> Words:
    """Return the CLI command that prints the same diff as the page."""
    source = visit.dataset.source
    if not visit.dataset.is_repository:
        revisions = ("--from", str(older.revision), "--to", str(newer.revision))
        return visit.complete(("kube", "diff", source, name, *where, *revisions, "-o", "patch"))
    points = [older.name, newer.name]
    moments = ("--at-a", points[0], "--at-b", points[1])
    sources = map(visit.dataset.source_of, points)
    return visit.complete(("kube", "diff", *sources, name, *where, *moments, "-o", "patch"))
