"""The HTTP/2 frames that a gRPC client needs (RFC 9113, section 6)."""

from struct import Struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADER_BYTES = 9
LARGEST_FRAME = 16384
"""The maximum frame payload size, unless the receiver's settings allow more."""

DATA, HEADERS, _PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)

END_STREAM = ACK = 0x01
END_HEADERS = 0x04
PADDED = 0x08
PRIORITY = 0x20

ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE = 2, 3, 4, 5
"""The identifiers of the HTTP/2 settings that this client sends or reads."""

CANCEL = 8
"""The HTTP/2 error code for a stream that the client has cancelled."""

HEADER = Struct(">HBBBL")
"""The frame header: the 24-bit length (in two fields), type, flags and stream ID."""
NUMBER = Struct(">L")
SETTING = Struct(">HL")


class ProtocolError(Exception):
    """The peer does not support HTTP/2 or has violated the protocol."""


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """Encode an HTTP/2 frame."""
    size = len(payload)
    return HEADER.pack(size >> 8, size & 0xFF, kind, flags, stream) + payload


def window_update(stream: int, size: int) -> bytes:
    """Encode a WINDOW_UPDATE frame that allows the peer to send `size` more bytes."""
    return frame(WINDOW_UPDATE, 0, stream, NUMBER.pack(size))


def settings(values: dict[int, int]) -> bytes:
    """Encode a SETTINGS frame with the given values."""
    return frame(SETTINGS, 0, 0, b"".join(SETTING.pack(*setting) for setting in values.items()))


def without_padding(flags: int, payload: memoryview) -> memoryview:
    """Return the payload of a DATA or HEADERS frame with its padding removed."""
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise ProtocolError("the server sent an HTTP/2 frame with more padding than content")
    return payload[1 : len(payload) - payload[0]]
