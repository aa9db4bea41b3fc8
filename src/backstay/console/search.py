"""Searches for the objects that match a `Question`, either by kind, namespace and name, or by text in their values.

Name searches use the key index and are fast. A value search can read the whole source, so it runs only if no name
matches or the user requests it.
"""

import heapq
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice, takewhile
from typing import NamedTuple

from backstay.console.search_query import Question
from backstay.console.source_cache import Group, State
from backstay.console.tables import Table
from backstay.kube import search as kube_search
from backstay.kube.printers.objects import without_managed_fields
from backstay.kube.resources import Resource
from backstay.kube.search_prefilter import sieve_for
from backstay.kube.values import Identity, JsonObject
from backstay.sources.selection import Selection
from backstay.sources.tombstones import deleted_keys

MOST_IN_VALUES = 5000
"""The maximum number of results of a value search."""
_MOST_DELETED = 100
_MOST_RANKED = 20_000
"""The maximum number of name matches that are ranked by relevance. Larger results stay in key order."""
_FEW = 5000
"""The maximum number of objects that are read individually. Beyond this, scanning the whole source is faster."""
_FEW_REQUESTS = 100
"""The maximum number of objects that are read individually from a running etcd, where each read is a separate request."""
_SHOWN = 200
WITHOUT_NAMESPACE = "-"
"""A placeholder namespace that selects cluster-scoped objects, such as Nodes."""


class Found(NamedTuple):
    """The result of a search.

    * `rows`: the matching rows of the key index, ranked for most name searches.
    * `counts`: the number of matches per kind and namespace. A name search may also count matches outside the selected
      filters.
    * `places`: for a value search, the location and text of each row's match.
    * `deleted`: matching objects that no longer exist.
    """

    rows: Sequence[int]
    counts: Mapping[Identity, int]
    places: Mapping[int, tuple[str, str]] | None = None
    deleted: Sequence[Identity] = ()

    @property
    def has_cells(self) -> bool:
        """Whether any match was found in a table column rather than in a field of the object. A match location that
        starts with a capital letter is taken to be a column title.
        """
        return any(path[:1].isupper() for path, _ in (self.places or {}).values())

    @property
    def is_cut(self) -> bool:
        """Whether there may be more matches than `rows` contains."""
        return self.places is not None and len(self.rows) >= MOST_IN_VALUES


class Search(NamedTuple):
    """A search query against one state. `table` provides the columns of the selected kind, and is None if no kind is selected."""

    state: State
    question: Question
    table: Table | None
    namespace: str

    def find(self, *, in_values: bool, with_deleted: bool) -> Found:
        """Return the objects that match the search query.

        Object names are searched first. If no name matches, the objects' values are searched. Deleted objects are then
        searched too, unless the query has label or field conditions.

        Set `in_values` to search only values, or `with_deleted` to search only deleted objects.
        """
        if with_deleted:
            return Found((), {}, deleted=self._deleted())
        if not in_values and (found := self._by_name()).rows:
            return found
        found = self._by_value()
        return found if in_values or self.question.conditions else found._replace(deleted=self._deleted())

    def _is_chosen(self, identity: Identity) -> bool:
        return is_about(identity, self.table.resource if self.table is not None else None, self.namespace)

    def _by_name(self) -> Found:
        index, question = self.state.index, self.question
        rows: list[int] = []
        counts: Counter[Identity] = Counter()
        for group in self.state.object_groups:
            is_chosen = self._is_chosen(group.identity)
            if is_chosen or not question.conditions:
                found = index.named(group.folder, question.name_parts(group.identity))
                counts[group.identity] += len(found)
                rows += found if is_chosen else ()
        if question.conditions:
            needed = max((condition.needed_text for condition in question.conditions), key=len)
            rows = [row for row, item in self._objects(rows, needed) if self._meets_conditions(item)]
            counts = self._counted(rows)
        if len(rows) <= _MOST_RANKED:
            rows.sort(key=lambda row: _sort_key(self.state.identity(row), question))
        return Found(rows, +counts)

    def _by_value(self) -> Found:
        kind, text = self.question.in_values()
        matches = dict(islice(self._containing(kind, text), MOST_IN_VALUES)) if text else {}
        # Plain text such as `level=debug` may have been parsed as a label selector.
        if not matches and self.question.conditions:
            whole = " ".join(filter(None, (*(condition.text for condition in self.question.conditions), text)))
            plain = self._replace(question=self.question._replace(conditions=()))
            matches = dict(islice(plain._containing(kind, whole), MOST_IN_VALUES))
        return Found(list(matches), self._counted(list(matches)), matches)

    def _containing(self, kind: Resource | None, text: str) -> Iterator[tuple[int, tuple[str, str]]]:
        """Yield the row of each object that contains `text`, with the first matching field path and value."""
        groups: Sequence[Group] = [
            group
            for group in self.state.object_groups
            if self._is_chosen(group.identity) and is_about(group.identity, kind, "")
        ]
        rows = list(self.state.index.rows([group.folder for group in groups]))
        search, seen = kube_search.for_text(text, ignore_case=True), set()
        for row, item in self._objects(rows, text):
            match = next(search(without_managed_fields(item)), None)
            if match is not None and self._meets_conditions(item):
                seen.add(row)
                yield row, (match.path, _around(match.decoded or str(match.value), text))
        table = self.table or (None if kind is None else Table(self.state, kind))
        if table is not None and not self.question.conditions and len(rows) <= _FEW:
            # A status such as Terminating or NotReady appears only in the table, not in the object itself.
            for row, cells in table.cells([candidate for candidate in rows if candidate not in seen]):
                found = [(title, cell) for title, cell in cells.items() if text.lower() in cell.lower()]
                yield from ((row, hit) for hit in found[:1])

    def _objects(self, rows: Sequence[int], text: str) -> Iterator[tuple[int, JsonObject]]:
        """Yield the objects in `rows`, skipping any that cannot contain `text`. Secret values are redacted unless the
        user chose to show them.
        """
        state = self.state
        sieve = sieve_for(text, state.objects.release, shows_secrets=state.show_secrets)
        small = text.encode("utf-8", "surrogateescape").lower()
        wanted = {state.index.key(row): row for row in rows}
        if len(rows) <= (_FEW_REQUESTS if state.live is not None else _FEW):
            items = state.items(sorted(wanted))
        else:
            pairs = takewhile(lambda pair: pair[0] == pair[1], zip(min(wanted), max(wanted), strict=False))
            items = state.objects.source.items(Selection(bytes(byte for byte, _ in pairs)), state.objects.settings.at)
        for item in items:
            if item.key in wanted and (sieve is None or small in item.value.lower() or sieve.may_hold(item.value)):
                found = state.shown(state.objects.decode(item)).json
                if found is not None:
                    yield wanted[item.key], found

    def _meets_conditions(self, item: JsonObject) -> bool:
        return all(condition.fits(item) for condition in self.question.conditions)

    def _counted(self, rows: Sequence[int]) -> Counter[Identity]:
        return Counter(self.state.identity(row)._replace(name="") for row in rows)

    def _deleted(self) -> Sequence[Identity]:
        """Return up to `_MOST_DELETED` deleted objects with matching names that are still in the source's revision history."""
        objects, question = self.state.objects, self.question
        gone = (
            objects.layout.identify(key.key) for key in deleted_keys(objects.source, Selection(), objects.settings.at)
        )
        found = (
            row
            for row in gone
            if row is not None
            and self._is_chosen(row)
            and all(part in row.name.lower() for part in question.name_parts(row))
        )
        return heapq.nsmallest(_MOST_DELETED, found, key=lambda identity: _sort_key(identity, question))


def is_about(identity: Identity, resource: Resource | None, namespace: str) -> bool:
    """Check whether an object has the given kind and namespace. An unset `resource` or `namespace` matches everything."""
    if not identity.resource or (
        resource is not None and (identity.resource, identity.group) != (resource.resource, resource.group)
    ):
        return False
    return not namespace or identity.namespace == ("" if namespace == WITHOUT_NAMESPACE else namespace)


def _sort_key(identity: Identity, question: Question) -> tuple[bool, ...]:
    """Return a sort key that ranks the results of a name search. The criteria, in order, are:
    * the name matches a search term exactly
    * the query names the object's kind
    * the object is not an Event
    * the name contains a search term
    """
    name, words = identity.name.lower(), question.words
    has_word = any(word in name for word in words)
    is_of_kind = any(question.names_kind(word, identity) for word in words)
    return name not in words, not is_of_kind, identity.resource == "events", not has_word


def _around(value: str, text: str) -> str:
    """Return an excerpt of a long value around the first occurrence of `text`."""
    begin = max(0, value.lower().find(text.lower()) - _SHOWN // 4) if len(value) > _SHOWN else 0
    return f"{'…' if begin else ''}{value[begin : begin + _SHOWN]}{'…' if begin + _SHOWN < len(value) else ''}"
