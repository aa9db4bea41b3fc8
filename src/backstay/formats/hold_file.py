"""Encodes and decodes `NAME.hold`, the file that protects a plain-file backup from deletion (docs/formats/history.md).

The first line is the reason for the hold, such as `after this backup, etcd has lost many of its keys, ...`. An operator
can write any text there. A second line is added once the keys are restored: `most keys are back`, and later
`all keys are back since TIME`.

Only this module and `break_kind` define the wording. New information must go in a separate file, because hosts running
older releases may share the directory and interpret any second line as a restore.
"""

from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from backstay.formats.break_kind import BreakKind, decode_hold_reason, encode_hold_reason

_MOSTLY_BACK = "most keys are back"
_ALL_BACK = "all keys are back since "


class HoldFile(NamedTuple):
    """The contents of a retention hold file. `kind` is None if an operator created the hold."""

    reason: str
    kind: BreakKind | None
    has_most_keys_back: bool = False
    all_back_since: datetime | None = None

    @classmethod
    def of_break(cls, kind: BreakKind, evidence: str) -> HoldFile:
        """Create a retention hold for a history break."""
        return cls(f"{encode_hold_reason(kind)} ({evidence})", kind)

    @property
    def is_suspicion(self) -> bool:
        """Whether the backup is on hold only because the key count dropped, so that data loss is suspected but not confirmed."""
        return self.kind is not None and self.kind.is_suspicion

    @property
    def is_for_deletion(self) -> bool:
        """Whether the retention hold was placed because keys were deleted. It is lifted some time after the keys are restored."""
        return self.kind is not None and self.kind.is_deletion


def encode_hold_file(hold: HoldFile) -> bytes:
    """Serialise a retention hold file."""
    text = f"{hold.reason}\n"
    if hold.all_back_since is not None:
        text += f"{_ALL_BACK}{hold.all_back_since:%Y-%m-%dT%H:%M:%SZ}\n"
    elif hold.has_most_keys_back:
        text += f"{_MOSTLY_BACK}\n"
    return text.encode()


def decode_hold_file(content: bytes) -> HoldFile:
    """Parse a retention hold file. The file protects its backup from deletion whatever it contains, so an unrecognised
    line does not lift the hold.
    """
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
