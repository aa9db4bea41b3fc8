"""Detect large values that have been partly overwritten. bbolt does not checksum values, so this is a heuristic.

A record larger than a page continues on overflow pages, which have no header. If one of them is overwritten with
another page, zeros or random data, it still looks like part of the value. A block is normally considered overwritten
if:

* it starts with a page header that matches its position;
* it consists of one repeated byte and its neighbours do not; or
* it is random data surrounded by text, or zeros of any length next to plain text.

Similar adjacent blocks are examined together because corruption often affects several pages. Corruption cannot be
detected if it covers the whole value or, apart from the zeros above, only the last few bytes.
"""

from itertools import groupby

from backstay.formats.bbolt import Buffer, layout

_TEXT = bytes([*range(0x20, 0x7F), *b"\t\n\r"])
_LEAST_BYTES, _LEAST_IN_TEXT = 64, 8
"""The minimum size in bytes for detecting a block of random data: `_LEAST_IN_TEXT` within plain text, and
`_LEAST_BYTES` in other data.
"""
_MOSTLY_TEXT, _NOISE = 0.25, 0.5
"""Thresholds for the proportion of non-text bytes. Kubernetes objects stay below `_MOSTLY_TEXT`, whereas random data is
at about 0.6.
"""
_ENCRYPTED = b"k8s:enc:"
"""The prefix of a value encrypted by the Kubernetes API server. The ciphertext that follows looks random but is not corrupt."""


def is_overwritten(buffer: Buffer, page_size: int, start: int, end: int) -> bool:
    """Check whether any page of the value at `buffer[start:end]` appears to have been overwritten."""
    boundaries = range((start // page_size + 1) * page_size, end, page_size)
    if any(_begins_a_page(buffer[at : min(at + page_size, end)], at // page_size) for at in boundaries):
        return True
    is_encrypted = buffer[start : start + len(_ENCRYPTED)] == _ENCRYPTED
    for _, alike in groupby(boundaries, key=lambda at: _kind(buffer[at : min(at + page_size, end)])):
        first, *others = alike
        last = min((others[-1] if others else first) + page_size, end)
        before, after = buffer[max(start, first - page_size) : first], buffer[last : min(last + page_size, end)]
        if _is_strange(buffer[first:last], before, after, is_encrypted=is_encrypted):
            return True
    return False


def _begins_a_page(block: bytes, number: int) -> bool:
    if len(block) < layout.HEADER_SIZE:
        return False
    page_number, flags, _, _ = layout.PAGE_HEADER.unpack_from(block)
    return bool(page_number == number and flags in (layout.FLAG_BRANCH, layout.FLAG_LEAF, layout.FLAG_FREELIST))


def _kind(block: bytes) -> bytes | str:
    """Classify a block as a repeated byte, random data or other content, so that adjacent blocks of the same kind can
    be examined together.
    """
    if block.count(block[:1]) == len(block):
        return block[:1]
    if len(block) < _LEAST_BYTES:
        return "the end"
    return "noise" if _noise(block) > _NOISE and not _is_text(block) else "content"


def _is_strange(block: bytes, before: bytes, after: bytes, *, is_encrypted: bool) -> bool:
    around = before + after
    if around and not _noise(around) and not any(block):
        return True
    if len(block) >= _LEAST_BYTES and len(around) >= _LEAST_BYTES and block.count(block[:1]) == len(block):
        return before[-1:] != block[:1] and after[:1] != block[:1]
    if is_encrypted or len(around) < _LEAST_IN_TEXT or _is_text(block):
        return False
    if len(block) < _LEAST_BYTES or len(around) < _LEAST_BYTES:
        return len(block) >= _LEAST_IN_TEXT and not _noise(around) and _noise(block) > _MOSTLY_TEXT
    return _noise(around) < _MOSTLY_TEXT and _noise(block) > _NOISE


def _noise(data: bytes) -> float:
    return len(data.translate(None, _TEXT)) / len(data)


def _is_text(block: bytes) -> bool:
    """Check whether `block` is UTF-8 text in any script, allowing for truncated characters at either end."""
    return "\ufffd" not in block[3:-3].decode("utf-8", "replace").strip("\ufffd")
