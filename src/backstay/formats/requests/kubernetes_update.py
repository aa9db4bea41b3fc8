"""A fast path for the transaction that Kubernetes uses to update a key: if mod_revision(key) = n, put the value, else
get the key.

Most API server writes have this form. If a request matches the pattern exactly, the embedded server and WAL replay may
skip general protobuf decoding. The server can use the raw request bytes as the WAL entry's body.

    0a C {10 02  1a K key  30 n}       compare: MOD = n
    12 A {12 B {0a K key  12 V value}} success: put
    1a D {0a E {0a K key}}             failure: get (may be absent)
"""

from collections.abc import Callable

from backstay.formats.protowire import varint
from backstay.runtime import native

type Update = tuple[bytes, int, bytes, bool]
"""A Kubernetes update as (key, expected mod revision, value, whether to return the current value if the comparison fails)."""


def recogniser() -> Callable[[bytes], Update | None]:
    """Return the native `recognise_update` (`native/src/kubernetes_update.rs`) if available, otherwise the Python
    implementation.
    """
    return native.extension.recognise_update if native.absent is None else recognise_update


def recognise_update(body: bytes) -> Update | None:
    """Parse `body` as a Kubernetes update transaction. Return None for any other request, or if the encoding is non-standard."""
    if body[:1] != b"\x0a" or len(body) < 16:
        return None
    size, start = body[1], 2
    if size >= 0x80:
        size, start = size & 0x7F | body[2] << 7, 3
    compare, start = body[start : start + size], start + size
    if compare[:3] != b"\x10\x02\x1a" or len(compare) < 7:
        return None
    size, first = compare[3], 4
    if size >= 0x80:
        size, first = size & 0x7F | compare[4] << 7, 5
    last = first + size
    key, mod_revision = compare[first:last], _number(compare[last + 1 :])
    if compare[last:] != b"\x30" + varint(mod_revision) or not key:
        return None
    point = b"\x0a" + compare[3:last]
    read = b"\x0a" + varint(len(point)) + point
    otherwise = b"\x1a" + varint(len(read)) + read
    reads = body.endswith(otherwise)
    end = len(body) - len(otherwise) if reads else len(body)
    operation = _content(end - start)
    put = _content(operation)
    length = _content(put - len(point))
    if length <= 0:
        return None
    head = (b"\x12", varint(operation), b"\x12", varint(put), point, b"\x12", varint(length))
    if body[start : end - length] != b"".join(head):
        return None
    return key, mod_revision, body[end - length : end], reads


def _content(size: int) -> int:
    """Return the payload length of a protobuf field whose total size, including its tag and length prefix, is `size`."""
    return size - (2 if size < 0x82 else 3 if size < 0x4003 else 4 if size < 0x200004 else 5)


def _number(varint_: bytes) -> int:
    value = 0
    for byte in reversed(varint_):
        value = value << 7 | byte & 0x7F
    return value
