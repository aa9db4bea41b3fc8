"""The file `NAME.hold` beside a plain backup (docs/formats/history.md). Only this module knows its words.

    after this backup, etcd has lost many of its keys, ...      the reason; a person may write anything
    most keys are back                                          after a restore; later `all keys are back since TIME`

Hosts with earlier releases share the folder, and take any second line for a restore. So a new fact needs a file of its own.
"""

from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from backstay.formats.break_kind import BreakKind, decode_hold_reason, encode_hold_reason

_MOSTLY_BACK = "most keys are back"
_ALL_BACK = "all keys are back since "


class HoldFile(NamedTuple):
    """The content of the file. `kind` is None if a person has made it."""

    reason: str
    kind: BreakKind | None
    has_most_keys_back: bool = False
    all_back_since: datetime | None = None

    @classmethod
    def of_break(cls, kind: BreakKind, evidence: str) -> HoldFile:
        """A new hold."""
        return cls(f"{encode_hold_reason(kind)} ({evidence})", kind)

    @property
    def is_suspicion(self) -> bool:
        """Whether it rests only on the number of keys."""
        return self.kind is not None and self.kind.is_suspicion

    @property
    def is_for_deletion(self) -> bool:
        """Whether it ends when the keys are back."""
        return self.kind is not None and self.kind.is_deletion


def encode_hold_file(hold: HoldFile) -> bytes:
    """The bytes of the file."""
    text = f"{hold.reason}\n"
    if hold.all_back_since is not None:
        text += f"{_ALL_BACK}{hold.all_back_since:%Y-%m-%dT%H:%M:%SZ}\n"
    elif hold.has_most_keys_back:
        text += f"{_MOSTLY_BACK}\n"
    return text.encode()


def decode_hold_file(content: bytes) -> HoldFile:
    """Any content is a hold. A line that this release does not know ends nothing."""
    reason, _, progress = content.decode(errors="replace").strip().partition("\n")
    kind = decode_hold_reason(reason)
    since = None
    with suppress(ValueError):
        since = datetime.strptime(progress, f"{_ALL_BACK}%Y-%m-%dT%H:%M:%S%z")
    return HoldFile(
        reason=reason,
        kind=kind if reason.startswith(encode_hold_reason(kind)) else None,
        has_most_keys_back=progress == _MOSTLY_BACK or since is not None,
        all_back_since=since,
    )
