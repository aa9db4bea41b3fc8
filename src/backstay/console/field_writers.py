"""Finds the field managers that changed a Kubernetes object between two of its versions.

It is not enough to look for new entries in `metadata.managedFields`. The versions are often several writes apart, so
the new entries can include controllers that only updated the status afterwards.
"""

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any

from backstay.kube.compare import FieldChange
from backstay.kube.compare.fields import path_text
from backstay.kube.history.revisions import authors
from backstay.kube.restore.conflicts import UNFINISHED
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject

_LIST_SELECTOR = re.compile(r'(\["(?:[^"\\]|\\.)*"\])|\[[^\]]*\]')


def writer_name(manager: str) -> str:
    """Return the display name of a field manager. The temporary manager that a restore uses for incomplete objects is
    shown as `backstay kube restore`.
    """
    return "backstay kube restore" if manager == UNFINISHED else manager


def writing_entries(
    before: JsonObject | None, after: JsonObject | None, fields: Sequence[FieldChange]
) -> list[JsonObject]:
    """Return the `managedFields` entries that own one of the changed `fields`.

    If no entry owns a changed field (removed fields have no owner), fall back to the entries that were updated,
    excluding status-only entries.
    """
    changed = [_LIST_SELECTOR.sub(lambda found: found[1] or "", field.path) for field in fields]
    entries = mappings(after, "metadata", "managedFields")
    owners = []
    for entry in entries:
        paths = _changed_paths(mapping(entry, "fieldsV1"), before, after, ())
        if any(_contains(path, other) or _contains(other, path) for path in paths for other in changed):
            owners.append(entry)
    if owners:
        return owners
    updated = {(author.manager, author.subresource) for author in authors(before, after)}
    return [
        entry
        for entry in entries
        if (text(entry, "manager"), text(entry, "subresource")) in updated and not _only_reports_status(entry)
    ]


def writer_names(entries: Sequence[JsonObject]) -> list[str]:
    """Return the display names of the managers of `entries`, without duplicates."""
    return list(dict.fromkeys(writer_name(text(entry, "manager")) for entry in entries))


def _only_reports_status(entry: JsonObject) -> bool:
    owned = mapping(entry, "fieldsV1")
    return text(entry, "subresource") == "status" or ("f:status" in owned and "f:spec" not in owned)


def _contains(outer: str, inner: str) -> bool:
    return inner == outer or inner.startswith((f"{outer}.", f"{outer}["))


def _changed_paths(owned: JsonObject, before: Any, after: Any, path: tuple[str, ...]) -> Iterator[str]:
    """Yield the paths of the changed fields that belong to one field manager. `owned` is that manager's field set from
    `managedFields`. The paths do not include list indices.
    """
    if before == after:
        return
    if not owned and path:
        yield path_text(path)
    for name, inner in owned.items():
        kind, _, selector = name.partition(":")
        if kind == "v":
            yield path_text(path)
        elif kind == "f":
            old, new = (value.get(selector) if isinstance(value, dict) else None for value in (before, after))
            yield from _changed_paths(mapping(owned, name), old, new, (*path, selector))
        elif kind == "k" and isinstance(inner, dict):
            yield from _changed_paths(inner, _element(before, selector), _element(after, selector), path)


def _element(elements: Any, selector: str) -> Any:
    """Return the list element that matches a `managedFields` selector such as `{"name":"web"}`, or None."""
    try:
        wanted = json.loads(selector)
    except ValueError:
        return None
    if not isinstance(elements, list) or not isinstance(wanted, dict):
        return None
    candidates = (element for element in elements if isinstance(element, dict))
    return next((one for one in candidates if all(one.get(name) == value for name, value in wanted.items())), None)
