"""Finds the recovery candidates that no other candidate contains, like the heads of a git commit graph.

A single head is the correct choice. If there are several, each contains data that the others are missing, and the
operator must choose. This module does no I/O.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from backstay.history.fingerprint import Fingerprint
from backstay.history.key_loss import has_keys_back, has_lost_keys
from backstay.history.relation import Relation, compare, missing_keys


@dataclass(kw_only=True, eq=False)
class KnownState:
    """A version of etcd's data that a recovery could use, with information about its origin."""

    fingerprint: Fingerprint
    base: Fingerprint | None = None
    """The backup on which this data is based, if it was rebuilt from a WAL or change archive. This establishes ancestry
    even without a shared write.
    """
    is_backup: bool = False
    """Whether the data is a backup. If so, any loss of keys between it and the next backup would have triggered a
    retention hold.
    """
    compared_since: int | None = None
    """The revision from which this host has compared each of its backups with the next. Set only for a backup taken by
    this host.
    """
    is_before_loss: bool = False
    """Whether this data precedes a history break or mass deletion that has not been resolved."""
    is_partial: bool = False
    """Whether records may be missing, as in a salvaged database. If so, a missing key was not necessarily deleted."""
    is_doubtful: bool = False
    """Whether the data may come from a clone of the cluster. If so, it never supersedes another candidate."""

    @cached_property
    def _relations(self) -> dict[KnownState, Relation]:
        """The cache for `relation_to`. It is not a dataclass field, so that it is not sent to other hosts."""
        return {}

    def relation_to(self, other: KnownState) -> Relation:
        """Return how this data relates to `other`, as determined by `compare`. The result is cached."""
        if other not in self._relations:
            relation = compare(self.fingerprint, other.fingerprint)
            if relation is Relation.UNKNOWN and self.base and compare(self.base, other.fingerprint).contains:
                relation = Relation.AHEAD
            self._relations[other] = relation
        return self._relations[other]

    def replaces(self, other: KnownState, max_key_loss: float) -> bool:
        """Check whether this candidate supersedes `other`, so that there is no reason to recover from `other`."""
        if self.is_doubtful or not self.relation_to(other).contains:
            return False
        if self.is_partial:
            return missing_keys(self.fingerprint, other.fingerprint) == 0
        was_compared = other.is_backup or (self.compared_since or math.inf) <= other.fingerprint.revision
        is_settled = self.is_backup and was_compared and not other.is_before_loss
        if other.is_before_loss and not has_keys_back(self.fingerprint, other.fingerprint, max_key_loss):
            return False
        return is_settled or not has_lost_keys(self.fingerprint, other.fingerprint, max_key_loss)


def find_heads(states: Sequence[KnownState], max_key_loss: float) -> list[KnownState]:
    """Return the recovery candidates that no other candidate supersedes, highest revision first. If candidates are
    equal, the first one in `states` is kept.

    A candidate that precedes an unresolved loss must be superseded directly by a head. Otherwise, its successor is also
    returned, and so is the candidate itself if the successor is missing any of its keys.
    """
    ordered = sorted(states, key=lambda state: (-state.fingerprint.revision, state.is_doubtful, state.is_partial))
    heads: list[KnownState] = []
    for number, state in enumerate(ordered):
        successors = (later for later in ordered[:number] if later.replaces(state, max_key_loss))
        furthest = next(successors, None)
        if furthest is None:
            heads.append(state)
        elif state.is_before_loss and not any(head.replaces(state, max_key_loss) for head in heads):
            # A series of small deletions must not hide the overall loss.
            heads.append(furthest)
            if missing_keys(furthest.fingerprint, state.fingerprint):
                heads.append(state)
    return heads


def without_suspicions(heads: Sequence[KnownState]) -> list[KnownState]:
    """Return only the first head if it descends from all the others and is not partial, empty or possibly from a clone.
    Otherwise, return all `heads`.

    In the first case, the others are heads only because many keys were deleted after them. That is only a suspected
    loss, and must not block a recovery that discards no writes.
    """
    is_newest = bool(heads) and not (heads[0].is_partial or heads[0].is_doubtful or heads[0].fingerprint.is_empty)
    return list(heads[:1] if is_newest and contained_in(heads[0], heads) >= set(heads) else heads)


def contained_in(head: KnownState, states: Sequence[KnownState]) -> set[KnownState]:
    """Return `head` and its direct and indirect ancestors among `states`."""
    contained = [head]
    for state in sorted(states, key=lambda state: -state.fingerprint.revision):
        if state is not head and any(later.relation_to(state).contains for later in contained):
            contained.append(state)
    return set(contained)
