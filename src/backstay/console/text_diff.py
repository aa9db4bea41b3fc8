"""Side-by-side line diffs, with the changed part of each line highlighted and long unchanged sections collapsed."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import NamedTuple

CONTEXT = 9
"""The number of unchanged context lines shown around a change."""
_MOST_STEPS = 2_000_000
"""The maximum number of steps before the diff algorithm gives up. This allows for about 2,000 differences among moved
or repeated lines.
"""


class Side(NamedTuple):
    """One side of a diff row: the line number and the text split into common prefix, changed part and common suffix.
    Line number 0 means that this side has no line.
    """

    number: int = 0
    begin: str = ""
    changed: str = ""
    end: str = ""


class Pair(NamedTuple):
    """A row of a side-by-side diff. If `folded` is not 0, the row is a placeholder for that many unchanged lines."""

    old: Side
    new: Side
    is_change: bool
    folded: int = 0


def side_by_side(before: Sequence[str], after: Sequence[str], *, whole: bool = False) -> list[Pair]:
    """Return the rows of a side-by-side diff. If `whole` is true, unchanged lines are not collapsed."""
    pairs: list[Pair] = []
    next_old = next_new = 0
    for old, new in (*common_lines(before, after), (len(before), len(after))):
        pairs += (_row(before, after, *lines) for lines in zip_longest(range(next_old, old), range(next_new, new)))
        if old < len(before):
            pairs.append(_row(before, after, old, new))
        next_old, next_new = old + 1, new + 1
    return pairs if whole else list(_folded(pairs))


def parts(old: str, new: str) -> tuple[str, str, str, str]:
    """Split two strings at word boundaries into their common prefix, the differing part of each, and their common suffix."""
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


def common_lines(before: Sequence[str], after: Sequence[str]) -> list[tuple[int, int]]:
    """Return the index pairs of a longest common subsequence, in order, or an empty list if the search would take too
    long.

    This is Myers' O(ND) difference algorithm.
    """
    shared = set(before) & set(after)
    left = [index for index, line in enumerate(before) if line in shared]
    right = [index for index, line in enumerate(after) if line in shared]
    matches = _matches([before[index] for index in left], [after[index] for index in right])
    return [(left[old], right[new]) for old, new in matches]


def _matches(before: Sequence[str], after: Sequence[str]) -> list[tuple[int, int]]:
    # The state of the Myers diff algorithm. `rounds[d + 1]` maps each diagonal (old index minus new index) to the
    # furthest index in `before` that can be reached with d edits.
    rounds: list[dict[int, int]] = [{1: 0}]
    steps = 0
    while steps <= _MOST_STEPS + len(before):
        edits = len(rounds) - 1
        previous = rounds[-1]
        reached = {}
        for diagonal in range(-edits, edits + 1, 2):
            _, start = _origin(previous, diagonal)
            old = start
            while old < len(before) and old - diagonal < len(after) and before[old] == after[old - diagonal]:
                old += 1
            if old >= len(before) and old - diagonal >= len(after):
                return _traced_back(rounds, diagonal, old)
            reached[diagonal] = old
            steps += 1 + old - start
        rounds.append(reached)
    return []


def _origin(previous: dict[int, int], diagonal: int) -> tuple[int, int]:
    """Choose between an insertion and a deletion for one step of the Myers algorithm, taking the edit that reaches
    further along `diagonal`. Return the diagonal that the edit starts from and the index in the old text after the
    edit.
    """
    inserted = previous.get(diagonal + 1, -1)
    deleted = previous.get(diagonal - 1, -2) + 1
    return (diagonal + 1, inserted) if inserted >= deleted else (diagonal - 1, deleted)


def _traced_back(rounds: Sequence[dict[int, int]], diagonal: int, end: int) -> list[tuple[int, int]]:
    found: list[tuple[int, int]] = []
    for previous in reversed(rounds):
        origin, start = _origin(previous, diagonal)
        found += ((old, old - diagonal) for old in reversed(range(start, end)))
        diagonal = origin
        end = previous[origin]
    return found[::-1]
