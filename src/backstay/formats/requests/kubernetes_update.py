"""A fast path for the transaction with which Kubernetes updates a key: if mod_revision(key) = n, put the value, else get the key.

Most writes of an API server are such transactions. If a request matches this pattern exactly, neither the server nor the replay of
a log decodes it as protobuf. In the server, the bytes of the request become the log entry's body.

    0a C {10 02  1a K key  30 n}       compare: MOD = n
    12 A {12 B {0a K key  12 V value}} success: put
    1a D {0a E {0a K key}}             failure: get (may be absent)
"""

from collections.abc import Callable

from backstay.formats.protowire import varint
from backstay.runtime import native

type Update = tuple[bytes, int, bytes, bool]
"""(key, mod revision, value, whether to return the key's present value if it was not updated)."""


def recogniser() -> Callable[[bytes], Update | None]:
    """The extension's version of `recognise_update` (`native/src/kubernetes_update.rs`), or the Python function below."""
    return native.extension.recognise_update if native.absent is None else recognise_update


def recognise_update(body: bytes) -> Update | None:
    """The update in `body`; None for every other request, also for an update with an unusual encoding."""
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
    """The length of a field's content, if the field takes `size` bytes with its tag and its length."""
    return size - (2 if size < 0x82 else 3 if size < 0x4003 else 4 if size < 0x200004 else 5)


def _number(varint_: bytes) -> int:
    value = 0
    for byte in reversed(varint_):
        value = value << 7 | byte & 0x7F
    return value
