"""Finds the objects that match a `Question`: by kind, namespace and name, or else by a text in their values.

Names are in the index, so they are found at once. A search in values reads the whole source, so it happens only if no name fits, or
if the visitor asks for it.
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
"""A search in values stops after this many objects."""
_MOST_DELETED = 100
_MOST_RANKED = 20_000
"""If more names match, they stay in the order of their keys."""
_FEW = 5000
"""So many objects are read one by one. For more, it is faster to read the whole source."""
_FEW_REQUESTS = 100
"""The same limit for a running etcd, which gets one request for each object."""
_SHOWN = 200
WITHOUT_NAMESPACE = "-"
"""Given instead of a namespace, this selects the objects that belong to no namespace, such as nodes."""


class Found(NamedTuple):
    """The result of a search: rows of the index, the best first.

    `counts` has the number of matches for each kind and namespace; a search for names also counts those that the visitor has not
    chosen. After a search in values, `places` has the path and the value that matched in each row.
    `deleted` objects no longer exist.
    """

    rows: Sequence[int]
    counts: Mapping[Identity, int]
    places: Mapping[int, tuple[str, str]] | None = None
    deleted: Sequence[Identity] = ()

    @property
    def has_cells(self) -> bool:
        """Whether a match is a cell of a table, and not a value. The title of a column begins with a capital letter."""
        return any(path[:1].isupper() for path, _ in (self.places or {}).values())

    @property
    def is_cut(self) -> bool:
        """Whether there may be more matches than `rows` contains."""
        return self.places is not None and len(self.rows) >= MOST_IN_VALUES


class Search(NamedTuple):
    """A question about a state. `table` has the columns of the kind that the visitor has chosen; None without a kind."""

    state: State
    question: Question
    table: Table | None
    namespace: str

    def find(self, *, in_values: bool, with_deleted: bool) -> Found:
        """The matching objects. If no name fits, values and deleted objects are searched too."""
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
        if not matches and self.question.conditions:  # a text such as `level=debug` looks like a label
            whole = " ".join(filter(None, (*(condition.text for condition in self.question.conditions), text)))
            plain = self._replace(question=self.question._replace(conditions=()))
            matches = dict(islice(plain._containing(kind, whole), MOST_IN_VALUES))
        return Found(list(matches), self._counted(list(matches)), matches)

    def _containing(self, kind: Resource | None, text: str) -> Iterator[tuple[int, tuple[str, str]]]:
        """The rows whose objects contain `text`, each with the first path and value that contain it."""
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
            # A status such as Terminating or NotReady is only in the table, not in the object.
            for row, cells in table.cells([candidate for candidate in rows if candidate not in seen]):
                found = [(title, cell) for title, cell in cells.items() if text.lower() in cell.lower()]
                yield from ((row, hit) for hit in found[:1])

    def _objects(self, rows: Sequence[int], text: str) -> Iterator[tuple[int, JsonObject]]:
        """The objects of `rows`, without those that obviously do not contain `text`. Secrets are redacted."""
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
        """The deleted objects with matching names, as far as the source still has their history."""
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
    """Whether an object has the chosen kind and namespace. Without a chosen kind or namespace, every kind or namespace matches."""
    if not identity.resource or (
        resource is not None and (identity.resource, identity.group) != (resource.resource, resource.group)
    ):
        return False
    return not namespace or identity.namespace == ("" if namespace == WITHOUT_NAMESPACE else namespace)


def _sort_key(identity: Identity, question: Question) -> tuple[bool, ...]:
    """The sort key: first exact names, then objects of a named kind, then names that contain a word. Events come last."""
    name, words = identity.name.lower(), question.words
    has_word = any(word in name for word in words)
    is_of_kind = any(question.names_kind(word, identity) for word in words)
    return name not in words, not is_of_kind, identity.resource == "events", not has_word


def _around(value: str, text: str) -> str:
    """The part of a long value that contains `text`."""
    begin = max(0, value.lower().find(text.lower()) - _SHOWN // 4) if len(value) > _SHOWN else 0
    return f"{'…' if begin else ''}{value[begin : begin + _SHOWN]}{'…' if begin + _SHOWN < len(value) else ''}"
