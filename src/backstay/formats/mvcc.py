"""Encodes and decodes the records in etcd's `key` bucket, each of which is a revision key and a KeyValue.

A revision key has 17 or 18 bytes and is big-endian, so that keys sort in revision order (etcd-files section 2.2):

    off  size  meaning
    0    8     main revision
    8    1     0x5F '_'
    9    8     sub revision: 0, 1, 2, ... inside one transaction
    17   1     0x74 't' on tombstones only

    00 00 00 00 00 00 00 05 5f 00 00 00 00 00 00 00 00 74      key deleted at revision 5

The value is an mvccpb.KeyValue protobuf message (section 2.3): 1 key, 2 create_revision, 3 mod_revision, 4 version, 5
value, 6 lease. Zero and empty fields are omitted. A tombstone's value contains only the key.
`snapshot restore --bump-revision` writes an empty value, which readers treat as a put of the empty key.

    0a 01 61 10 02 18 02 20 01 2a 01 31                         {key "a", create 2, mod 2, version 1, value "1"}
"""

import re
import struct
from collections.abc import Iterable
from typing import NamedTuple

from backstay.errors import FormatError
lazy from backstay.formats import protowire
lazy from backstay.formats.protowire import varint

KEY_SIZE = 17
TOMBSTONE_KEY_SIZE = 18
SEPARATOR = 0x5F
TOMBSTONE_MARK = 0x74

MAX_REVISION = (1 << 63) - 1

# Matches the fields that follow the key in a typical put: create revision, mod revision and version (each below 2^63),
# and the value length.
_PUT_NUMBERS = re.compile(
    rb"\x10([\x80-\xff]{0,8}[\x00-\x7f])\x18([\x80-\xff]{0,8}[\x00-\x7f])\x20([\x80-\xff]{0,8}[\x00-\x7f])"
    rb"(?:\x2a([\x80-\xff]{0,8}[\x00-\x7f]))?",
    re.DOTALL,
)

REVISION_STRUCT = struct.Struct(">QBQ")
"""The layout of a revision key: main revision, separator and sub-revision. Loops use it to decode many keys in place."""


class RevisionKey(NamedTuple):
    """The revision under which a key-value record is stored in etcd's `key` bucket."""

    main: int
    sub: int
    tombstone: bool = False


class KeyValue(NamedTuple):
    """An etcd key-value pair with its metadata. For a tombstone, only `key` is set."""

    key: bytes
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    value: bytes = b""
    lease: int = 0


class Record(NamedTuple):
    """A key-value record: one version of a key, or its deletion. This type is used throughout backstay."""

    revision: RevisionKey
    item: KeyValue


def encode_revision(revision: RevisionKey) -> bytes:
    """Encode a revision key as 17 bytes, or 18 for a tombstone."""
    encoded = REVISION_STRUCT.pack(revision.main, SEPARATOR, revision.sub)
    return encoded + b"t" if revision.tombstone else encoded


def decode_revision(data: bytes) -> RevisionKey:
    """Decode a revision key. Raises `FormatError` if it is malformed."""
    size = len(data)
    if size not in (KEY_SIZE, TOMBSTONE_KEY_SIZE):
        raise FormatError(f"revision key is {size} bytes, expected 17 or 18", offset=0)
    main, separator, sub = REVISION_STRUCT.unpack_from(data)
    if separator != SEPARATOR:
        raise FormatError(f"revision key contains 0x{separator:02x} instead of '_'", offset=8)
    if main > MAX_REVISION or sub > MAX_REVISION:
        raise FormatError("a record has a negative revision", offset=0)
    if size == TOMBSTONE_KEY_SIZE and data[KEY_SIZE] != TOMBSTONE_MARK:
        raise FormatError(f"revision key ends with 0x{data[KEY_SIZE]:02x}, not 't'", offset=KEY_SIZE)
    return RevisionKey(main, sub, size == TOMBSTONE_KEY_SIZE)


def encode_key_value(item: KeyValue) -> bytes:
    """Serialise a KeyValue exactly as etcd does."""
    key, create, mod, version, value, lease = item
    # Fast path for the common case, in which every field except the lease is set.
    if create and mod and version and key and value and not lease:
        numbers = (b"\x10", varint(create), b"\x18", varint(mod), b"\x20", varint(version))
        return b"".join((b"\x0a", varint(len(key)), key, *numbers, b"\x2a", varint(len(value)), value))
    return b"".join(
        (
            protowire.optional_bytes(1, item.key),
            protowire.optional_int(2, item.create_revision),
            protowire.optional_int(3, item.mod_revision),
            protowire.optional_int(4, item.version),
            protowire.optional_bytes(5, item.value),
            protowire.optional_int(6, item.lease),
        )
    )


def encode_rows(items: Iterable[KeyValue]) -> bytes:
    """Serialise `items` as repeated field 2 of a range response."""
    return b"".join(protowire.bytes_field(2, encode_key_value(item)) for item in items)


def decode_key_value(data: bytes) -> KeyValue:
    """Decode a KeyValue, ignoring unknown fields. Raises `FormatError` if it is malformed."""
    return _decode_plain_put(data) or _decode_fields(data)


def _decode_plain_put(data: bytes) -> KeyValue | None:
    """Decode the common case: a put without a lease, with its fields in etcd's order. Return None for any other input."""
    if len(data) < 3 or data[0] != 0x0A:
        return None
    size, start = data[1], 2
    if size >= 0x80:
        if data[2] >= 0x80:
            return None
        size, start = size & 0x7F | data[2] << 7, 3
    found = _PUT_NUMBERS.match(data, start + size)
    if found is None:
        return None
    create, mod, version, length = found.groups()
    value_start = found.end()
    value_end = value_start + _number(length) if length else value_start
    if value_end != len(data):
        return None
    key = data[start : start + size]
    return KeyValue(key, _number(create), _number(mod), _number(version), data[value_start:value_end])


def _number(varint: bytes) -> int:
    if len(varint) == 1:
        return varint[0]
    value = 0
    for byte in reversed(varint):
        value = value << 7 | byte & 0x7F
    return value


def _decode_fields(data: bytes) -> KeyValue:
    key = value = b""
    numbers = {2: 0, 3: 0, 4: 0, 6: 0}
    for number, wire_type, content in protowire.read_fields(data):
        if isinstance(content, bytes):
            if number == 1:
                key = content
            elif number == 5:
                value = content
            elif number in numbers:
                raise FormatError(f"field {number} of a key-value record has the wrong type ({wire_type})", offset=0)
        elif number in (1, 5):
            raise FormatError(f"field {number} of a key-value record has the wrong type ({wire_type})", offset=0)
        elif number in numbers:
            if wire_type != protowire.VARINT:
                raise FormatError(f"field {number} of a key-value record has the wrong type ({wire_type})", offset=0)
            numbers[number] = protowire.signed64(content)
    return KeyValue(key, numbers[2], numbers[3], numbers[4], value, numbers[6])


def encode_record(record: Record) -> tuple[bytes, bytes]:
    """Encode `record` as a key and value for the `key` bucket. A tombstone's value contains only the user key."""
    revision, item = record
    value = protowire.optional_bytes(1, item.key) if revision.tombstone else encode_key_value(item)
    return encode_revision(revision), value


def decode_record(key: bytes, value: bytes) -> Record:
    """Decode a record from a key and value in the `key` bucket. Raises `FormatError` if either is malformed."""
    return Record(decode_revision(key), decode_key_value(value))
