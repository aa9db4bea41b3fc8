"""The changes of an etcd without Kubernetes between two moments: deleted, changed and new keys."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

from backstay.console.object_versions import Field, fields_between
from backstay.console.request_context import Moment, Visit
from backstay.console.responses import Words
from backstay.console.restore_commands import keys_back
from backstay.console.source_cache import State
from backstay.console.text_format import counted
from backstay.console.value_format import preview, value_of
from backstay.kube.compare import Change
from backstay.kube.compare.changes import differing
from backstay.kube.objects.inventory import beginning
from backstay.sources import Selection, Source, key_text
from backstay.sources.tombstones import deleted_keys, last_readable

MOST_ROWS = 200
_NAMED = 4
_CLOSE = 100
"""Deletions belong together if there are at most this many writes between one and the next."""


class Row(NamedTuple):
    """A key that differs. `value` is the beginning of its value if it exists in only one of the two states."""

    change: Change
    key: str
    value: str
    fields: Sequence[Field]


class Comparison(NamedTuple):
    """The comparison of two states. `rows` has the first keys that differ, `deleted` all deleted keys."""

    rows: tuple[Row, ...]
    deleted: tuple[bytes, ...]
    counts: Counter[Change]


class Folder(NamedTuple):
    """The deleted keys with the same first part."""

    name: str
    keys: int
    names: str
    target: str


def before_last_deletions(source: Source, prefix: str) -> int:
    """The revision before the last deletions, which may be a whole folder. Without deletions, the oldest revision."""
    oldest = max(1, source.compact_revision)
    found = sorted({key.revision for key in deleted_keys(source, Selection.parse(prefix))}, reverse=True)
    first = found[0] if found else oldest + 1
    for revision in found:
        if first - revision > _CLOSE:
            break
        first = revision
    return max(oldest, first - 1)


def contents(visit: Visit, before: State, after: State, first: Moment, last: Moment) -> dict[str, Any]:
    """The values of the template `changed_keys.html`."""
    wanted = visit.given("prefix")
    name = (
        visit.book.name,
        first.at,
        first.revision,
        last.at,
        last.revision,
        before.version,
        after.version,
        "keys",
        wanted,
    )
    found = visit.shelf.remembered(name, lambda: compare(before, after, Selection.parse(wanted)))
    return {
        "heading": _heading(found, wanted),
        "counts": {change.value: found.counts[change] for change in Change},
        "folders": _folders(visit, first, found.deleted),
        "rows": [row for row in found.rows if row.change is not Change.DELETED],
        "left": max(0, found.counts.total() - len(found.deleted) - MOST_ROWS),
        "gone": len(found.deleted),
        "restore": _restore_command(visit, after, found.deleted, first, last) if found.deleted else "",
        "words": _same(visit, first, last),
    }


def compare(before: State, after: State, selection: Selection) -> Comparison:
    """Compare the selected keys of two states. A key that was written again with the same value has not changed."""
    rows: list[Row] = []
    deleted: list[bytes] = []
    counts: Counter[Change] = Counter()
    for key, old, new in differing(before.objects, after.objects, selection):
        if not selection.matches(key) or (old is not None and new is not None and old.value == new.value):
            continue
        change = Change.CREATED if old is None else Change.DELETED if new is None else Change.CHANGED
        counts[change] += 1
        if change is Change.DELETED:
            deleted.append(key)
        elif len(rows) < MOST_ROWS:
            texts = [
                value_of(item, state.objects, show_secrets=state.show_secrets)
                for item, state in ((old, before), (new, after))
                if item is not None
            ]
            value = preview(new, after.objects, show_secrets=after.show_secrets) if new is not None else ""
            rows.append(Row(change, key_text(key), value, fields_between(*texts) if len(texts) > 1 else ()))
    return Comparison(tuple(rows), tuple(deleted), counts)


def _heading(found: Comparison, wanted: str) -> str:
    where = f" below {wanted}" if wanted else ""
    if found.deleted:
        return f"{counted(len(found.deleted), 'key was', 'keys were')} deleted{where}"
    if found.counts.total():
        return f"{counted(found.counts.total(), 'key has', 'keys have')} changed{where}, and none was deleted"
    return f"Nothing was deleted or changed{where}"


def _folders(visit: Visit, first: Moment, deleted: Sequence[bytes]) -> list[Folder]:
    folders: dict[str, list[bytes]] = {}
    for key in deleted:
        folders.setdefault(beginning(key), []).append(key)
    return [
        Folder(
            name,
            len(keys),
            ", ".join(map(key_text, keys[:_NAMED]))
            + (f" and {len(keys) - _NAMED:,} more" if len(keys) > _NAMED else ""),
            visit.link("keys", at=first.at, rev=first.revision, prefix=name),
        )
        for name, keys in folders.items()
    ]


def _restore_command(visit: Visit, after: State, deleted: Sequence[bytes], first: Moment, last: Moment) -> str:
    """The command that restores the keys as they were before the first of them was deleted."""
    source, wanted = after.objects.source, frozenset(deleted)
    found = [key for key in deleted_keys(source, Selection(), after.objects.settings.at) if key.key in wanted]
    earliest = min(found, key=lambda deleted_key: deleted_key.revision, default=None)
    revision = last_readable(source, earliest) if earliest is not None and len(found) == len(wanted) else None
    moment = first if revision is None else Moment(last.at, int(revision), last.backup)
    return keys_back(visit, deleted, moment)


def _same(visit: Visit, first: Moment, last: Moment) -> Words:
    """The command that prints the same changes."""
    source = visit.book.source
    if visit.book.is_repository:
        return visit.complete(("kube", "diff", source, source, "--at-a", first.at, "--at-b", last.at))
    newest = ("--to", str(last.revision)) if last.revision else ()
    return visit.complete(("kube", "diff", source, "--from", str(max(1, first.revision)), *newest))
