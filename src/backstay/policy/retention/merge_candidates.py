"""Finds incremental data files that can be merged without affecting any retained backup.

A backup consists of a base file and the incremental files that follow it, so later backups still need the files of a
deleted backup. Those files can be deleted only after a merged file replaces them. Consecutive files can be merged only
if no retained backup ends between them.

    kept      base a b c d        merged    base (a b) (c d) e
              base a b                      base (a b)
              base a b c d e

Each incremental file is immutable and has exactly one predecessor, so its name identifies all the files before it.
"""

import itertools
from collections.abc import Iterable, Sequence

Chain = tuple[str, ...]
"""The names of a base data file and the incremental data files that follow it, in order."""


def merges(chains: Iterable[Chain]) -> tuple[Chain, ...]:
    """Return groups of two or more data files that can be merged into one file.

    Each chain (a base file and its incremental files) must still end at the same point after the merge. Each file
    appears in at most one group.
    """
    kept = [chain for chain in chains if chain]
    stops = {chain[-1] for chain in kept} | {chain[0] for chain in kept} | _branches(kept)
    found: dict[Chain, None] = {}
    for chain in kept:
        for segment in _segments(chain, stops):
            if len(segment) > 1:
                found[segment] = None
    return tuple(found)


def _segments(chain: Sequence[str], stops: set[str]) -> Iterable[Chain]:
    """Split the incremental data files of a backup chain into consecutive groups. Each group ends at one of the files
    in `stops`.
    """
    start = 1
    for end, run in enumerate(chain[1:], 2):
        if run in stops:
            yield tuple(chain[start:end])
            start = end


def _branches(chains: Sequence[Chain]) -> set[str]:
    """Return the data files at which two chains diverge, which happens if two writers took backups concurrently."""
    after: dict[str, str] = {}
    found = set()
    for chain in chains:
        for run, following in itertools.pairwise(chain):
            if after.setdefault(run, following) != following:
                found.add(run)
    return found
