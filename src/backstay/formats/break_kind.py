"""The kinds of evidence that etcd may have lost data (history breaks), and how each kind is encoded in the reason field
of a retention hold. See docs/formats/history.md.
"""

from enum import Enum

_BEFORE_KIND = "after this backup, "


class BreakKind(Enum):
    """The kind of history break (evidence of data loss) that was detected after a backup.

    The names and values must never change, because they are stored. They are also public, so they must not contain data
    from etcd.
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
        """The identifier of this kind of data loss in JSON documents, such as `went-back`.

        `CHANGES_LOST` has no identifier of its own, because backstay 0.9.0 rejects identifiers that it does not know.
        It shares the identifier of `OTHER_HISTORY`.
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
        """Whether this history break is only a deletion of keys, with etcd's revision history intact. Such a break is
        resolved by restoring the keys.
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
    """Return the kind of history break encoded in the `reason` of a retention hold. An unknown reason is treated as a
    confirmed history break.
    """
    return next((kind for kind in BreakKind if reason.startswith(encode_hold_reason(kind))), BreakKind.OTHER_HISTORY)
