"""The frames of HTTP/2 that a gRPC client needs (RFC 9113, section 6)."""

from struct import Struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADER_BYTES = 9
LARGEST_FRAME = 16384
"""The largest payload of a frame, unless the settings of the receiver allow more."""

DATA, HEADERS, _PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)

END_STREAM = ACK = 0x01
END_HEADERS = 0x04
PADDED = 0x08
PRIORITY = 0x20

ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE = 2, 3, 4, 5
"""The settings that this client sends or reads."""

CANCEL = 8
"""The error code for a call that the client no longer needs."""

HEADER = Struct(">HBBBL")
"""The header of a frame: the length in two parts, the type, the flags, and the stream."""
NUMBER = Struct(">L")
SETTING = Struct(">HL")


class ProtocolError(Exception):
    """The peer does not speak HTTP/2, or breaks its rules."""


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """One frame."""
    size = len(payload)
    return HEADER.pack(size >> 8, size & 0xFF, kind, flags, stream) + payload


def window_update(stream: int, size: int) -> bytes:
    """Allow the peer to send `size` more bytes."""
    return frame(WINDOW_UPDATE, 0, stream, NUMBER.pack(size))


def settings(values: dict[int, int]) -> bytes:
    """The client's settings."""
    return frame(SETTINGS, 0, 0, b"".join(SETTING.pack(*setting) for setting in values.items()))


def without_padding(flags: int, payload: memoryview) -> memoryview:
    """The payload of a DATA or HEADERS frame without its padding."""
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise ProtocolError("the server sent an HTTP/2 frame with more padding than content")
    return payload[1 : len(payload) - payload[0]]
