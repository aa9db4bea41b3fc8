"""The subset of the protobuf wire format needed to read and write etcd's files.

The output must match etcd's generated code byte for byte (fields in ascending order, zero scalars present or absent
depending on the message), and every error must include an offset. A general-purpose protobuf library guarantees
neither.

    tag      = varint(number << 3 | wire type)
    varint   = 7 bits per byte, least significant first, high bit set on all but the last; at most 10 bytes
    type 0   = varint        type 1 = 8 bytes LE        type 2 = varint length, bytes        type 5 = 4 bytes LE

    08 96 01          field 1, varint, 150
    12 03 61 62 63    field 2, bytes, "abc"
"""

from collections.abc import Iterator
from contextlib import suppress

from backstay.errors import FormatError

VARINT = 0
FIXED64 = 1
BYTES = 2
FIXED32 = 5

MASK64 = 0xFFFFFFFFFFFFFFFF
_MAX_VARINT_BYTES = 10
_ONE_BYTE = tuple(bytes((value,)) for value in range(0x80))


def read_varint(data: bytes, position: int, end: int) -> tuple[int, int]:
    """Read an unsigned 64-bit varint at `position` and return it with the next position. Raises `FormatError` if it is
    truncated or too long.
    """
    result = shift = 0
    for index in range(position, min(end, position + _MAX_VARINT_BYTES)):
        byte = data[index]
        result |= (byte & 0x7F) << shift
        if byte < 0x80:
            return result & MASK64, index + 1
        shift += 7
    raise FormatError("a varint is truncated or too long", offset=position)


def whole_varint(data: bytes) -> int:
    """Decode `data`, which must be exactly one varint of at most nine bytes."""
    result = shift = 0
    for byte in data:
        result |= (byte & 0x7F) << shift
        shift += 7
    return result


def read_fields(data: bytes, start: int = 0, end: int | None = None) -> Iterator[tuple[int, int, int | bytes]]:
    """Yield (number, wire type, value) for each field. The value is an unsigned int, or bytes for wire type 2.

    Raises `FormatError` if the message is malformed or contains groups (wire types 3 and 4).
    """
    position = start
    end = len(data) if end is None else end
    while position < end:
        field_start = position
        # Decode single-byte varints inline because they are the most common. `read_varint` handles longer ones.
        tag = data[position]
        if tag < 0x80:
            position += 1
        else:
            tag, position = read_varint(data, position, end)
        number, wire_type = tag >> 3, tag & 7
        if number == 0 or number > 0x1FFFFFFF:
            raise FormatError("a field number is out of range", offset=field_start)
        if wire_type == VARINT:
            if position < end and data[position] < 0x80:
                value, position = data[position], position + 1
            else:
                value, position = read_varint(data, position, end)
            yield number, wire_type, value
            continue
        if wire_type == BYTES:
            if position < end and data[position] < 0x80:
                length, position = data[position], position + 1
            else:
                length, position = read_varint(data, position, end)
        elif wire_type == FIXED64:
            length = 8
        elif wire_type == FIXED32:
            length = 4
        else:
            raise FormatError(f"wire type {wire_type} is not used by etcd", offset=field_start)
        if length > end - position:
            raise FormatError("field is longer than its message", offset=field_start)
        raw = bytes(data[position : position + length])
        position += length
        yield number, wire_type, raw if wire_type == BYTES else int.from_bytes(raw, "little")


def whole_fields_end(data: bytes, limit: int) -> int:
    """Return the end offset of the last complete field within the first `limit` bytes of a protobuf message.

    The scan stops at any field that is neither a varint nor length-delimited.
    """
    end = 0
    with suppress(FormatError):  # Stop at a truncated varint.
        while True:
            tag, position = read_varint(data, end, limit)
            number, position = read_varint(data, position, limit)
            if tag & 7 == BYTES:
                position += number
            if position > limit or tag & 7 not in (BYTES, VARINT):
                break
            end = position
    return end


def signed64(value: int) -> int:
    """Reinterpret an unsigned 64-bit value as a protobuf int64."""
    return value - (1 << 64) if value >> 63 else value


def varint(value: int) -> bytes:
    """Encode `value` as a varint. Negative values use 64-bit two's complement."""
    # Fast path for values below 2^28, which covers lengths and several years' worth of revisions.
    if 0 <= value < 0x10000000:
        if value < 0x80:
            return _ONE_BYTE[value]
        if value < 0x4000:
            return bytes((value & 0x7F | 0x80, value >> 7))
        if value < 0x200000:
            return bytes((value & 0x7F | 0x80, value >> 7 & 0x7F | 0x80, value >> 14))
        return bytes((value & 0x7F | 0x80, value >> 7 & 0x7F | 0x80, value >> 14 & 0x7F | 0x80, value >> 21))
    value &= MASK64
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def int_field(number: int, value: int) -> bytes:
    """Encode a varint field, even if the value is zero."""
    return varint(number << 3 | VARINT) + varint(value)


def bytes_field(number: int, value: bytes) -> bytes:
    """Encode a length-delimited field, even if the value is empty."""
    return varint(number << 3 | BYTES) + varint(len(value)) + value


def optional_int(number: int, value: int) -> bytes:
    """Encode a proto3 integer field, omitting it if the value is zero."""
    return int_field(number, value) if value else b""


def optional_bytes(number: int, value: bytes) -> bytes:
    """Encode a proto3 bytes or string field, omitting it if the value is empty."""
    return bytes_field(number, value) if value else b""
