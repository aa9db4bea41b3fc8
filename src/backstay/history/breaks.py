"""A break: a state that does not continue the backup before it, or has lost most of its keys. Pure.

The last backup before a break may be the only copy of the lost data. So it is kept until a person has decided.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum

from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import Fingerprint, KeyKind
from backstay.history.relation import may_continue, missing_keys
from backstay.policy.key_loss import MAX_KEY_LOSS


class BreakKind(Enum):
    """What has happened. The texts become public reasons of holds, so they have nothing of etcd's data."""

    WENT_BACK = "etcd went back to an earlier revision: it was emptied or restored"
    OTHER_HISTORY = "etcd has another history: it was emptied or restored"
    KEYS_LOST = "etcd has lost many of its keys, more than `max_key_loss` allows"
    REVERTED = "the host that made it was reverted to an earlier state, and etcd may have gone back with it"


@dataclass(frozen=True, slots=True)
class Break:
    """A break, and the numbers that show it."""

    kind: BreakKind
    evidence: str

    @property
    def has_left_history(self) -> bool:
        """Whether etcd has left the history of the backup, and so also that of the later backups in it."""
        return self.kind in (BreakKind.WENT_BACK, BreakKind.OTHER_HISTORY)

    def __str__(self) -> str:
        return f"{self.kind.value} ({self.evidence})"


def find_break(
    state: Fingerprint, backup: Fingerprint, backup_id: str, max_key_loss: float = MAX_KEY_LOSS
) -> Break | None:
    """The break between `backup` and the later `state`; None if there is none, or if a recovery has made it.

    `backup_id` is as `RecoveryRecord.covers` takes it.
    """
    if backup.is_empty or is_accepted(state, backup_id, max_key_loss, since=backup):
        return None
    if state.revision < backup.revision:
        kind = BreakKind.WENT_BACK
    elif not may_continue(state, backup):
        kind = BreakKind.OTHER_HISTORY
    elif has_lost_keys(state, backup, max_key_loss):
        kind = BreakKind.KEYS_LOST
    else:
        return None
    evidence = f"revision {backup.revision} then, {state.revision} now"
    if (missing := missing_keys(state, backup)) is not None:
        evidence += f"; {missing} of {backup.key_count} keys are missing"
    return Break(kind, evidence)


def revert_break(state: Fingerprint, forgotten_id: str, name: str, max_key_loss: float) -> Break | None:
    """The break of a host that does not remember its own backup `name`; None if a recovery has decided about that backup."""
    if is_accepted(state, forgotten_id, max_key_loss):
        return None
    return Break(BreakKind.REVERTED, f"it does not remember its own backup {name}")


def is_accepted(state: Fingerprint, backup_id: str, max_key_loss: float, since: Fingerprint | None = None) -> bool:
    """Whether a recovery has decided about a backup, and `state` still has the data of that recovery.

    `since` is the fingerprint of the backup, if it is known.
    """
    recoveries = state.recoveries if since is None else state.recoveries_since(since)
    # A later recovery may not have seen a backup about which an earlier one has decided.
    is_covered = any(recovery.covers(backup_id) for recovery in recoveries)
    return is_covered and has_data_of(state, recoveries[-1], max_key_loss)


def has_data_of(state: Fingerprint, recovery: RecoveryRecord, max_key_loss: float) -> bool:
    """Whether `state`, which `recovery` has made, has not lost most of its keys since."""
    if state.keys is None:
        return True
    of_users = recovery.keys - state.keys.count(KeyKind.BUILT_IN)  # the record counts the built-in keys too
    return state.keys.count(KeyKind.USER) >= (1 - max_key_loss) * of_users


def has_lost_keys(state: Fingerprint, earlier: Fingerprint, max_key_loss: float = MAX_KEY_LOSS) -> bool:
    """Whether `state`, which continues `earlier`, has lost more than this share of the lasting keys that users wrote.

    Either their number has fallen by that share, or that share is gone of those which had lived through the backup before
    `earlier`. So Jobs that replace Jobs are no loss.
    """
    if state.keys is None or max_key_loss >= 1:
        return False
    if earlier.keys is None:  # backstay 0.3.0 has made the backup, and did not note which keys expire
        return len(state.keys.hashes) < (1 - max_key_loss) * (earlier.key_count or 0)
    count = earlier.keys.count(KeyKind.USER)
    if count - state.keys.count(KeyKind.USER) > max_key_loss * count:
        return True
    settled = earlier.keys.user_keys_at(earlier.previous_revision)
    allowed = max_key_loss * len(settled)
    if not settled or len(settled) - len(state.keys.user_keys_at(earlier.previous_revision)) <= allowed:
        return False  # the usual case, which needs no set of all keys
    return len(set(settled).difference(state.keys.hashes)) > allowed


def with_previous_revision(state: Fingerprint, earlier: Sequence[Fingerprint], *, continues: bool) -> Fingerprint:
    """`state` as a backup after the `earlier` ones, the last of which it may continue.

    A recovery ages no key, and makes none young: those that had lived through two backups before it still have.
    """
    if earlier and state.recoveries_since(earlier[-1]):
        settled = max(backup.previous_revision for backup in earlier)
        return replace(state, previous_revision=min(settled, state.recoveries[-1].source_revision))
    return replace(state, previous_revision=earlier[-1].revision) if earlier and continues else state
