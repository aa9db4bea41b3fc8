"""Finds the lines that two texts have in common, with Myers' O(ND) difference algorithm."""

from collections.abc import Sequence

_MOST_STEPS = 2_000_000
"""The work after which the search is abandoned. It allows about 2,000 moved or repeated lines that differ."""


def common_lines(before: Sequence[str], after: Sequence[str]) -> list[tuple[int, int]]:
    """Return the indexes of a longest common subsequence, in order. The result is empty if the search would take too long."""
    shared = set(before) & set(after)
    left = [index for index, line in enumerate(before) if line in shared]
    right = [index for index, line in enumerate(after) if line in shared]
    matches = _matches([before[index] for index in left], [after[index] for index in right])
    return [(left[old], right[new]) for old, new in matches]


def _matches(before: Sequence[str], after: Sequence[str]) -> list[tuple[int, int]]:
    # For each number of edits, the furthest index in `before` on each diagonal (old index minus new index).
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
    """Return the diagonal from which one edit gets furthest on `diagonal`, and the old index after that edit."""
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
