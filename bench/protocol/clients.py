"""Expensive clients: each sends up to a megabyte of one kind of frames (RFC 9113, section 10.5, and known attacks on HTTP/2).

They run against servers that `both` starts on the loopback, and against nothing else.
"""

from collections.abc import Callable, Iterator

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.server.calls.methods import PATHS, Op
from tests.support.server.http2_bytes import PREFACE, call, frame, headers, literal, named

DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE, CONTINUATION = 0, 1, 2, 3, 4, 6, 8, 9
BEGIN = PREFACE + frame(SETTINGS, 0, 0, b"")
CANCEL = (8).to_bytes(4)
RANGE = rpc.RangeRequest(key=b"key").SerializeToString()

Frames = Iterator[bytes]
"""For one connection, without end. A client whose connection is closed begins again on another one."""


def _framed(message: bytes) -> bytes:
    return b"\0" + len(message).to_bytes(4) + message


def _calls(path: str, *, end_stream: bool) -> Iterator[tuple[int, bytes]]:
    later = b"\x83\x86\xc0\xbf\x0f\x10\x10application/grpc\xbe"  # indexes of what the first block has added
    yield 1, headers(1, call(path.encode()), end_stream=end_stream)
    for stream in range(3, 1 << 30, 2):
        yield stream, headers(stream, later, end_stream=end_stream)


def _settings(window: int) -> bytes:
    return frame(SETTINGS, 0, 0, b"\0\4" + window.to_bytes(4))


def _rapid_reset() -> Frames:
    for stream, begin in _calls(PATHS[Op.RANGE], end_stream=False):
        yield begin + frame(RST_STREAM, 0, stream, CANCEL)


def _rapid_reset_of_whole_calls() -> Frames:
    for stream, begin in _calls(PATHS[Op.RANGE], end_stream=False):
        yield begin + frame(DATA, 1, stream, _framed(RANGE)) + frame(RST_STREAM, 0, stream, CANCEL)


def _rapid_reset_of_http() -> Frames:
    for stream in range(1, 1 << 30, 2):
        yield headers(stream, b"\x82\x86\x84", end_stream=True) + frame(RST_STREAM, 0, stream, CANCEL)


def _continuation() -> Frames:
    yield frame(HEADERS, 0, 1, b"\x83\x86")
    while True:
        yield frame(CONTINUATION, 0, 1, named(b"a", b"b"))


def _same(data: bytes) -> Frames:
    while True:
        yield data


def _empty_data() -> Frames:
    yield headers(1, call(PATHS[Op.RANGE].encode()))
    yield from _same(frame(DATA, 0, 1, b""))


def _short_data() -> Frames:
    yield headers(1, call(PATHS[Op.PUT].encode())) + frame(DATA, 0, 1, b"\0\0\x0f\0\0")
    yield from _same(frame(DATA, 0, 1, b"a"))


def _padding() -> Frames:
    yield headers(1, call(PATHS[Op.RANGE].encode()))
    yield from _same(frame(DATA, 8, 1, b"\xff" + bytes(255)))


def _open_streams() -> Frames:
    for _, begin in _calls(PATHS[Op.WATCH], end_stream=False):
        yield begin


def _requests_that_never_end() -> Frames:
    for stream, begin in _calls(PATHS[Op.PUT], end_stream=False):
        yield begin + frame(DATA, 0, stream, b"\0\0\x0f\0\0" + bytes(1000))


def _windows_of_many_streams() -> Frames:
    """Half of the bytes open calls, the others change the initial window of all of them."""
    yield _settings(0)
    calls = _calls(PATHS[Op.RANGE], end_stream=False)
    for _ in range(10_000):
        yield next(calls)[1]
    while True:
        yield _settings(1) + _settings(0)


def _answers_byte_by_byte() -> Frames:
    """Whole calls whose answers get one byte of window at a time."""
    yield _settings(0)
    for stream, begin in _calls(PATHS[Op.RANGE], end_stream=False):
        if stream > 2000:
            break
        yield begin + frame(DATA, 1, stream, _framed(RANGE))
    for window in range(1, 1 << 30):
        yield _settings(window % 1000)


def _window_updates() -> Frames:
    yield headers(1, call(PATHS[Op.WATCH].encode()))
    yield from _same(frame(WINDOW_UPDATE, 0, 1, (1).to_bytes(4)))


def _indexed_fields() -> Frames:
    """Each byte of a block stands for a field of four kilobytes."""
    large = named(b"a", b"b" * 4000)
    yield headers(1, call(PATHS[Op.RANGE].encode()) + large)
    for stream in range(3, 1 << 30, 2):
        yield headers(stream, b"\x83\x86\x84" + b"\xbe" * 16_000)


def _errors_that_quote() -> Frames:
    """An unknown path of four kilobytes, remembered, which the error would quote percent-encoded."""
    path = literal(4, b"/" + "ö".encode() * 1984)
    content_type = b"\x5f\x10application/grpc"
    yield headers(1, b"\x83\x86" + content_type + path, end_stream=True)
    for stream in range(3, 1 << 30, 2):
        yield headers(stream, b"\x83\x86\xbe\x0f\x10\x10application/grpc", end_stream=True)


def _whole_calls() -> Frames:
    for stream, begin in _calls(PATHS[Op.RANGE], end_stream=False):
        yield begin + frame(DATA, 1, stream, _framed(RANGE))


CLIENTS: dict[str, Callable[[], Frames]] = {
    "streams opened and reset": _rapid_reset,
    "whole calls, reset": _rapid_reset_of_whole_calls,
    "HTTP requests, reset": _rapid_reset_of_http,
    "CONTINUATION without end": _continuation,
    "PING": lambda: _same(frame(PING, 0, 0, bytes(8))),
    "SETTINGS": lambda: _same(frame(SETTINGS, 0, 0, b"")),
    "PRIORITY": lambda: _same(frame(PRIORITY, 0, 1, bytes(5))),
    "empty DATA": _empty_data,
    "DATA of one byte": _short_data,
    "DATA with padding only": _padding,
    "WINDOW_UPDATE by 1": _window_updates,
    "open watch streams": _open_streams,
    "requests that never end": _requests_that_never_end,
    "initial window of 10,000 calls": _windows_of_many_streams,
    "answers byte by byte": _answers_byte_by_byte,
    "indexed fields of 4 KB": _indexed_fields,
    "errors that quote a long path": _errors_that_quote,
    "whole calls, answers not read": _whole_calls,
    "errors, answers not read": _errors_that_quote,
}
READ_NOTHING = frozenset({"whole calls, answers not read", "errors, answers not read"})
