"""Detects large values that were partly overwritten. bbolt has no checksum for them, so this is a heuristic.

A record that is larger than a page continues on the following pages, which have no header. If one of them is overwritten (by
another page, zeros or noise), the foreign block looks like the middle of the value. It is detected by one of these signs:

    it begins with a page header, although pages inside a value have none
    it repeats one byte, and its neighbours do not
    it is noise between text, or zeros of any length next to plain text

Similar neighbours are examined together, because damage often affects several pages. Damage cannot be detected if it covers the
whole value, or, except for those zeros, only a few bytes at its end.
"""

from itertools import groupby

from backstay.formats.bbolt import Buffer, layout

_TEXT = bytes([*range(0x20, 0x7F), *b"\t\n\r"])
_LEAST_BYTES, _LEAST_IN_TEXT = 64, 8
"""The minimum size of a block in which damage can be detected. `_LEAST_IN_TEXT` applies to blocks next to plain text."""
_MOSTLY_TEXT, _NOISE = 0.25, 0.5
"""Shares of bytes that are not text. In objects of Kubernetes, the share is less than `_MOSTLY_TEXT`; in noise, it is about 0.6."""
_ENCRYPTED = b"k8s:enc:"
"""The beginning of a value that an API server has encrypted. The noise after it is not damage."""


def is_overwritten(buffer: Buffer, page_size: int, start: int, end: int) -> bool:
    """Whether one of the pages with the value at buffer[start:end] seems to contain other data."""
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
    """The kind of a block: the byte that it repeats, noise, or other content. Equal kinds are examined together."""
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
    """Whether `block` is UTF-8 text, in any alphabet. The first and the last character may be incomplete."""
    return "\ufffd" not in block[3:-3].decode("utf-8", "replace").strip("\ufffd")
