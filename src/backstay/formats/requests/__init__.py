"""The request in a log entry: InternalRaftRequest and the messages inside it (etcd-files section 6.5).

    InternalRaftRequest     1 ID, then one body: 3 range ... 11 lease_checkpoint, 1000 auth_enable ... 9900
                            100 header {1 ID, 2 username, 3 auth_revision}, written in the order of numbers
    v2 Request              has no header; its field 5 is a varint, where an InternalRaftRequest has a message

    22 06 0a 01 61 12 01 31 a2 06 03 08 d2 09      body 4: Put {key "a", value "1"}, header {ID 1234}

`range_end` is empty for a single key, 00 for everything from the key on, else the end of [key, range_end). Enumerations are plain
numbers, so that unknown values of newer releases are kept. From 3.5 on, the log has hashed passwords: `hashed_password` is the
base64 of the bcrypt text. Logs of 3.4 have the plain password.

Decoding never depends on the store; `store.apply` executes requests. Encoding gives exactly etcd's bytes. `messages.py` has the
requests, and is generated from etcd's `.proto` files.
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
"""An id, and perhaps a user: etcd logs the name in a client's certificate even if access control is off."""
_recognise_update = recogniser()
_NUMBERS = {body: number for number, body in BODIES.items()}


@dataclass(frozen=True, slots=True)
class Request:
    """The request of one log entry: its user (empty without access control) and its body.

    `body` is None if this release of backstay does not know the kind of request.
    """

    body: Message | None
    id: int = 0
    username: str = ""
    auth_revision: int = 0


def decode_request(data: bytes) -> Request:
    """The request in the data of a log entry of type 0. Raises `FormatError`."""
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
    """`request` as etcd writes it into its log. v2 and unknown requests cannot be written."""
    if request.body is None or type(request.body) not in _NUMBERS:
        raise ValueError(f"a request of type {type(request.body).__name__} cannot be encoded")
    number = _NUMBERS[type(request.body)]
    body = protowire.bytes_field(number, encode(request.body))
    header = protowire.bytes_field(_HEADER, encode(RequestHeader(request.id, request.username, request.auth_revision)))
    return body + header if number < _HEADER else header + body


def is_compaction(data: bytes) -> bool:
    """Whether the request that begins with `data` is a compaction. One byte is enough."""
    return data[:1] == b"\x3a"


def decode_plain_put(data: bytes) -> tuple[bytes, bytes] | None:
    """The key and value of a put without other fields, as in nearly all entries of a busy log; None for any other request.

    The user is not returned, so the result is enough only while access control is off.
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
    """Like `decode_plain_put`, but also for the update of Kubernetes: (key, value, the mod revision that the key must have)."""
    found = _TXN_START.match(data)
    if found is None:
        put = decode_plain_put(data)
        return (*put, None) if put is not None else None
    body_end = found.end() + _varint(found[1])
    update = _recognise_update(data[found.end() : body_end]) if _is_plain_header(data, body_end) else None
    return (update[0], update[2], update[1]) if update is not None else None


def _is_plain_header(data: bytes, start: int) -> bool:
    """Whether `data` ends with a header that begins at `start`."""
    header = _PLAIN_HEADER.fullmatch(data, start)
    if header is None or len(data) != start + 3 + data[start + 2]:
        return False
    return header[1] is None or header[1][0] == len(header[2])


def _varint(encoded: bytes) -> int:
    value = 0
    for byte in reversed(encoded):
        value = value << 7 | byte & 0x7F
    return value
