"""Detects history breaks, in which etcd's data no longer follows on from the previous backup or many keys have
disappeared.

The last backup before a break may be the only copy of the lost data, so it is kept on hold until the loss is resolved
or accepted. This module does no I/O.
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
        """Whether etcd's revision history has diverged from the backup. If so, etcd has also diverged from any later
        backups of the old history.
        """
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
    """Check whether etcd has lost data since a backup. `backup` and `state` are fingerprints (revisions and hashes) of
    the backup and of etcd's later data. Return the evidence of loss, or None if nothing was lost or an operator
    accepted the loss during a recovery.

    `backup_id` identifies the backup in the records of recoveries (see `RecoveryRecord.covers`). It is the backup's ID
    in a repository or the digest of its file. If it is empty, recoveries are ignored. `between` contains the key counts
    of the intervening backups (see `has_lost_keys`).
    """
    if backup.is_empty:
        return None
    if may_continue(state, backup):
        # etcd's history follows on from the backup, so any missing keys were not discarded by a recovery. There is no
        # need to check for one.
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
    """Return a history break (evidence of data loss) if the key count has dropped too far since an earlier backup. Use
    this if only that backup's key count (`keys`) is known.
    """
    if keys is None or state.counted_keys is None or not has_fallen(keys, state.counted_keys, max_key_loss):
        return None
    kind = BreakKind.ALL_KEYS_LOST if state.is_empty else BreakKind.KEYS_LOST
    return Break(kind, f"the number of user keys dropped from {keys} to {state.counted_keys}")


def continues_whole(state: Fingerprint, older: Fingerprint, max_key_loss: float) -> bool:
    """Check whether etcd's data (`state`) developed from an earlier state (`older`) through normal writes alone,
    without losing many keys. Return False if the earlier state is empty.
    """
    if older.is_empty or state.recoveries_since(older):
        return False
    return compare(state, older).contains and not has_lost_keys(state, older, max_key_loss)


def has_returned_to(state: Fingerprint, held: Fingerprint, since: Iterable[Fingerprint], max_key_loss: float) -> bool:
    """Check whether the data that etcd appeared to lose is back. `held` is the backup that was put on hold because of
    the loss, `state` is etcd's current data, and `since` lists the backups taken in between.

    Revision numbers alone do not show this, because a member that was restored from an old disk eventually reaches the
    lost revision numbers again. Once it has compacted those revisions, it appears to follow on from the backup even
    though the data is still lost. After a compaction, the data therefore counts as back only in these cases:

    * etcd contains the backup's last write to a user key.
    * One of the lost writes has reappeared, and no key that would need restoring was created after that write.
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
    """Append the evidence for a newly detected data loss (history break) to the last finding in `open_breaks`, which
    lists the unresolved losses, oldest first.

    These findings are built from retention holds, which are stored unencrypted and so may omit the evidence.
    """
    if new is None or not open_breaks:
        return tuple(open_breaks)
    *older, last = open_breaks
    return (*older, replace(last, evidence=f"{last.evidence}; {new.evidence}"))


def revert_break(state: Fingerprint, forgotten_id: str, name: str, max_key_loss: float) -> Break | None:
    """Return evidence of data loss (a history break) for a host that has no record of a backup that it took, which
    means that the host was rolled back. `name` is the name of that backup.

    Return None if a recovery explains why the record is missing.
    """
    if is_accepted(state, forgotten_id, max_key_loss):
        return None
    return Break(BreakKind.REVERTED, f"it has no record of its own backup {name}")


def is_accepted(state: Fingerprint, backup_id: str, max_key_loss: float, since: Fingerprint | None = None) -> bool:
    """Check whether a deliberate recovery explains why etcd differs from a backup.

    It does if the backup was available as a source for the recovery, and etcd still contains the recovered data.
    `since` is the backup's fingerprint (its revisions and record hashes), if known.
    """
    recoveries = state.recoveries if since is None else state.recoveries_since(since)
    # Check every recovery, not just the last. The backup may have been known to an earlier recovery but not to a later
    # one.
    is_covered = any(recovery.covers(backup_id) for recovery in recoveries)
    return is_covered and has_data_of(state, recoveries[-1], max_key_loss)


def deciding_recovery(state: Fingerprint, backup_id: str) -> RecoveryRecord:
    """Return the first recovery in `state` that considered the given backup as a source, or the last recovery if none
    did.

    Callers use this recovery to tell production hosts from spare machines: a production host was already backing up the
    cluster before the recovery. A later recovery would not work for this test, because a spare machine that was
    recovered twice has backups from before its second recovery.
    """
    return next((recovery for recovery in state.recoveries if recovery.covers(backup_id)), state.recoveries[-1])


def is_released_by_recovery(state: Fingerprint, backup_id: str, max_key_loss: float, *, is_new_host: bool) -> bool:
    """Check whether a recovery allows a backup to expire even though it was never compared with a later backup. Two
    conditions must be met:

    * The recovery either preserved the backup's data or explicitly discarded it.
    * etcd still contains the recovered data.

    If this host took no backups before the recovery (`is_new_host`), the data must have been preserved. Such a host may
    be a spare machine, and data that was discarded there may still be in use in production.
    """
    is_decided = any(
        backup_id in recovery.continued or (not is_new_host and backup_id in recovery.given_up)
        for recovery in state.recoveries
    )
    return is_decided and has_data_of(state, state.recoveries[-1], max_key_loss)


def ends_suspicion(state: Fingerprint, held_id: str, held: Fingerprint | None, max_key_loss: float) -> bool:
    """Check whether a recovery has resolved a suspected loss of keys, so that the retention hold on the backup
    `held_id` can be lifted.

    The loss is resolved if the recovery restored the keys or rolled etcd back to before that backup. A recovery that
    kept etcd's data as it was does not resolve it, because the keys are still missing.

    `held` is this host's summary (fingerprint) of the backup's data, if it has one. The summary is needed because the
    recovery may have run on another host that cannot access this repository.
    """
    if is_released_by_recovery(state, held_id, max_key_loss, is_new_host=False):
        return True
    if held is None or not is_accepted(state, held_id, max_key_loss, since=held):
        return False
    return not may_continue(state, held) or has_keys_back(state, held, max_key_loss)


def has_data_of(state: Fingerprint, recovery: RecoveryRecord, max_key_loss: float) -> bool:
    """Check whether etcd still contains the data that `recovery` restored. The data counts as present unless the number
    of keys has since dropped by more than the fraction `max_key_loss`.
    """
    if state.keys is None:
        return True
    if recovery.counted_keys is not None and state.counted_keys is not None:
        return state.counted_keys >= (1 - max_key_loss) * recovery.counted_keys
    of_users = recovery.keys - state.keys.count(KeyKind.BUILT_IN)  # `recovery.keys` includes the built-in keys.
    return state.keys.count(KeyKind.USER) >= (1 - max_key_loss) * of_users
