"""Finds the best sources for a recovery by discarding every candidate whose data is contained in another candidate.
Those that remain are called heads, as in a git commit graph.

If only one remains, it is the correct choice. Otherwise, each may have data that the others are missing, and the
operator may have to choose. This module does no I/O.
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
    """The backup from which this data was rebuilt by applying a WAL or change archive, if any. It shows that the data
    descends from that backup even if the two have no write in common.
    """
    is_backup: bool = False
    """Whether this candidate is a backup. Each backup is normally compared with the next one, so a backup that was
    followed by a mass loss of keys would have been put on hold.
    """
    compared_since: int | None = None
    """The revision from which this host has checked each of its backups for data loss against the next one. Set only if
    this candidate is a backup taken by this host.
    """
    is_before_loss: bool = False
    """Whether this data is from before an unresolved data loss, that is, a history break or a mass deletion."""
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
    """Return the recovery candidates that no other candidate supersedes (the heads), starting with the highest
    revision. Of equal candidates, the first in `states` is normally kept.

    A series of small deletions must not hide a large loss. If a candidate is from before an unresolved data loss, it is
    therefore not enough for a head to supersede it through an intermediate candidate. In that case, the intermediate
    candidate is returned too. So is the older candidate if it has keys that the intermediate one is missing.
    """
    ordered = sorted(states, key=lambda state: (-state.fingerprint.revision, state.is_doubtful, state.is_partial))
    heads: list[KnownState] = []
    for number, state in enumerate(ordered):
        successors = (later for later in ordered[:number] if later.replaces(state, max_key_loss))
        furthest = next(successors, None)
        if furthest is None:
            heads.append(state)
        elif state.is_before_loss and not any(head.replaces(state, max_key_loss) for head in heads):
            # Small losses from one candidate to the next can add up to a large loss, so also keep the newest candidate
            # that directly supersedes this one.
            heads.append(furthest)
            if missing_keys(furthest.fingerprint, state.fingerprint):
                heads.append(state)
    return heads


def without_suspicions(heads: Sequence[KnownState]) -> list[KnownState]:
    """Drop older recovery candidates that were kept only because many keys were deleted after them.

    Such a deletion is only a suspected data loss, and must not block a recovery that discards no writes. If the first
    candidate in `heads` descends from all the others, it is therefore returned alone.

    All candidates are kept if the first one is partial, empty or possibly from a clone of the cluster.
    """
    is_newest = bool(heads) and not (heads[0].is_partial or heads[0].is_doubtful or heads[0].fingerprint.is_empty)
    return list(heads[:1] if is_newest and contained_in(heads[0], heads) >= set(heads) else heads)


def contained_in(head: KnownState, states: Sequence[KnownState]) -> set[KnownState]:
    """Return `head` and all entries of `states` that are earlier states of the same history. An entry is included if
    `head` contains it, either directly or through another included entry.
    """
    contained = [head]
    for state in sorted(states, key=lambda state: -state.fingerprint.revision):
        if state is not head and any(later.relation_to(state).contains for later in contained):
            contained.append(state)
    return set(contained)
