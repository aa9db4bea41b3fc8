"""A break: a state that does not continue the backup before it, or has lost most of its keys. Pure.

The last backup before a break may be the only copy of the lost data. So it is kept until a person has decided.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import LASTING, Fingerprint, KeyKind
from backstay.history.relation import may_continue, missing_keys
from backstay.policy.key_loss import MAX_KEY_LOSS


class BreakKind(Enum):
    """What has happened. The texts become public reasons of holds, so they have nothing of etcd's data."""

    WENT_BACK = "etcd went back to an earlier revision: it was emptied or restored"
    OTHER_HISTORY = "etcd has another history: it was emptied or restored"
    KEYS_LOST = "etcd has lost many of its keys"


@dataclass(frozen=True, slots=True)
class Break:
    """A break, and the numbers that show it."""

    kind: BreakKind
    evidence: str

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
    return state.keys is None or state.keys.count(*LASTING) >= (1 - max_key_loss) * recovery.keys


def has_lost_keys(state: Fingerprint, earlier: Fingerprint, max_key_loss: float = MAX_KEY_LOSS) -> bool:
    """Whether `state`, which continues `earlier`, lacks more than this share of its lasting keys, or all keys of its users."""
    if state.keys is None or max_key_loss >= 1:
        return False
    if earlier.keys is None:  # backstay 0.3.0 has made the backup, and did not note which keys expire
        return len(state.keys.hashes) < (1 - max_key_loss) * (earlier.key_count or 0)
    if earlier.keys.count(KeyKind.USER) and not state.keys.count(KeyKind.USER):
        return True
    lasting = earlier.keys.count(*LASTING)
    allowed = max_key_loss * lasting
    if lasting - state.keys.lasting_since(earlier.revision) <= allowed:
        return False  # the usual case, which needs no set of all keys
    return (missing_keys(state, earlier) or 0) > allowed
