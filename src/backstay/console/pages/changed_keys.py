"""The Changes page for an etcd without Kubernetes data: keys that were deleted, changed or created between two points in time."""

from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

from backstay.console.object_versions import Field, fields_between
from backstay.console.pages import change_list
from backstay.console.pages.change_list import Entry, target_of, wanted_change
from backstay.console.request_context import Moment, Visit
from backstay.console.responses import Words
from backstay.console.restore_commands import keys_back
from backstay.console.site import LIVE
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
"""The maximum number of revisions between two deletions that are grouped together."""


class Row(NamedTuple):
    """A key that differs between two states. `value` is a preview of the key's newer value."""

    change: Change
    key: bytes
    value: str
    fields: Sequence[Field]


class Comparison(NamedTuple):
    """The result of comparing two states. `entries` lists every key that differs. `rows` has the details, but only for
    a limited number of the created or changed keys.
    """

    rows: tuple[Row, ...]
    entries: tuple[Entry, ...]
    counts: Counter[Change]

    @property
    def deleted(self) -> list[bytes]:
        return [entry.key for entry in self.entries if entry.change is Change.DELETED]


class Folder(NamedTuple):
    """A group of deleted keys that share their first path segment."""

    name: str
    keys: int
    names: str
    target: str


def before_last_deletions(source: Source, prefix: str) -> int:
    """Return the revision just before the most recent deletions, or the oldest available revision if there are none.
    Deletions in quick succession are treated as one event, because they may have removed a whole directory.
    """
    oldest = max(1, source.compact_revision)
    found = sorted({key.revision for key in deleted_keys(source, Selection.parse(prefix))}, reverse=True)
    first = found[0] if found else oldest + 1
    for revision in found:
        if first - revision > _CLOSE:
            break
        first = revision
    return max(oldest, first - 1)


def contents(visit: Visit, before: State, after: State, first: Moment, last: Moment) -> dict[str, Any]:
    """Return the template variables for `changed_keys.html`, or for `change_list.html` if the URL requests a list."""
    wanted = visit.given("prefix")
    name = (
        visit.dataset.name,
        first.at,
        first.revision,
        last.at,
        last.revision,
        before.version,
        after.version,
        "keys",
        wanted,
    )
    found = visit.cache.remembered(name, lambda: compare(before, after, Selection.parse(wanted)))
    # Do not show an equivalent CLI command when a prefix is selected, because no command compares a single prefix.
    words = () if wanted else same_words(visit, first, last)
    if (change := wanted_change(visit)) is not None:
        entries = [entry for entry in found.entries if visit.given("folder") in ("", beginning(entry.key))]
        listed = change_list.contents(visit, entries, change, "key", first, last)
        return {**listed, "words": () if visit.given("folder") else words}
    deleted = found.deleted
    return {
        "heading": _heading(found, wanted),
        "counts": {change.value: found.counts[change] for change in Change},
        "folders": _folders(visit, deleted),
        "rows": [
            (row, key_text(row.key), target_of(visit, Entry(row.change, row.key), first, last)) for row in found.rows
        ],
        "left": max(0, found.counts.total() - len(deleted) - MOST_ROWS),
        "gone": len(deleted),
        "restore": _restore_command(visit, after, deleted, first, last) if deleted else "",
        "words": words,
    }


def compare(before: State, after: State, selection: Selection) -> Comparison:
    """Compare the selected keys in two states. As in `kube diff`, a key that was rewritten is treated as changed, even
    if its value is the same.
    """
    rows: list[Row] = []
    entries: list[Entry] = []
    counts: Counter[Change] = Counter()
    for key, old, new in differing(before.objects, after.objects, selection):
        if not selection.matches(key):
            continue
        change = Change.CREATED if old is None else Change.DELETED if new is None else Change.CHANGED
        counts[change] += 1
        entries.append(Entry(change, key))
        if change is not Change.DELETED and len(rows) < MOST_ROWS:
            texts = [
                value_of(item, state.objects, show_secrets=state.show_secrets)
                for item, state in ((old, before), (new, after))
                if item is not None
            ]
            value = preview(new, after.objects, show_secrets=after.show_secrets) if new is not None else ""
            rows.append(Row(change, key, value, fields_between(*texts) if len(texts) > 1 else ()))
    return Comparison(tuple(rows), tuple(entries), counts)


def _heading(found: Comparison, wanted: str) -> str:
    where = f" under {wanted}" if wanted else ""
    if found.deleted:
        return f"{counted(len(found.deleted), 'key was', 'keys were')} deleted{where}"
    return without_deletions(found.counts, "key", where)


def without_deletions(counts: Counter[Change], noun: str, where: str) -> str:
    """Return the heading for a comparison that found no deletions. The heading reports a single type of change rather
    than a total, so that its number matches one of the counts on the page.
    """
    verbs = {Change.CHANGED: "changed", Change.RECREATED: "been recreated", Change.CREATED: "been created"}
    for change, verb in verbs.items():
        if counts[change]:
            return f"{counted(counts[change], f'{noun} has', f'{noun}s have')} {verb}{where}, and none deleted"
    return f"No deletions or changes{where}"


def _folders(visit: Visit, deleted: Sequence[bytes]) -> list[Folder]:
    folders: dict[str, list[bytes]] = {}
    for key in deleted:
        folders.setdefault(beginning(key), []).append(key)
    return [
        Folder(
            name,
            len(keys),
            ", ".join(map(key_text, keys[:_NAMED]))
            + (f" and {len(keys) - _NAMED:,} more" if len(keys) > _NAMED else ""),
            visit.here(list="deleted", folder=name),
        )
        for name, keys in folders.items()
    ]


def _restore_command(visit: Visit, after: State, deleted: Sequence[bytes], first: Moment, last: Moment) -> str:
    """Return the command that restores the deleted keys to their values before the first deletion."""
    if last.is_running:
        return keys_back(visit, deleted, first)
    source, wanted = after.objects.source, frozenset(deleted)
    found = [key for key in deleted_keys(source, Selection(), after.objects.settings.at) if key.key in wanted]
    earliest = min(found, key=lambda deleted_key: deleted_key.revision, default=None)
    revision = last_readable(source, earliest) if earliest is not None and len(found) == len(wanted) else None
    moment = first if revision is None else Moment(last.backup.at if last.backup else "", int(revision), last.backup)
    return keys_back(visit, deleted, moment)


def same_words(visit: Visit, first: Moment, last: Moment) -> Words:
    """Return the CLI command that prints the same changes as the page."""
    source = visit.dataset.source_of(first.at)
    if last.is_running:
        older = first.name
        return visit.complete(("kube", "diff", source, LIVE, *(("--at-a", older) if older else ())))
    if visit.dataset.is_repository:
        newer = visit.dataset.source_of(last.at)
        return visit.complete(("kube", "diff", source, newer, "--at-a", first.name, "--at-b", last.name))
    newest = ("--to", str(last.revision)) if last.revision else ()
    return visit.complete(("kube", "diff", source, "--from", str(max(1, first.revision)), *newest))
