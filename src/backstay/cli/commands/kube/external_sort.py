"""Sorts and prints lists that do not fit in memory by spilling them to an encrypted temporary file.

A table cannot be printed until all of its rows have been read, because the last row may be the widest or may sort
first. Only the rendered text of each row is buffered, not the object. Short lists stay in memory.
"""

import itertools
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
lazy import os

lazy from backstay.kube.printers.tables import UNREADABLE, Row
lazy from backstay.kube.printers.tabwriter import Widths
lazy from backstay.kube.values import JsonObject
lazy from backstay.repository.external_sort import Packing, Sorter

type SortKey = tuple[int, float, str]
"""The sort key of an object."""
type _Piece = tuple[SortKey, int, list[str]]

_FIRST: SortKey = (0, 0, "")
_HELD_BYTES = 16 << 20
_COST = 200
"""Python's memory overhead per buffered entry in bytes, excluding the entry's text."""


@dataclass(frozen=True, slots=True)
class Listing:
    """A helper that prepares a list for printing. The list is sorted by the key function `order`, or left unsorted if
    that is None.

    If the buffered entries reach `held_bytes`, they are spilled to a temporary file in the directory returned by
    `spill`. Raises `TargetFull` if that directory runs out of disk space.
    """

    order: Callable[[JsonObject], SortKey] | None
    spill: Callable[[], Path]
    held_bytes: int = _HELD_BYTES

    def rows(self, heading: Sequence[Row], rows: Iterable[tuple[JsonObject, Row]]) -> Iterator[str]:
        """Yield the sorted and aligned lines of a table. Callers pass this method as a `kube.printers.tables.Arrange` callback."""
        widths = Widths()
        for row in heading:
            widths.learn(row)

        def measured() -> Iterator[tuple[SortKey, Row]]:
            for item, row in rows:
                widths.learn(row)
                yield self._sort_key_of(item), row

        arranged = in_order(measured(), self.spill, self.held_bytes)
        first = next(arranged, None)  # Sorting consumes all rows, so the column widths are final after this call.
        yield from map(widths.line, itertools.chain(heading, (first,) if first is not None else (), arranged))

    def items(self, items: Iterable[JsonObject]) -> Iterable[JsonObject]:
        """Return the objects in sorted order."""
        if self.order is None:
            return items
        pieces = ((self._sort_key_of(item), [json.dumps(item)]) for item in items)
        return (json.loads(text) for (text,) in in_order(pieces, self.spill, self.held_bytes))

    def texts(self, texts: Iterable[tuple[JsonObject | None, str]]) -> Iterable[str]:
        """Sort (object, rendered text) pairs by object and return the texts. The object is None if it could not be decoded."""
        if self.order is None:
            return (text for _, text in texts)
        pieces = ((self._sort_key_of(item), [text]) for item, text in texts)
        return (text for (text,) in in_order(pieces, self.spill, self.held_bytes))

    def numbered(self, texts: Iterable[tuple[int, list[str]]]) -> Iterator[list[str]]:
        """Sort (number, text) pairs by number and return the texts. This method is used as a
        `kube.printers.jsonpath.list_stream.Arrange` callback.
        """
        return in_order((((number, 0, ""), lines) for number, lines in texts), self.spill, self.held_bytes)

    def _sort_key_of(self, item: JsonObject | None) -> SortKey:
        return _FIRST if self.order is None or item is None or UNREADABLE in item else self.order(item)


def in_order(
    pieces: Iterable[tuple[SortKey, list[str]]], spill: Callable[[], Path], held_bytes: int = _HELD_BYTES
) -> Iterator[list[str]]:
    """Yield the texts in `pieces`, stably sorted by `SortKey`. Raise `TargetFull` if the temporary file runs out of disk space."""
    numbered = ((sort_key, number, piece) for number, (sort_key, piece) in enumerate(pieces))
    held: list[_Piece] = []
    size = 0
    for entry in numbered:
        held.append(entry)
        size += _size(entry)
        if size >= held_bytes:
            break
    else:
        held.sort(key=_piece_sort_key)
        yield from (piece for _, _, piece in held)
        return
    yield from _spilled(itertools.chain(held, numbered), spill(), held_bytes)


def _spilled(pieces: Iterable[_Piece], spill: Path, held_bytes: int) -> Iterator[list[str]]:
    packing = Packing[_Piece](lambda many: json.dumps(list(many)).encode(), _decode, _size)
    with Sorter(_piece_sort_key, packing, spill, os.urandom, part_bytes=held_bytes) as sorter:
        for part in pieces:
            sorter.add(part)
        yield from (piece for _, _, piece in sorter)


def _decode(content: bytes) -> Iterator[_Piece]:
    return (((kind, number, text), at, piece) for (kind, number, text), at, piece in json.loads(content))


def _piece_sort_key(piece: _Piece) -> tuple[SortKey, int]:
    return piece[:2]


def _size(piece: _Piece) -> int:
    return _COST + sum(map(len, piece[2]))
