"""The kinds of breaks, as a hold stores them (docs/formats/history.md)."""

from enum import Enum

_BEFORE_KIND = "after this backup, "


class BreakKind(Enum):
    """What has happened after a backup. Names and texts are stored and public: they never change, and have none of etcd's data."""

    WENT_BACK = "etcd went back to an earlier revision: it was emptied or restored"
    OTHER_HISTORY = "etcd has another history: it was emptied or restored"
    CHANGES_LOST = "etcd went back to an earlier state, and lacks changes that the archive has"
    KEYS_LOST = "etcd has lost many of its keys, more than `max_key_loss` allows"
    ALL_KEYS_LOST = "etcd has lost all keys of its users, more than `max_key_loss` allows"
    REVERTED = "the host that made it was reverted to an earlier state, and etcd may have gone back with it"
    NEW_HOSTS = "only new hosts were set up, which cannot tell whether etcd still has this data"

    @property
    def code(self) -> str:
        """The word for it in a document, such as `went-back`. 0.9.0 refuses other words than its own."""
        if self is BreakKind.CHANGES_LOST:
            return BreakKind.OTHER_HISTORY.code
        return self.name.lower().replace("_", "-")

    @property
    def description(self) -> str:
        """The text for messages, which can change because it is not stored."""
        return _DESCRIPTIONS[self]

    @property
    def is_suspicion(self) -> bool:
        """Whether this may also be ordinary life. A suspicion keeps a backup, and does nothing else."""
        return self is BreakKind.KEYS_LOST

    @property
    def is_deletion(self) -> bool:
        """Whether etcd has kept its history, so that the break is over when the keys are back."""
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
    """The reason of the hold for a break."""
    return _BEFORE_KIND + kind.value


def decode_hold_reason(reason: str) -> BreakKind:
    """The kind of break that the stored `reason` of a hold names. An unknown reason counts as a proven break."""
    return next((kind for kind in BreakKind if reason.startswith(encode_hold_reason(kind))), BreakKind.OTHER_HISTORY)
