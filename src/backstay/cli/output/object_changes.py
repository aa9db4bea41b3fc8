"""Formats changes to Kubernetes objects as text, structured data or a unified diff.

    + configmaps shop/prices
    ~ deployments.apps shop/web
        spec.replicas: 3 -> 5
    - secrets shop/token
    ± configmaps shop/settings (deleted and recreated)

All functions are pure. The caller decides whether to use colour.
"""

import difflib
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import printable
from backstay.cli.output.terminal import painted
from backstay.kube.compare import MISSING, Change, FieldChange, ObjectChange
from backstay.kube.compare.sets import uid_of
from backstay.kube.finalizers import unfinished_deletion
from backstay.kube.printers.json_text import compact_json
from backstay.kube.printers.objects import without_managed_fields
from backstay.kube.printers.yaml_text import yaml_of
from backstay.kube.values import JsonObject, KubernetesObject
from backstay.sources import key_text

SIGNS = {Change.CREATED: "+", Change.DELETED: "-", Change.CHANGED: "~", Change.RECREATED: "±"}
COLOURS = {Change.CREATED: "green", Change.DELETED: "red", Change.CHANGED: "yellow", Change.RECREATED: "magenta"}

_MANAGED_FIELDS = re.compile(r"metadata\.managedFields(?:$|[.\[])")
_VALUE_LIMIT = 100
_SHOWN_FIELDS = 40
_PATCH_LINES = 20_000
"""The maximum combined number of lines to diff. Above this limit, the patch replaces every line because computing a
diff would be too slow.
"""


def change_lines(change: ObjectChange, colours: bool, *, managed_fields: bool = False) -> Iterator[str]:
    """Yield the text lines for a change, listing at most `_SHOWN_FIELDS` fields. As in kubectl, managedFields are shown
    only on request.
    """
    fields = [field for field in change.fields if managed_fields or not _MANAGED_FIELDS.match(field.path)]
    again = " (deleted and recreated)" if change.change is Change.RECREATED else ""
    deletion = unfinished_deletion(change)
    what = title(change.newest) + (" (being deleted)" if deletion is not None else again)
    yield painted(f"{SIGNS[change.change]} {printable(what)}", COLOURS[change.change], colours)
    if deletion is not None:
        yield f"    {printable(deletion)}"
    if change.change is Change.CHANGED and not change.fields:
        yield "    (rewritten with identical content)"
    elif change.fields and not fields:
        yield "    (only managedFields changed)"
    for field in fields[:_SHOWN_FIELDS]:
        path = printable(field.path) or "(value)"
        before, after = value_text(field.before), value_text(field.after)
        yield f"    {path}: {painted(before, 'red', colours)} -> {painted(after, 'green', colours)}"
    if len(fields) > _SHOWN_FIELDS:
        yield f"    ... and {len(fields) - _SHOWN_FIELDS} more fields (use -o json to show all)"


def title(obj: KubernetesObject) -> str:
    """Return an object's name, or its etcd key if its resource type is unknown."""
    return str(obj.identity) if obj.identity.resource else key_text(obj.key)


def value_text(value: Any) -> str:
    """Format a field value on a single line, truncating it if it is long."""
    if value is MISSING:
        return "(missing)"
    text = printable(value if isinstance(value, str) and value else compact_json(value))
    return text if len(text) <= _VALUE_LIMIT else f"{text[:_VALUE_LIMIT]}... ({len(text)} characters)"


def summary(counts: Counter[Change]) -> str:
    """Summarise the number of changes of each kind, such as `3 created, 1 deleted` or `no differences`."""
    parts = [f"{counts[change]} {change.value}" for change in Change if counts[change]]
    return ", ".join(parts) or "no differences"


def change_plain(change: ObjectChange) -> dict[str, Plain]:
    """Convert an object change to plain data for JSON and YAML output."""
    newest = change.newest
    plain: dict[str, Plain] = {
        "change": change.change.value,
        "key": key_text(change.key),
        "apiVersion": newest.stored_api_version,
        "kind": newest.identity.kind,
        "namespace": newest.identity.namespace,
        "name": newest.identity.name,
        "before": _state(change.before),
        "after": _state(change.after),
    }
    if change.before is not None and change.after is not None:
        plain["fields"] = [_field(field) for field in change.fields]
    if (deletion := unfinished_deletion(change)) is not None:
        held: list[Plain] = list(deletion.finalizers)
        plain["terminating"] = {"since": deletion.since, "finalizers": held, "consequence": deletion.consequence}
    return plain


def change_patch(change: ObjectChange, colours: bool, *, managed_fields: bool = False) -> Iterator[str]:
    """Yield a unified diff of the object's YAML before and after the change."""
    before, after = _yaml_lines(change.before, managed_fields), _yaml_lines(change.after, managed_fields)
    name = key_text(change.key).lstrip("/")
    old = "/dev/null" if change.before is None else f"a/{name}"
    new = "/dev/null" if change.after is None else f"b/{name}"
    if len(before) + len(after) > _PATCH_LINES:
        hunk = f"@@ -1,{len(before)} +1,{len(after)} @@"
        lines = [f"--- {old}", f"+++ {new}", hunk, *(f"-{text}" for text in before), *(f"+{text}" for text in after)]
    else:
        lines = list(difflib.unified_diff(before, after, old, new, lineterm=""))
    if not lines:
        yield f"# {printable(name)}: the object was rewritten, but either its content is identical or only hidden values changed"
    for line in lines:
        yield painted(line, {"+": "green", "-": "red", "@": "cyan"}.get(line[:1], ""), colours)


def _state(obj: KubernetesObject | None) -> Plain:
    if obj is None:
        return None
    state: dict[str, Plain] = {
        "uid": uid_of(obj.json),
        "modRevision": int(obj.mod_revision),
        "createRevision": int(obj.create_revision),
    }
    if obj.problem is not None:
        state["problem"] = str(obj.problem)
    return state


def _field(field: FieldChange) -> Plain:
    plain: dict[str, Any] = {"path": field.path}
    if field.before is not MISSING:
        plain["before"] = field.before
    if field.after is not MISSING:
        plain["after"] = field.after
    return plain


def _yaml_lines(obj: KubernetesObject | None, managed_fields: bool) -> list[str]:
    if obj is None:
        return []
    json: JsonObject | str = obj.json if obj.json is not None else obj.text or f"({obj.problem or obj.encoding.value})"
    if not managed_fields and not isinstance(json, str):
        json = without_managed_fields(json)
    return yaml_of(json).removesuffix("\n").split("\n")
