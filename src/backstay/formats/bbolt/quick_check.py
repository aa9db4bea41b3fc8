"""Fast checks that recognise valid pages. `check` examines all other pages in detail."""

import operator

from backstay.formats.bbolt import layout
from backstay.formats.bbolt.layout import Buffer
from backstay.formats.bbolt.pages import Elements


def keys_in_order(elements: Elements, lower: bytes, upper: bytes | None) -> bool:
    """Check whether all keys have a valid size, are strictly ascending and are within the parent's bounds."""
    data = elements.data
    previous = b""
    for _, key_start, key_end, _ in elements.spans:
        key = data[key_start:key_end]
        if key <= previous or key_end - key_start > layout.MAX_KEY_SIZE:
            return False
        if not previous and key < lower:
            return False
        previous = key
    return upper is None or previous < upper


def keys_rise(keys: tuple[bytes, ...], lower: bytes, upper: bytes | None) -> bool:
    """Check whether `keys` are strictly ascending, lie within [`lower`, `upper`) and do not exceed the maximum key
    size. For speed, this avoids a Python loop.
    """
    return (
        lower <= keys[0]
        and (upper is None or keys[-1] < upper)
        and max(map(len, keys)) <= layout.MAX_KEY_SIZE
        and all(map(operator.lt, keys, keys[1:], strict=False))
    )


def load_single(buffer: Buffer, offset: int, end: int, lower: bytes, upper: bytes | None) -> Elements | None:
    """Load the single element of the leaf at `buffer[offset:end]`, or return `None` if the leaf needs a full check.

    With large values, nearly every key-value record has its own leaf, so this function dominates the time of a tree
    walk.
    """
    flags, position, key_size, value_size = layout.LEAF_ELEMENT.unpack_from(buffer, offset + layout.HEADER_SIZE)
    start = offset + layout.HEADER_SIZE + layout.ELEMENT_SIZE
    size = key_size + value_size
    if position != layout.ELEMENT_SIZE or not 0 < key_size <= layout.MAX_KEY_SIZE or start + size > end:
        return None
    data = buffer[start : start + size]
    key = data[:key_size]
    if key < lower or (upper is not None and key >= upper):
        return None
    return Elements(data, [(flags, 0, key_size, size)], flags != 0)
