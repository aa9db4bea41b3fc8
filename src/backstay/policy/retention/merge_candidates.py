"""Finds state runs that can be merged into one, because no kept point ends between them.

A point consists of its base and the state runs after it. So the runs of a deleted point are still needed by later points. They
can be deleted only when a merged run replaces several of them.

    kept      base a b c d        merged    base (a b) (c d) e
              base a b                      base (a b)
              base a b c d e

Each run continues exactly one other run, and never changes. So the name of a run identifies all runs before it.
"""

import itertools
from collections.abc import Iterable, Sequence

Chain = tuple[str, ...]
"""A base, and the state runs after it, in their order."""


def merges(chains: Iterable[Chain]) -> tuple[Chain, ...]:
    """Groups of two or more runs that can be merged without changing where a chain ends. A run is in one group at most."""
    kept = [chain for chain in chains if chain]
    stops = {chain[-1] for chain in kept} | {chain[0] for chain in kept} | _branches(kept)
    found: dict[Chain, None] = {}
    for chain in kept:
        for segment in _segments(chain, stops):
            if len(segment) > 1:
                found[segment] = None
    return tuple(found)


def _segments(chain: Sequence[str], stops: set[str]) -> Iterable[Chain]:
    """The runs after the base, in segments. Each segment ends with a run from `stops`."""
    start = 1
    for end, run in enumerate(chain[1:], 2):
        if run in stops:
            yield tuple(chain[start:end])
            start = end


def _branches(chains: Sequence[Chain]) -> set[str]:
    """Runs after which two chains differ, because two writers made points at the same time."""
    after: dict[str, str] = {}
    found = set()
    for chain in chains:
        for run, following in itertools.pairwise(chain):
            if after.setdefault(run, following) != following:
                found.add(run)
    return found
