"""Lists the versions of one object, newest first, with the fields that changed in each version."""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from backstay.console.field_writers import writer_name
from backstay.console.text_diff import common_length, parts
from backstay.console.text_format import moment, read_stamp
from backstay.console.value_format import Value
from backstay.kube.compare import MISSING, FieldChange, compare_objects
from backstay.kube.history.revisions import Event, ObjectRevision
from backstay.kube.objects.revision_times import Moments
from backstay.kube.printers.json_text import compact_json
from backstay.kube.restore.conflicts import UNFINISHED
from backstay.text.values import Revision

_LAST = re.compile(r'\["([^"]+)"\]$|\.([^.\[\]]+(?:\[[^\]]*\])?)$')
_MOST_FIELDS = 3
_LONGEST = 60
_CONTEXT = 12
"""The usual number of unchanged characters that are shown before a change."""
_HIDDEN = "<redacted"
"""The prefix of a redacted Secret value."""
_QUIET = ("status", "metadata.generation", "metadata.resourceVersion")


type Link = Callable[[int, int, bool], str]
"""A function that builds the URL of an object version. Its arguments are the version's revision, an earlier revision to
diff against (0 for no diff), and whether to show the object's status.
"""


class Field(NamedTuple):
    """A changed field. `begin` and `end` are the unchanged text before and after the change."""

    path: str
    begin: str
    old: str
    new: str
    end: str


class Version(NamedTuple):
    """One version of an object. If `updates` is greater than 1, the entry represents that many consecutive status updates."""

    revision: int
    event: str
    time: str
    authors: str
    fields: Sequence[Field]
    more: int
    show: str
    compare: str
    """The URL of the diff against the previous version; empty for the first version, a deletion and the version after a
    deletion.
    """
    is_here: bool
    is_quiet: bool
    updates: int = 1


def versions_of(
    revisions: Sequence[ObjectRevision],
    deleted: Mapping[Revision, Moments],
    here: int,
    link: Link,
) -> list[Version]:
    """Return the display entries for `revisions`, newest first. `revisions` must be ordered oldest first, and `here` is
    the revision that the page shows.
    """
    shown = max((entry.revision for entry in revisions if entry.revision <= here), default=0)
    found = [
        _version(entry, before, deleted, entry.revision == shown, link)
        for before, entry in zip((None, *revisions), revisions, strict=False)
    ]
    grouped: list[Version] = []
    for version in reversed(found):
        last = grouped[-1] if grouped else None
        if last is not None and version.is_quiet and last.is_quiet and last.authors == version.authors:
            grouped[-1] = last._replace(updates=last.updates + 1, is_here=last.is_here or version.is_here)
        else:
            grouped.append(version)
    return grouped


def _version(
    entry: ObjectRevision,
    before: ObjectRevision | None,
    deleted: Mapping[Revision, Moments],
    is_here: bool,
    link: Link,
) -> Version:
    estimate = deleted.get(entry.revision)
    time = read_stamp(entry.time or (estimate.before or estimate.after if estimate is not None else ""))
    authors = ", ".join(dict.fromkeys(writer_name(author.manager) for author in entry.authors))
    is_quiet = entry.event is Event.CHANGED and all(field.path.startswith(_QUIET) for field in entry.fields)
    event = entry.event.value
    was_unfinished = before is not None and any(author.manager == UNFINISHED for author in before.authors)
    if was_unfinished and is_quiet and not entry.fields:  # A restore has reinstated the original field managers.
        event = "completed"
        authors = writer_name(UNFINISHED)
        is_quiet = False
    fields, more = first_fields(entry.fields)
    has_older = before is not None and before.object is not None and entry.object is not None
    return Version(
        entry.revision,
        event,
        moment(time) if time is not None else "",
        authors,
        fields,
        more,
        link(entry.revision, 0, False) if entry.object is not None else "",
        link(entry.revision, before.revision, is_quiet) if has_older and before is not None else "",
        is_here,
        is_quiet,
    )


def first_fields(changes: Sequence[FieldChange]) -> tuple[list[Field], int]:
    """Return the first few changed fields and the number of remaining ones, ignoring `status`, `metadata.generation`
    and `metadata.resourceVersion`.
    """
    written = [change for change in changes if not change.path.startswith(_QUIET)]
    fields = [field_of(change.path, change.before, change.after) for change in written[:_MOST_FIELDS]]
    return fields, len(written) - len(fields)


def field_of(path: str, before: Any, after: Any) -> Field:
    """Describe a changed field, shortening its old and new values for display."""
    old, new = _text(before), _text(after)
    is_whole = not old or not new or old.startswith(_HIDDEN)
    begin, gone, come, end = ("", old, new, "") if is_whole else parts(old, new)
    # If two long words, such as digests, differ only near the end, shorten their common prefix so that the difference
    # remains visible.
    if (same := common_length(gone, come)) > _LONGEST // 2:
        begin = gone[:same]
        gone = gone[same:]
        come = come[same:]
        begin = f"…{begin[-_CONTEXT:]}"
    elif len(begin) > _CONTEXT:
        cut = max(begin.rfind(separator) for separator in "/ ,")
        begin = f"…{begin[cut:]}" if 0 <= cut >= len(begin) - _LONGEST else f"…{begin[-_CONTEXT:]}"
    return Field(_short(path), begin, _cut(gone), _cut(come), _cut(end))


def fields_between(before: Value, after: Value) -> Sequence[Field]:
    """Return the first fields that differ between two JSON objects. For other values with the same number of lines,
    return the first lines that differ.

    The result is empty if either value is redacted.
    """
    if "hidden" in (before.form, after.form):
        return ()
    old = _json_object(before)
    new = _json_object(after)
    if old is not None and new is not None and (changes := compare_objects(old, new)):
        return [field_of(change.path, change.before, change.after) for change in changes[:_MOST_FIELDS]]
    if len(before.lines) != len(after.lines):
        return ()
    numbers = [number for number, line in enumerate(before.lines) if line != after.lines[number]][:_MOST_FIELDS]
    return [
        field_of(f"line {number + 1:,}" if before.lines[1:] else "", before.lines[number], after.lines[number])
        for number in numbers
    ]


def _json_object(value: Value) -> dict[str, Any] | None:
    """Parse a JSON object. Return None if parsing would alter a number or drop a duplicate key."""
    if value.form != "JSON":
        return None
    try:
        found = json.loads("\n".join(value.lines), parse_float=_exact_float, object_pairs_hook=_unique_names)
    except ValueError, RecursionError:
        return None
    return found if isinstance(found, dict) else None


def _exact_float(text: str) -> float:
    if repr(float(text)) != text:
        raise ValueError(text)
    return float(text)


def _unique_names(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise ValueError("a name is repeated")
    return found


def _cut(text: str) -> str:
    return text if len(text) <= _LONGEST else f"{text[:_LONGEST]}…"


def _short(path: str) -> str:
    """Shorten a long field path to its last component, for example `spec.template.spec.containers[name=web].image` to `image`."""
    if len(path) <= 30:
        return path
    found = _LAST.search(path)
    return path if found is None else found[1] or found[2]


def _text(value: Any) -> str:
    if value is MISSING:
        return ""
    return value if isinstance(value, str) and value else compact_json(value)
