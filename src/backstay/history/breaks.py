"""Detects history breaks, in which etcd's data no longer follows on from the previous backup or many keys have
disappeared.

The last backup before a break may be the only copy of the lost data, so it is kept on hold until an operator decides
what to do. This module does no I/O.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from backstay.errors.findings import Finding
from backstay.formats.break_kind import BreakKind
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import Fingerprint, KeyKind
from backstay.history.key_loss import KeyCount, describe_fall, has_fallen, has_keys_back, has_lost_keys
from backstay.history.relation import compare, has_revision_of, last_common_write, may_continue, missing_keys


@dataclass(frozen=True, slots=True)
class Break:
    """A history break (evidence that etcd lost data), with a description of the supporting figures."""

    kind: BreakKind
    evidence: str

    @property
    def has_left_history(self) -> bool:
        """Whether etcd has diverged from the backup's revision history, and therefore also from later backups of that history."""
        return self.kind in (BreakKind.WENT_BACK, BreakKind.OTHER_HISTORY, BreakKind.CHANGES_LOST)

    def __str__(self) -> str:
        return f"{self.kind.description} ({self.evidence})"


def find_break(
    state: Fingerprint,
    backup: Fingerprint,
    backup_id: str,
    max_key_loss: float,
    between: Iterable[KeyCount] = (),
) -> Break | None:
    """Return the history break between `backup` and the later fingerprint `state`, or None if there is none or an
    operator accepted it in a recovery.

    `backup_id` has the format that `RecoveryRecord.covers` expects. If it is empty, recoveries are not taken into
    account. `between` is passed to `has_lost_keys`.
    """
    if backup.is_empty:
        return None
    if may_continue(state, backup):
        # A recovery that continues the backup's history did not discard any of its data, so it cannot explain missing
        # keys.
        if not has_lost_keys(state, backup, max_key_loss, between):
            return None
        return Break(BreakKind.ALL_KEYS_LOST if state.is_empty else BreakKind.KEYS_LOST, describe_fall(state, backup))
    if is_accepted(state, backup_id, max_key_loss, since=backup):
        return None
    evidence = f"revision {backup.revision} before, {state.revision} now"
    if (missing := missing_keys(state, backup)) is not None:
        evidence += f"; {missing} of {backup.key_count} keys are missing"
    return Break(BreakKind.WENT_BACK if state.revision < backup.revision else BreakKind.OTHER_HISTORY, evidence)


def find_fall(state: Fingerprint, keys: int | None, max_key_loss: float) -> Break | None:
    """Return a history break if the key count has dropped too far since a backup for which only the count (`keys`) is known."""
    if keys is None or state.counted_keys is None or not has_fallen(keys, state.counted_keys, max_key_loss):
        return None
    kind = BreakKind.ALL_KEYS_LOST if state.is_empty else BreakKind.KEYS_LOST
    return Break(kind, f"the number of user keys dropped from {keys} to {state.counted_keys}")


def continues_whole(state: Fingerprint, older: Fingerprint, max_key_loss: float) -> bool:
    """Check whether etcd went from `older` to `state` through normal writes alone, without losing many keys. Return
    False if `older` is empty.
    """
    if older.is_empty or state.recoveries_since(older):
        return False
    return compare(state, older).contains and not has_lost_keys(state, older, max_key_loss)


def has_returned_to(state: Fingerprint, held: Fingerprint, since: Iterable[Fingerprint], max_key_loss: float) -> bool:
    """Check whether etcd again contains the data of `held`, a backup on hold for a history break. `since` lists the
    backups in between.

    A member that was restored from an old disk can also appear to continue the backup, once it has passed the lost
    revisions and compacted them. After a compaction, one of the following must therefore be true:

    * `state` contains the backup's last write to a user key.
    * `state` has regained a lost write, and the backup has no user key that was created after that write.
    """
    if held.keys is None or not continues_whole(state, held, max_key_loss):
        return False
    if has_revision_of(state, held):
        return True
    keys = held.keys
    common = last_common_write(state, held)
    modified_later = {key for key, revision in zip(keys.hashes, keys.mod_revisions, strict=True) if revision > common}
    if modified_later.isdisjoint(keys.hashes_of(KeyKind.USER, KeyKind.USER_EXPIRING)):
        return True
    created_later = {key for key, revision in zip(keys.hashes, keys.create_revisions, strict=True) if revision > common}
    has_regained = common > max((last_common_write(later, held) for later in since), default=common)
    return has_regained and created_later.isdisjoint(key for key, _ in keys.followed_keys())


def with_evidence(open_breaks: Sequence[Finding], new: Break | None) -> tuple[Finding, ...]:
    """Append the evidence for the `new` history break to the last of `open_breaks`, which are ordered oldest first.

    The stored holds do not include this evidence because they are not encrypted.
    """
    if new is None or not open_breaks:
        return tuple(open_breaks)
    *older, last = open_breaks
    return (*older, replace(last, evidence=f"{last.evidence}; {new.evidence}"))


def revert_break(state: Fingerprint, forgotten_id: str, name: str, max_key_loss: float) -> Break | None:
    """Return the history break for a host that was rolled back and therefore has no record of its own backup `name`.
    Return None if a recovery accounts for that backup.
    """
    if is_accepted(state, forgotten_id, max_key_loss):
        return None
    return Break(BreakKind.REVERTED, f"it has no record of its own backup {name}")


def is_accepted(state: Fingerprint, backup_id: str, max_key_loss: float, since: Fingerprint | None = None) -> bool:
    """Check whether a backup existed when an operator confirmed a recovery, and etcd still contains the recovered data.

    If so, etcd is expected to have diverged from that backup. `since` is the backup's fingerprint, if known.
    """
    recoveries = state.recoveries if since is None else state.recoveries_since(since)
    # Check every recovery, because a later one may not have seen a backup that an earlier one accounted for.
    is_covered = any(recovery.covers(backup_id) for recovery in recoveries)
    return is_covered and has_data_of(state, recoveries[-1], max_key_loss)


def deciding_recovery(state: Fingerprint, backup_id: str) -> RecoveryRecord:
    """Return the first recovery in `state` that considered the given backup, or the last recovery if none did.

    A host may act on that recovery only if it backed up the cluster before the recovery. Using the first recovery
    excludes a spare machine that has been recovered twice. Such a machine has backups from before its second recovery,
    but is not the production cluster.
    """
    return next((recovery for recovery in state.recoveries if recovery.covers(backup_id)), state.recoveries[-1])


def is_released_by_recovery(state: Fingerprint, backup_id: str, max_key_loss: float, *, is_new_host: bool) -> bool:
    """Check whether a recovery allows an uncompared backup to expire. The recovery must have preserved or explicitly
    discarded the backup's data, and etcd must still contain the recovered data.

    If `is_new_host` is set, this host took no backups before the recovery, and a decision to discard the data does not
    count. The host may be a spare machine, and production may still have that data.
    """
    is_decided = any(
        backup_id in recovery.continued or (not is_new_host and backup_id in recovery.given_up)
        for recovery in state.recoveries
    )
    return is_decided and has_data_of(state, state.recoveries[-1], max_key_loss)


def ends_suspicion(state: Fingerprint, held_id: str, held: Fingerprint | None, max_key_loss: float) -> bool:
    """Check whether a recovery resolves the hold on a backup with a suspected loss of keys.

    The recovery must have restored the keys or rolled etcd back to before that backup. If it discarded nothing, the
    keys are still missing and the hold remains. `held` is the backup's fingerprint, if this host has it. It is needed
    because the recovery may have run on another host that cannot access this repository.
    """
    if is_released_by_recovery(state, held_id, max_key_loss, is_new_host=False):
        return True
    if held is None or not is_accepted(state, held_id, max_key_loss, since=held):
        return False
    return not may_continue(state, held) or has_keys_back(state, held, max_key_loss)


def has_data_of(state: Fingerprint, recovery: RecoveryRecord, max_key_loss: float) -> bool:
    """Check whether etcd still contains the data restored by `recovery`, meaning that it has not lost more keys than
    `max_key_loss` allows.
    """
    if state.keys is None:
        return True
    if recovery.counted_keys is not None and state.counted_keys is not None:
        return state.counted_keys >= (1 - max_key_loss) * recovery.counted_keys
    of_users = recovery.keys - state.keys.count(KeyKind.BUILT_IN)  # `recovery.keys` includes the built-in keys.
    return state.keys.count(KeyKind.USER) >= (1 - max_key_loss) * of_users
