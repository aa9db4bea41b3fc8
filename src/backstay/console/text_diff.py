"""Two texts side by side, line by line, with the changed part of each line marked, and long equal parts folded."""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import NamedTuple

CONTEXT = 9
"""How many equal lines stay visible around a change."""
_MOST_LINES = 4000
"""In longer texts, line N is compared with line N, because a search for the best match would take too long."""


class Side(NamedTuple):
    """A line on one side: its number, and its text in three parts, of which only `changed` differs. Number 0 means: no line."""

    number: int = 0
    begin: str = ""
    changed: str = ""
    end: str = ""


class Pair(NamedTuple):
    """A row of the difference. If `folded` is not 0, the row replaces this number of equal lines."""

    old: Side
    new: Side
    is_change: bool
    folded: int = 0


def side_by_side(before: Sequence[str], after: Sequence[str], *, whole: bool = False) -> list[Pair]:
    """The rows of the difference. With `whole`, nothing is folded."""
    if len(before) + len(after) > _MOST_LINES:
        pairs = list(_by_position(before, after))
    else:
        matcher = difflib.SequenceMatcher(None, before, after, autojunk=False)
        pairs = [row for code in matcher.get_opcodes() for row in _rows(before, after, *code)]
    return pairs if whole else list(_folded(pairs))


def parts(old: str, new: str) -> tuple[str, str, str, str]:
    """The common beginning of two texts, the part that differs in each, and the common end. No word is split."""
    start = _common(old, new)
    while start and start < max(len(old), len(new)) and (old[start - 1].isalnum() or old[start - 1] == "."):
        start -= 1
    end = _common(old[start:][::-1], new[start:][::-1])
    while end and (old[len(old) - end].isalnum() or old[len(old) - end] == "."):
        end -= 1
    return old[:start], old[start : len(old) - end], new[start : len(new) - end], old[len(old) - end :]


def _common(one: str, other: str) -> int:
    return next(
        (index for index, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other))
    )


def _rows(before: Sequence[str], after: Sequence[str], kind: str, a: int, b: int, c: int, d: int) -> Iterator[Pair]:
    if kind == "equal":
        for offset in range(b - a):
            yield Pair(Side(a + offset + 1, before[a + offset]), Side(c + offset + 1, after[c + offset]), False)
        return
    for old, new in zip_longest(range(a, b), range(c, d)):
        yield _changed(before, after, old, new)


def _changed(before: Sequence[str], after: Sequence[str], old: int | None, new: int | None) -> Pair:
    if old is None or new is None:
        left = Side() if old is None else Side(old + 1, changed=before[old])
        return Pair(left, Side() if new is None else Side(new + 1, changed=after[new]), True)
    begin, gone, come, end = parts(before[old], after[new])
    return Pair(Side(old + 1, begin, gone, end), Side(new + 1, begin, come, end), True)


def _by_position(before: Sequence[str], after: Sequence[str]) -> Iterator[Pair]:
    for number in range(max(len(before), len(after))):
        old, new = (number if number < len(lines) else None for lines in (before, after))
        if old is not None and new is not None and before[old] == after[new]:
            yield Pair(Side(old + 1, before[old]), Side(new + 1, after[new]), False)
        else:
            yield _changed(before, after, old, new)


def _folded(pairs: Sequence[Pair]) -> Iterator[Pair]:
    near = bytearray(len(pairs))
    for index, pair in enumerate(pairs):
        if pair.is_change:
            first, last = max(0, index - CONTEXT), min(len(pairs), index + CONTEXT + 1)
            near[first:last] = b"\1" * (last - first)
    count = 0
    for index, pair in enumerate(pairs):
        if near[index]:
            if count:
                yield Pair(Side(), Side(), False, count)
            count = 0
            yield pair
        else:
            count += 1
    if count:
        yield Pair(Side(), Side(), False, count)
