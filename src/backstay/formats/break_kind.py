"""Defines the kinds of history break, which is evidence that etcd may have lost data. A break places a backup on hold
to protect it from deletion, and its kind is encoded in the hold's reason field. See docs/formats/history.md.
"""

from enum import Enum

_BEFORE_KIND = "after this backup, "


class BreakKind(Enum):
    """The kind of evidence that etcd may have lost data after a backup (a history break).

    The names and values are stored with the backups, so they must never change. They are not kept secret, so they must
    not contain data from etcd.
    """

    WENT_BACK = "etcd went back to an earlier revision: it was emptied or restored"
    OTHER_HISTORY = "etcd has another history: it was emptied or restored"
    CHANGES_LOST = "etcd went back to an earlier state, and lacks changes that the archive has"
    KEYS_LOST = "etcd has lost many of its keys, more than `max_key_loss` allows"
    ALL_KEYS_LOST = "etcd has lost all keys of its users, more than `max_key_loss` allows"
    REVERTED = "the host that made it was reverted to an earlier state, and etcd may have gone back with it"
    NEW_HOSTS = "only new hosts were set up, which cannot tell whether etcd still has this data"

    @property
    def code(self) -> str:
        """The code for this kind of data loss in JSON, such as `went-back`.

        `CHANGES_LOST` uses the same code as `OTHER_HISTORY`, because backstay 0.9.0 would reject a new code.
        """
        if self is BreakKind.CHANGES_LOST:
            return BreakKind.OTHER_HISTORY.code
        return self.name.lower().replace("_", "-")

    @property
    def description(self) -> str:
        """The description used in messages. It is not stored, so its wording can change."""
        return _DESCRIPTIONS[self]

    @property
    def is_suspicion(self) -> bool:
        """Whether data loss is only suspected, because normal operation could produce the same evidence. A suspected
        loss still causes a backup to be retained.
        """
        return self is BreakKind.KEYS_LOST

    @property
    def is_deletion(self) -> bool:
        """Whether the data was lost only because keys were deleted, and etcd's revision history is intact. Restoring
        the keys resolves this kind of data loss.
        """
        return self in (BreakKind.KEYS_LOST, BreakKind.ALL_KEYS_LOST)


_DESCRIPTIONS = {
    BreakKind.WENT_BACK: "etcd was wiped or restored, and has reverted to an earlier revision",
    BreakKind.OTHER_HISTORY: "etcd was wiped or restored, so its history has diverged",
    BreakKind.CHANGES_LOST: "etcd has reverted to older data and is missing changes that were already archived",
    BreakKind.KEYS_LOST: "etcd has lost more keys than `max_key_loss` allows",
    BreakKind.ALL_KEYS_LOST: "etcd has lost all user keys, which exceeds `max_key_loss`",
    BreakKind.REVERTED: "the host that took the backup was rolled back, and etcd may have been rolled back with it",
    BreakKind.NEW_HOSTS: "all backup hosts are new, so they cannot verify that etcd still contains this backup's data",
}


def encode_hold_reason(kind: BreakKind) -> str:
    """Return the reason to store in the retention hold for a history break."""
    return _BEFORE_KIND + kind.value


def decode_hold_reason(reason: str) -> BreakKind:
    """Return the kind of data loss that is encoded in the `reason` of a retention hold. An unrecognised reason is
    treated as a confirmed loss (`OTHER_HISTORY`).
    """
    return next((kind for kind in BreakKind if reason.startswith(encode_hold_reason(kind))), BreakKind.OTHER_HISTORY)
