"""The Keys page, which lists etcd's keys at a point in time with a preview of each value. Deleted keys are included on request."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from backstay.console.key_index import Index
from backstay.console.pages.objects import Facet
from backstay.console.pagination import (
    BYTES,
    LAST_WRITE,
    ROWS,
    Part,
    Title,
    chosen_order,
    part_of,
    title_of,
    write_times,
)
from backstay.console.request_context import Visit
from backstay.console.responses import Answer, Output, Words
from backstay.console.source_cache import State
from backstay.console.tables import cell_order
from backstay.console.time_scale import ruler_of
from backstay.console.value_format import is_secret, preview
from backstay.sources import Selection, key_bytes, key_text
from backstay.sources.tombstones import DeletedKey, deleted_keys, last_readable
from backstay.text.values import Revision

_MOST_FOLDERS = 500
_PLACES = ("", "names", "values")
"""The search scopes, from narrowest to widest: key prefix, anywhere in the key, and values."""


class Row(NamedTuple):
    """A table row for one key. `versions` is 0 for a deleted key, and `revision` is the revision of the last write or
    of the deletion.
    """

    key: str
    target: str
    value: str
    versions: int
    revision: int
    size: int | None
    """The size of the value in bytes, or None for a deleted key."""
    written: str = ""
    """The time of the last write, if the value contains a timestamp."""


class _Found(NamedTuple):
    """The result of a key search: index rows of the existing keys, the deleted keys, and the arguments of the command
    that lists both.
    """

    alive: Sequence[int]
    gone: Sequence[DeletedKey]
    where: str
    """The suffix of the page heading, such as ` under /registry/`."""
    options: Words
    arguments: Words
    place: str


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/keys`."""
    wanted = visit.given("prefix") or visit.given("q")
    with visit.state() as state:
        visit.dataset.has_objects = state.has_objects
        found = _found(state, wanted, visit.given("in"), with_deleted=bool(visit.given("deleted")))
        words = visit.command("keys", "SOURCE", *found.options, given=found.arguments)
        if form := visit.given("as"):
            return Output((*words[:1], "--values", *words[1:]), form, f"keys.{form}")
        alive, gone = found.alive, found.gone
        rows, part = _rows(visit, state, alive, gone)
        with_deleted = "--deleted" in found.options
        all_gone = deleted_keys(state.objects.source, Selection(), state.objects.settings.at) if with_deleted else None
        folders, more = _folders(visit, state, wanted, all_gone)
        values: dict[str, Any] = {
            "moment": visit.moment,
            "revision": state.objects.revision,
            "folders": folders,
            "more_folders": more,
            "titles": _titles(visit),
            "rows": rows,
            "part": part,
            "alive": len(alive),
            "gone": len(gone),
            "wanted": wanted,
            "where": found.where,
            "wider": _PLACES[_PLACES.index(found.place) + 1 :] if wanted and not wanted.endswith("/") else (),
            "with_deleted": with_deleted,
            "earlier": [] if alive or gone else visit.earlier(),
        }
        ruler = ruler_of(visit, state)
    return visit.page("keys.html", "Keys", current="keys", words=words, ruler=ruler, **values)


def _found(state: State, wanted: str, scope: str, *, with_deleted: bool) -> _Found:
    """Search the keys for the text `wanted`. The following searches are tried in order until one finds a match:

    * keys that match the text as a prefix or pattern
    * keys that contain the text
    * the same two searches including deleted keys, and then with different capitalisation
    * keys whose values contain the text

    `scope` is one of `_PLACES`, and can be used to skip the earlier searches.
    """
    tries = [] if scope else [(wanted, f" under {wanted}" if wanted else "", "")]
    tries += [(f"**{wanted}**", f" with {wanted} in the name", "names")] if scope != "values" else []
    for has_deleted in (with_deleted, True) if wanted else (with_deleted,):
        for text, where, searched in tries:
            selection = Selection.parse(text)
            alive = _matching(state.index, selection)
            gone = deleted_keys(state.objects.source, selection, state.objects.settings.at) if has_deleted else []
            if alive or gone or not wanted:
                return _Found(
                    alive, gone, where, ("--deleted",) if has_deleted else (), (text,) if text else (), searched
                )
    spelled = state.index.spelling(key_bytes(wanted)) if tries else None
    if spelled is not None and spelled != key_bytes(wanted):
        return _found(state, _literal(spelled), scope, with_deleted=with_deleted)
    rows = [row for key in _with_value(state, wanted) if (row := state.index.row(key)) is not None]
    return _Found(rows, [], f" with {wanted} in the value", ("--containing", wanted), (), "values")


def _literal(key: bytes) -> str:
    """Format a key for use in a `Selection`, escaping asterisks so that they are not treated as wildcards."""
    return key_text(key).replace("*", r"\*")


def _matching(index: Index, selection: Selection) -> Sequence[int]:
    rows = index.below(selection.prefix)
    return rows if selection.pattern is None else [row for row in rows if selection.matches(index.key(row))]


def _with_value(state: State, wanted: str) -> Iterator[bytes]:
    """Yield the keys whose values contain `wanted`. Redacted values are skipped so that they cannot be guessed through
    repeated searches.
    """
    text = wanted.encode("utf-8", "surrogateescape")
    for item in state.objects.source.items(Selection(), state.objects.settings.at):
        if text in item.value and (state.show_secrets or not is_secret(item, state.objects)):
            yield item.key


def _titles(visit: Visit) -> list[Title]:
    return [
        title_of(visit, "Key"),
        Title("Value", "", ""),
        title_of(visit, "Versions", is_number=True, is_wide=True),
        title_of(visit, LAST_WRITE, is_number=True, is_wide=True),
        title_of(visit, BYTES, is_number=True, is_wide=True),
    ]


def _rows(visit: Visit, state: State, alive: Sequence[int], gone: Sequence[DeletedKey]) -> tuple[list[Row], Part]:
    """Return the rows of the current page and their position in the full list. If the URL has an `after` parameter, the
    page starts after that key.
    """
    index, after = state.index, key_bytes(visit.given("after"))
    column, is_descending = chosen_order(visit)

    def key(entry: int | DeletedKey) -> bytes:
        return index.key(entry) if isinstance(entry, int) else entry.key

    numbers = {BYTES: index.sizes, LAST_WRITE: index.revisions, "Versions": index.versions}.get(column)

    def order(entry: int | DeletedKey) -> Any:
        if numbers is None:
            return cell_order(key_text(key(entry)))
        if isinstance(entry, int):
            return numbers[entry]
        return entry.revision if column == LAST_WRITE else 0

    ordered: Sequence[int | DeletedKey] = alive
    if gone:
        ordered = [*alive, *gone]
        ordered.sort(key=key)
    if not column:
        begin = bisect_right(ordered, after, key=key) if after else 0
    else:
        ordered = sorted(ordered, key=order, reverse=is_descending)
        begin = next((position for position, entry in enumerate(ordered, 1) if key(entry) == after), 0) if after else 0
    shown = ordered[begin : begin + ROWS]
    items = list(state.items(sorted(key(entry) for entry in shown if isinstance(entry, int))))
    times = write_times(visit, state, items)
    previews = {item.key: preview(item, state.objects, show_secrets=state.show_secrets) for item in items}
    rows = [
        _row(visit, state, entry, previews.get(key(entry), ""))._replace(written=times.get(key(entry), ""))
        for entry in shown
    ]
    return rows, part_of(visit, begin, len(ordered), lambda position: key(ordered[position]))


def _row(visit: Visit, state: State, entry: int | DeletedKey, value: str) -> Row:
    if isinstance(entry, int):
        index = state.index
        name = key_text(index.key(entry))
        return Row(
            name, visit.link("key", k=name), value, index.versions[entry], index.revisions[entry], index.sizes[entry]
        )
    name, source = key_text(entry.key), state.objects.source
    revision = last_readable(source, entry)
    item = source.get(entry.key, Revision(revision)) if revision is not None else None
    text = "" if item is None else preview(item, state.objects, show_secrets=state.show_secrets)
    return Row(name, visit.link("key", k=name), text, 0, entry.revision, None)


def _folders(visit: Visit, state: State, wanted: str, all_gone: Sequence[DeletedKey] | None) -> tuple[list[Facet], int]:
    """Return navigation links to the parent directories and subdirectories of the current key prefix. Also return the
    number of small subdirectories that have no link.

    `all_gone` lists the deleted keys in all directories, or is None if the page does not show deleted keys.
    """
    gone = all_gone or ()
    index, selection = state.index, Selection.parse(wanted)
    inside = selection.prefix if selection.pattern is None else b""
    if inside and not inside.endswith(b"/"):  # Users often omit the trailing slash or type only part of a name.
        inside = inside + b"/" if index.below(inside + b"/") else inside[: inside.rfind(b"/") + 1]
    counts: Counter[bytes] = Counter()
    for folder in index.folders:
        counts[_folder(index.key(folder.first), inside)] += folder.keys
    counts.update(_folder(deleted_key.key, inside) for deleted_key in gone)
    del counts[b""]

    def link(name: bytes, count: int, label: str) -> Facet:
        target = visit.here(
            prefix=_literal(name), q=None, after=None, deleted=int(all_gone is not None), **{"in": None}
        )
        return Facet(label, count, target, wanted in (_literal(name), _literal(name).removesuffix("/")))

    above = [
        inside[: position + 1]
        for position, byte in enumerate(inside)
        if byte == ord("/") and (position or inside == b"/")
    ]
    found = [link(b"", len(index) + len(gone), "all")]
    for name in above:
        deleted = sum(deleted_key.key.startswith(name) for deleted_key in gone)
        found.append(link(name, len(index.below(name)) + deleted, key_text(name)))
    largest = sorted(counts.most_common(_MOST_FOLDERS))
    found += [link(name, count, ("… " if inside else "") + key_text(name[len(inside) :])) for name, count in largest]
    return found, len(counts) - len(largest)


def _folder(key: bytes, inside: bytes) -> bytes:
    """Return the immediate subdirectory of `inside` that contains `key`, or an empty value if there is none. A leading
    slash is not treated as a directory.
    """
    end = key.find(b"/", max(1, len(inside))) if key.startswith(inside) else -1
    return key[: end + 1]
