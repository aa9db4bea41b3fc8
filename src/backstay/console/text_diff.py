"""Two texts side by side, line by line, with the changed part of each line marked, and long equal parts folded."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import NamedTuple

from backstay.console.myers_diff import common_lines

CONTEXT = 9
"""How many equal lines stay visible around a change."""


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
    pairs: list[Pair] = []
    next_old = next_new = 0
    for old, new in (*common_lines(before, after), (len(before), len(after))):
        pairs += (_row(before, after, *lines) for lines in zip_longest(range(next_old, old), range(next_new, new)))
        if old < len(before):
            pairs.append(_row(before, after, old, new))
        next_old, next_new = old + 1, new + 1
    return pairs if whole else list(_folded(pairs))


def parts(old: str, new: str) -> tuple[str, str, str, str]:
    """The common beginning of two texts, the part that differs in each, and the common end. No word is split."""
    start = common_length(old, new)
    while start and start < max(len(old), len(new)) and (old[start - 1].isalnum() or old[start - 1] == "."):
        start -= 1
    end = common_length(old[start:][::-1], new[start:][::-1])
    while end and (old[len(old) - end].isalnum() or old[len(old) - end] == "."):
        end -= 1
    return old[:start], old[start : len(old) - end], new[start : len(new) - end], old[len(old) - end :]


def common_length(one: str, other: str) -> int:
    """Return the length of the common prefix of two texts."""
    return next(
        (index for index, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other))
    )


def _row(before: Sequence[str], after: Sequence[str], old: int | None, new: int | None) -> Pair:
    if old is None or new is None:
        left = Side() if old is None else Side(old + 1, changed=before[old])
        return Pair(left, Side() if new is None else Side(new + 1, changed=after[new]), True)
    if before[old] == after[new]:
        return Pair(Side(old + 1, before[old]), Side(new + 1, after[new]), False)
    begin, gone, come, end = parts(before[old], after[new])
    return Pair(Side(old + 1, begin, gone, end), Side(new + 1, begin, come, end), True)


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
