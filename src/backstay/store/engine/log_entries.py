"""Encodes log entries, each with a unique request id. The extension encodes the most frequent entries (`native/src/log_entry.rs`).

TAG LENGTH body    a2 06 LENGTH {08 ID}        InternalRaftRequest: one request, and a header with its id
"""

from backstay.formats import protowire
from backstay.formats.protowire import varint
from backstay.runtime import native

PUT, TXN = 0x22, 0x32
"""The protobuf tags of a put and of a transaction in InternalRaftRequest."""


class LogEntries:
    """Makes the entries of one engine. The request ids count up from `first`."""

    def __init__(self, first: int) -> None:
        self._last = first
        self._encode_put = native.extension.encode_put if native.absent is None else encode_put
        self._encode_entry = native.extension.encode_entry if native.absent is None else encode_entry

    def take_number(self) -> int:
        """The next request id, for callers that encode the entry themselves."""
        self._last += 1
        return self._last

    def put(self, key: bytes, value: bytes) -> bytes:
        """A put without lease and options."""
        self._last += 1
        return self._encode_put(key, value, self._last)

    def txn(self, body: bytes) -> bytes:
        """The entry of an encoded transaction."""
        self._last += 1
        return self._encode_entry(TXN, body, self._last)


def encode_put(key: bytes, value: bytes, number: int) -> bytes:
    """The entry of a put without lease and options."""
    return encode_entry(PUT, protowire.optional_bytes(1, key) + protowire.optional_bytes(2, value), number)


def encode_entry(tag: int, body: bytes, number: int) -> bytes:
    """The entry of an encoded request; `tag` is the tag of its field in InternalRaftRequest."""
    end = varint(number)
    return b"".join((bytes((tag,)), varint(len(body)), body, bytes((0xA2, 0x06, 1 + len(end), 0x08)), end))


def encode_update(key: bytes, mod_revision: int, value: bytes) -> bytes:
    """The transaction with which Kubernetes updates a key: put if its mod revision is `mod_revision`, otherwise read the key."""
    point = protowire.bytes_field(1, key)
    put = protowire.bytes_field(2, point + protowire.optional_bytes(2, value))
    compare = b"".join((b"\x10\x02", protowire.bytes_field(3, key), b"\x30", protowire.varint(mod_revision)))
    parts = (b"\x0a", compare), (b"\x12", put), (b"\x1a", protowire.bytes_field(1, point))
    return b"".join(part for mark, payload in parts for part in (mark, protowire.varint(len(payload)), payload))
