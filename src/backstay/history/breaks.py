"""Finds a break: a state of etcd that does not continue the backup before it, or that has lost many keys. Pure.

The last backup before a break may be the only copy of the lost data. So it is held until a person has decided.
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
    """A break, and the numbers that show it."""

    kind: BreakKind
    evidence: str

    @property
    def has_left_history(self) -> bool:
        """Whether etcd has left the history of the backup, and so also that of the later backups in it."""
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
    """The break between `backup` and the later `state`; None if there is none, or if a person has chosen it in a recovery.

    `backup_id` is as `RecoveryRecord.covers` takes it; if it is empty, no recovery explains a break. `between` is as in
    `has_lost_keys`.
    """
    if backup.is_empty:
        return None
    if may_continue(state, backup):
        # A recovery that continues the backup has discarded nothing of it, so it does not explain missing keys.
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
    """The break after a backup of which only the number of counted `keys` is known."""
    if keys is None or state.counted_keys is None or not has_fallen(keys, state.counted_keys, max_key_loss):
        return None
    kind = BreakKind.ALL_KEYS_LOST if state.is_empty else BreakKind.KEYS_LOST
    return Break(kind, f"the number of user keys dropped from {keys} to {state.counted_keys}")


def continues_whole(state: Fingerprint, older: Fingerprint, max_key_loss: float) -> bool:
    """Whether etcd went from `older` to `state` by writes alone, and has not lost many keys."""
    if older.is_empty or state.recoveries_since(older):
        return False
    return compare(state, older).contains and not has_lost_keys(state, older, max_key_loss)


def has_returned_to(state: Fingerprint, held: Fingerprint, since: Iterable[Fingerprint], max_key_loss: float) -> bool:
    """Whether `state` contains the backup that is `held` for a break. `since` has the backups between the two.

    An old disk may seem to continue the backup too, once it has passed and compacted the lost revisions. So after a compaction,
    `state` must show the last write of a user. Or it has regained a lost write, and no key of a user was created after that one.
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
    """The findings about holds, oldest first, with the numbers of the `new` break. A hold is public, so it lacks these."""
    if new is None or not open_breaks:
        return tuple(open_breaks)
    *older, last = open_breaks
    return (*older, replace(last, evidence=f"{last.evidence}; {new.evidence}"))


def revert_break(state: Fingerprint, forgotten_id: str, name: str, max_key_loss: float) -> Break | None:
    """The break of a host that does not remember its own backup `name`; None if a recovery has decided about that backup."""
    if is_accepted(state, forgotten_id, max_key_loss):
        return None
    return Break(BreakKind.REVERTED, f"it has no record of its own backup {name}")


def is_accepted(state: Fingerprint, backup_id: str, max_key_loss: float, since: Fingerprint | None = None) -> bool:
    """Whether a backup existed when a person confirmed a recovery, and `state` still has the data of that recovery.

    Then it is no news that etcd has left the history of that backup. `since` is the fingerprint of the backup, if it is known.
    """
    recoveries = state.recoveries if since is None else state.recoveries_since(since)
    # A later recovery may not have seen a backup about which an earlier one has decided.
    is_covered = any(recovery.covers(backup_id) for recovery in recoveries)
    return is_covered and has_data_of(state, recoveries[-1], max_key_loss)


def deciding_recovery(state: Fingerprint, backup_id: str) -> RecoveryRecord:
    """The first recovery of `state` that has seen a backup, or else its last one.

    Only a host that made backups of that cluster before it may act on the decision. A spare machine has backups from before its
    second recovery, but these do not make it production.
    """
    return next((recovery for recovery in state.recoveries if recovery.covers(backup_id)), state.recoveries[-1])


def is_released_by_recovery(state: Fingerprint, backup_id: str, max_key_loss: float, *, is_new_host: bool) -> bool:
    """Whether a recovery has read or named a backup that nothing else was compared with, so that this backup may expire.

    A host that made no backups before the recovery may be a spare machine. What it gives up, production may still have.
    """
    is_decided = any(
        backup_id in recovery.continued or (not is_new_host and backup_id in recovery.given_up)
        for recovery in state.recoveries
    )
    return is_decided and has_data_of(state, state.recoveries[-1], max_key_loss)


def ends_suspicion(state: Fingerprint, held_id: str, held: Fingerprint | None, max_key_loss: float) -> bool:
    """Whether a recovery has brought back the keys of a backup that is held on suspicion, or has gone back before that backup.

    A recovery that discards nothing leaves the keys missing, so the hold stays. `held` is the fingerprint of the backup, if this
    host remembers it: the recovery may have run on another host, which does not see this repository.
    """
    if is_released_by_recovery(state, held_id, max_key_loss, is_new_host=False):
        return True
    if held is None or not is_accepted(state, held_id, max_key_loss, since=held):
        return False
    return not may_continue(state, held) or has_keys_back(state, held, max_key_loss)


def has_data_of(state: Fingerprint, recovery: RecoveryRecord, max_key_loss: float) -> bool:
    """Whether `state`, which `recovery` has made, has not lost most of its keys since."""
    if state.keys is None:
        return True
    if recovery.counted_keys is not None and state.counted_keys is not None:
        return state.counted_keys >= (1 - max_key_loss) * recovery.counted_keys
    of_users = recovery.keys - state.keys.count(KeyKind.BUILT_IN)  # `keys` includes the built-in ones
    return state.keys.count(KeyKind.USER) >= (1 - max_key_loss) * of_users
