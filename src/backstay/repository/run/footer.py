"""The footer of a data file: a final frame that contains a summary and the frame index as compressed JSON
(docs/formats/repository.md, section 5).
"""

import json
from dataclasses import dataclass
from typing import Any, NamedTuple

from backstay.crypto.object_encryption import ObjectClass, damaged
from backstay.crypto.signatures import parse_object
from backstay.repository import object_names
from backstay.repository.compression import LARGEST_CONTENT, pack, unpack
from backstay.repository.document_fields import Fields

_MOST = 1 << 32
_DIGEST = "([0-9a-f]{64})?"


class FrameIndex(NamedTuple):
    """The position of an encrypted frame in a data file, and a summary of its records. `first` is the first key in the frame."""

    offset: int
    length: int
    unpacked: int
    items: int
    lowest: int
    highest: int
    first: bytes


@dataclass(frozen=True, slots=True)
class Footer:
    """The footer of a data file that covers revisions (`start`, `end`]. `before` and `after`, if set, are the data
    digests at `start` and `end`.
    """

    kind: ObjectClass
    lineage: str
    start: int
    end: int
    count: int
    before: str
    after: str
    vanished: tuple[tuple[int, int], ...]
    frames: tuple[FrameIndex, ...]


def encode_footer(footer: Footer) -> bytes:
    """Encode the footer as the content of a data file's last frame."""
    fields = {
        "class": footer.kind.label,
        "lineage": footer.lineage,
        "from": footer.start,
        "to": footer.end,
        "count": footer.count,
        "before": footer.before,
        "after": footer.after,
        "vanished": [list(span) for span in footer.vanished],
        "frames": [[*frame[:6], frame.first.hex()] for frame in footer.frames],
    }
    return pack(json.dumps(fields, sort_keys=True, separators=(",", ":")).encode())


def decode_footer(content: bytes, kind: ObjectClass, where: str) -> Footer:
    """Decode the footer of a data file of class `kind`. Raises `ObjectDamaged` or `RepositoryNewer`."""
    fields = Fields(parse_object(unpack(content, where), where), where)
    if fields.text("class") != kind.label:
        raise damaged(where, "its footer specifies a different file class")
    footer = Footer(
        kind,
        fields.text("lineage", object_names.LINEAGE),
        fields.number("from"),
        fields.number("to"),
        fields.number("count", highest=_MOST),
        fields.text("before", _DIGEST),
        fields.text("after", _DIGEST),
        tuple(_pair(span, where) for span in fields.list("vanished")),
        tuple(_frame(frame, where) for frame in fields.list("frames")),
    )
    fields.finish()
    if footer.count != sum(frame.items for frame in footer.frames):
        raise damaged(where, "the record count in its footer does not match its frames")
    return footer


def _pair(values: Any, where: str) -> tuple[int, int]:
    if not isinstance(values, list) or len(values) != 2 or not all(_is_number(value) for value in values):
        raise damaged(where, "the record of a removed key is missing its revision")
    return values[0], values[1]


def _frame(values: Any, where: str) -> FrameIndex:
    if not isinstance(values, list) or len(values) != 7 or not all(_is_number(value) for value in values[:6]):
        raise damaged(where, "its frame index cannot be read")
    try:
        offset, length, unpacked, items, lowest, highest = values[:6]
        frame = FrameIndex(offset, length, unpacked, items, lowest, highest, bytes.fromhex(values[6]))
    except TypeError, ValueError:
        raise damaged(where, "its frame index is missing the first key") from None
    if frame.unpacked > LARGEST_CONTENT:
        raise damaged(where, f"a frame of {frame.unpacked} bytes is too large")
    return frame


def _is_number(value: Any) -> bool:
    return type(value) is int and 0 <= value < 1 << 63
