"""Encodes WAL entries, each with a unique request ID. The native extension encodes the most common entries
(`native/src/log_entry.rs`).

An entry is an InternalRaftRequest that consists of one request and a header with the request ID:

    TAG LENGTH body    a2 06 LENGTH {08 ID}
"""

from backstay.formats import protowire
from backstay.formats.protowire import varint
from backstay.runtime import native

PUT, TXN = 0x22, 0x32
"""The protobuf field tags for a put and a transaction in InternalRaftRequest."""


class LogEntries:
    """Encodes the WAL entries for an engine, assigning sequential request IDs after `first`."""

    def __init__(self, first: int) -> None:
        self._last = first
        self._encode_put = native.extension.encode_put if native.absent is None else encode_put
        self._encode_entry = native.extension.encode_entry if native.absent is None else encode_entry

    def take_number(self) -> int:
        """Allocate the next request ID, for callers that encode the entry themselves."""
        self._last += 1
        return self._last

    def put(self, key: bytes, value: bytes) -> bytes:
        """Encode the WAL entry for a put with no lease or options."""
        self._last += 1
        return self._encode_put(key, value, self._last)

    def txn(self, body: bytes) -> bytes:
        """Wrap an already encoded transaction in a WAL entry."""
        self._last += 1
        return self._encode_entry(TXN, body, self._last)


def encode_put(key: bytes, value: bytes, number: int) -> bytes:
    """Encode the WAL entry for a put with no lease or options."""
    return encode_entry(PUT, protowire.optional_bytes(1, key) + protowire.optional_bytes(2, value), number)


def encode_entry(tag: int, body: bytes, number: int) -> bytes:
    """Wrap an encoded request in a WAL entry. `tag` is the request's field tag in InternalRaftRequest."""
    end = varint(number)
    return b"".join((bytes((tag,)), varint(len(body)), body, bytes((0xA2, 0x06, 1 + len(end), 0x08)), end))


def encode_update(key: bytes, mod_revision: int, value: bytes) -> bytes:
    """Encode the compare-and-swap transaction that Kubernetes uses for updates: put the key if its mod revision equals
    `mod_revision`, otherwise read it.
    """
    point = protowire.bytes_field(1, key)
    put = protowire.bytes_field(2, point + protowire.optional_bytes(2, value))
    compare = b"".join((b"\x10\x02", protowire.bytes_field(3, key), b"\x30", protowire.varint(mod_revision)))
    parts = (b"\x0a", compare), (b"\x12", put), (b"\x1a", protowire.bytes_field(1, point))
    return b"".join(part for mark, payload in parts for part in (mark, protowire.varint(len(payload)), payload))
