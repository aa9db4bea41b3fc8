"""Encodes and decodes the request in a WAL entry: InternalRaftRequest and its nested messages (etcd-files section 6.5).

    InternalRaftRequest     1 ID, then one body: 3 range ... 11 lease_checkpoint, 1000 auth_enable ... 9900
                            100 header {1 ID, 2 username, 3 auth_revision}, written in the order of numbers
    v2 Request              has no header; its field 5 is a varint, where an InternalRaftRequest has a message

    22 06 0a 01 61 12 01 31 a2 06 03 08 d2 09      body 4: Put {key "a", value "1"}, header {ID 1234}

`range_end` is empty for a single key, 00 for all keys from `key` onwards, and otherwise the end of [key, range_end).
Enumerations are plain integers so that unknown values from newer releases are preserved. Since etcd 3.5, passwords in
the WAL are hashed: `hashed_password` is the base64-encoded bcrypt hash. etcd 3.4 writes them in plain text.

Decoding does not depend on the database; requests are executed by `store.apply`. The encoded bytes are identical to
etcd's. The request classes are in `messages.py`, which is generated from etcd's `.proto` files.
"""

import re
from dataclasses import dataclass

from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.formats.requests.codec import Message as Message
from backstay.formats.requests.codec import decode, encode
from backstay.formats.requests.kubernetes_update import recogniser
from backstay.formats.requests.messages import *
from backstay.formats.requests.messages import BODIES, RequestHeader, V2Request
from backstay.formats.sort_order import SortOrder as SortOrder
from backstay.formats.sort_order import SortTarget as SortTarget

_ID = 1
_V2 = 2
_HEADER = 100
_V2_NUMBERS = range(5, 18)

_PUT_START = re.compile(rb"\x22([\x80-\xff]{0,4}[\x00-\x7f])\x0a([\x80-\xff]{0,2}[\x00-\x7f])", re.DOTALL)
_VALUE_START = re.compile(rb"\x12([\x80-\xff]{0,4}[\x00-\x7f])", re.DOTALL)
_TXN_START = re.compile(rb"\x32([\x80-\xff]{0,4}[\x00-\x7f])", re.DOTALL)
_PLAIN_HEADER = re.compile(
    rb"\xa2\x06[\x00-\x7f]\x08[\x80-\xff]{0,9}[\x00-\x7f](?:\x12([\x01-\x7f])([ -~]+)(?:\x18[\x80-\xff]{0,9}[\x00-\x7f])?)?",
    re.DOTALL,
)
"""Matches a request header with an ID and an optional user. etcd records the name from the client certificate even if
authentication is disabled.
"""
_recognise_update = recogniser()
_NUMBERS = {body: number for number, body in BODIES.items()}


@dataclass(frozen=True, slots=True)
class Request:
    """The request in a WAL entry, with the user who sent it (which may be empty if authentication is disabled).

    `body` is None if this release of backstay does not recognise the request type.
    """

    body: Message | None
    id: int = 0
    username: str = ""
    auth_revision: int = 0


def decode_request(data: bytes) -> Request:
    """Decode the request in a normal (type 0) WAL entry. Raises `FormatError` if it is malformed."""
    bodies: dict[int, bytes] = {}
    request_id, header, looks_old = 0, None, False
    for number, wire_type, content in protowire.read_fields(data):
        if isinstance(content, bytes):
            if number == _HEADER:
                header = decode(RequestHeader, content)
            elif number == _V2 or number in BODIES:
                bodies[number] = content
        elif number == _ID:
            request_id = content
        elif number in _V2_NUMBERS and wire_type == protowire.VARINT:
            looks_old = True
    if header is None and looks_old:
        return Request(decode(V2Request, data), request_id)
    header = header or RequestHeader(request_id)
    if len(bodies) > 1:
        raise FormatError(
            f"a request in the WAL contains {len(bodies)} operations instead of one: fields {sorted(bodies)}", offset=0
        )
    body: Message | None = None
    for number, content in bodies.items():
        body = decode(V2Request if number == _V2 else BODIES[number], content)
    return Request(body, header.id, header.username, header.auth_revision)


def encode_request(request: Request) -> bytes:
    """Encode `request` exactly as etcd writes it to the WAL. v2 requests and unknown request types are not supported."""
    if request.body is None or type(request.body) not in _NUMBERS:
        raise ValueError(f"a request of type {type(request.body).__name__} cannot be encoded")
    number = _NUMBERS[type(request.body)]
    body = protowire.bytes_field(number, encode(request.body))
    header = protowire.bytes_field(_HEADER, encode(RequestHeader(request.id, request.username, request.auth_revision)))
    return body + header if number < _HEADER else header + body


def is_compaction(data: bytes) -> bool:
    """Check whether `data` is the start of a compaction request. Only the first byte is needed."""
    return data[:1] == b"\x3a"


def decode_plain_put(data: bytes) -> tuple[bytes, bytes] | None:
    """Return the key and value of a put that has no other fields, or None for any other request.

    Nearly all entries in a busy WAL have this form. The user is not returned, so the result is sufficient only while
    authentication is disabled.
    """
    found = _PUT_START.match(data)
    if found is None:
        return None
    body_end, key_start = found.end(1) + _varint(found[1]), found.end()
    key_end = value_end = key_start + _varint(found[2])
    value = b""
    if key_end < body_end:
        found = _VALUE_START.match(data, key_end)
        if found is None:
            return None
        value_end = found.end() + _varint(found[1])
        value = data[found.end() : value_end]
    if value_end != body_end or key_start == key_end or not _is_plain_header(data, body_end):
        return None
    return data[key_start:key_end], value


def decode_plain_write(data: bytes) -> tuple[bytes, bytes, int | None] | None:
    """Decode a simple put or a Kubernetes update transaction as (key, value, expected mod revision).

    The revision is None for a put. Return None for any other request.
    """
    found = _TXN_START.match(data)
    if found is None:
        put = decode_plain_put(data)
        return (*put, None) if put is not None else None
    body_end = found.end() + _varint(found[1])
    update = _recognise_update(data[found.end() : body_end]) if _is_plain_header(data, body_end) else None
    return (update[0], update[2], update[1]) if update is not None else None


def _is_plain_header(data: bytes, start: int) -> bool:
    """Check whether `data[start:]` is exactly one request header in the common form that `_PLAIN_HEADER` matches."""
    header = _PLAIN_HEADER.fullmatch(data, start)
    if header is None or len(data) != start + 3 + data[start + 2]:
        return False
    return header[1] is None or header[1][0] == len(header[2])


def _varint(encoded: bytes) -> int:
    value = 0
    for byte in reversed(encoded):
        value = value << 7 | byte & 0x7F
    return value
