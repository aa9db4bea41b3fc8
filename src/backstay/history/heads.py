"""Finds the states that no other state contains, as git finds the heads among commits. Pure.

If one is left, it is the right one. If several are left, each has data that the others lack, and only a person can choose.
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
    """A state of an etcd that a recovery could use, and what is known about its origin."""

    fingerprint: Fingerprint
    base: Fingerprint | None = None
    """The backup from which a log or an archive leads to this state. That proves their relation even without a witness."""
    is_backup: bool = False
    """Whether it is a backup. Then a loss of keys between it and the next backup has caused a hold."""
    compared_since: int | None = None
    """For a backup of this host: the revision from which on the host has compared each backup with the next."""
    is_before_loss: bool = False
    """Whether a break or a mass deletion follows, about which nobody has decided."""
    is_partial: bool = False
    """Whether records may be missing, as in a salvage. A key that it lacks may never have been deleted."""
    is_doubtful: bool = False
    """Whether it may belong to a clone of the cluster. Then it replaces nothing."""

    @cached_property
    def _relations(self) -> dict[KnownState, Relation]:
        """The results of `relation_to`. This is not a field, so that it is not sent to other hosts."""
        return {}

    def relation_to(self, other: KnownState) -> Relation:
        """What this state is to `other`, as `compare` finds it. It is computed once."""
        if other not in self._relations:
            relation = compare(self.fingerprint, other.fingerprint)
            if relation is Relation.UNKNOWN and self.base and compare(self.base, other.fingerprint).contains:
                relation = Relation.AHEAD
            self._relations[other] = relation
        return self._relations[other]

    def replaces(self, other: KnownState, max_key_loss: float) -> bool:
        """Whether nobody would choose `other` instead of this state."""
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
    """The states that no other one replaces, the highest revision first. Of equal states, the first in `states` stays."""
    ordered = sorted(states, key=lambda state: (-state.fingerprint.revision, state.is_doubtful, state.is_partial))
    heads: list[KnownState] = []
    for number, state in enumerate(ordered):
        successors = (later for later in ordered[:number] if later.replaces(state, max_key_loss))
        furthest = next(successors, None)
        if furthest is None:
            heads.append(state)
        elif state.is_before_loss and not any(head.replaces(state, max_key_loss) for head in heads):
            # Several small steps must not hide the loss.
            heads.append(furthest)
            if missing_keys(furthest.fingerprint, state.fingerprint):
                heads.append(state)
    return heads


def without_suspicions(heads: Sequence[KnownState]) -> list[KnownState]:
    """The first of `heads` alone, if the cluster went to it from all others; otherwise all of them.

    The others are then heads only because many keys were deleted after them. That is a suspicion, which must not stop a recovery
    that discards no write.
    """
    is_newest = bool(heads) and not (heads[0].is_partial or heads[0].is_doubtful or heads[0].fingerprint.is_empty)
    return list(heads[:1] if is_newest and contained_in(heads[0], heads) >= set(heads) else heads)


def contained_in(head: KnownState, states: Sequence[KnownState]) -> set[KnownState]:
    """`head`, and those of `states` from which the cluster went to it, directly or through the others."""
    contained = [head]
    for state in sorted(states, key=lambda state: -state.fingerprint.revision):
        if state is not head and any(later.relation_to(state).contains for later in contained):
            contained.append(state)
    return set(contained)
