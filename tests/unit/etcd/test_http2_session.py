"""gRPC over HTTP/2 without a network: what a server may do to a client, and what arrives of it."""

import pytest
from hpack import Decoder, Encoder
from hypothesis import given
from hypothesis import strategies as st

from backstay.etcd.grpc_errors import CallFailed, StatusCode
from backstay.etcd.http2 import frames
from backstay.etcd.http2.frames import ProtocolError, frame
from backstay.etcd.http2.headers import USUAL
from backstay.etcd.http2.session import CALL_WINDOW, Call, Session, framed

FIRST = [(":status", "200"), ("content-type", "application/grpc")]
LAST = [("grpc-status", "0"), ("grpc-message", "")]


class Recorded(Call):
    """A call that keeps what it gets."""

    def __init__(self) -> None:
        super().__init__(b"\x83")
        self.got: list[bytes] = []
        self.ends: list[CallFailed | None] = []

    def deliver(self, messages: list[bytes]) -> None:
        self.got += messages

    def finish(self, problem: CallFailed | None) -> None:
        self.ends.append(problem)

    @property
    def failure(self) -> CallFailed:
        (problem,) = self.ends
        assert problem is not None
        return problem


def connected(**settings: int) -> Session:
    """A session whose server has said its settings; what the client said so far is gone."""
    session = Session()
    session.receive(frames.settings({getattr(frames, name): value for name, value in settings.items()}))
    session.out.clear()
    return session


def begun(session: Session, request: bytes = b"?") -> Recorded:
    call = Recorded()
    session.begin(call)
    session.send(call, request, is_last=True)
    return call


def headers(encoder: Encoder, fields: list[tuple[str, str]], stream: int, *, ends: bool = False) -> bytes:
    flags = frames.END_HEADERS | (frames.END_STREAM if ends else 0)
    return frame(frames.HEADERS, flags, stream, encoder.encode(fields))


def answer(encoder: Encoder, stream: int, *messages: bytes) -> bytes:
    """A whole answer, in DATA frames of 100 bytes."""
    data = b"".join(map(framed, messages))
    pieces = b"".join(frame(frames.DATA, 0, stream, data[at : at + 100]) for at in range(0, len(data), 100))
    return headers(encoder, FIRST, stream) + pieces + headers(encoder, LAST, stream, ends=True)


def sent_frames(session: Session) -> list[tuple[int, int, int, bytes]]:
    """Type, flags, stream and payload of what the client wants to send."""
    found, at, out = [], 0, bytes(session.out)
    while at < len(out):
        high, low, kind, flags, stream = frames.HEADER.unpack_from(out, at)
        end = at + frames.HEADER_BYTES + (high << 8 | low)
        found.append((kind, flags, stream, out[at + frames.HEADER_BYTES : end]))
        at = end
    session.out.clear()
    return found


@given(st.lists(st.binary(max_size=300), max_size=4), st.lists(st.integers(1, 120), min_size=1))
def test_messages_arrive_whole_however_the_network_cuts_them(messages: list[bytes], cuts: list[int]) -> None:
    session, encoder = connected(), Encoder()
    calls = [begun(session), begun(session)]  # the second answer uses what HPACK remembers of the first
    data = answer(encoder, 1, *messages) + answer(encoder, 3, *messages)
    while data:
        for cut in cuts:
            session.receive(data[:cut])
            data = data[cut:]
    assert [(call.got, call.ends) for call in calls] == [(messages, [None])] * 2


def test_a_large_request_waits_for_the_servers_windows() -> None:
    session = connected(INITIAL_WINDOW_SIZE=30_000)
    call = begun(session, bytes(100_000))
    assert sum(len(payload) for kind, _, _, payload in sent_frames(session) if kind == frames.DATA) == 30_000
    session.receive(frames.window_update(call.stream, 100_000))
    assert sum(len(payload) for kind, _, _, payload in sent_frames(session) if kind == frames.DATA) == 35_535
    session.receive(frames.window_update(0, 100_000))
    rest = [(flags, len(payload)) for kind, flags, _, payload in sent_frames(session) if kind == frames.DATA]
    assert sum(size for _, size in rest) == 100_005 - 65_535
    assert [flags for flags, _ in rest] == [0] * (len(rest) - 1) + [frames.END_STREAM]


def test_a_slow_reader_stops_the_server_and_a_large_message_does_not() -> None:
    session = connected()
    call = begun(session)
    session.receive(headers(Encoder(), FIRST, 1))
    session.out.clear()
    size = 2 * CALL_WINDOW
    data = framed(bytes(size)) + framed(b"next")
    for at in range(0, len(data), 16_384):
        session.receive(frame(frames.DATA, 0, 1, data[at : at + 16_384]))
    widened = sum(frames.NUMBER.unpack(payload)[0] for kind, _, stream, payload in sent_frames(session) if stream == 1)
    assert widened >= size - CALL_WINDOW, "the message could not have arrived otherwise"
    for _ in range(CALL_WINDOW // 16_384):
        session.receive(frame(frames.DATA, 0, 1, framed(bytes(16_379))))
    assert all(stream == 0 for _, _, stream, _ in sent_frames(session)), "nobody reads"
    session.taken(call, sum(map(len, call.got)))
    assert any(stream == 1 for _, _, stream, _ in sent_frames(session))


def test_calls_above_the_servers_limit_wait_for_their_turn() -> None:
    session, encoder = connected(MAX_CONCURRENT_STREAMS=1), Encoder()
    first, second = begun(session), begun(session)
    assert (first.stream, second.stream) == (1, 0)
    session.receive(answer(encoder, 1, b"one"))
    assert second.stream == 3
    session.receive(answer(encoder, 3, b"two"))
    assert (first.got, second.got, second.ends) == ([b"one"], [b"two"], [None])


def test_a_server_that_leaves_says_which_calls_it_has_not_seen() -> None:
    session, encoder = connected(), Encoder()
    first, second = begun(session), begun(session)
    session.receive(frame(frames.GOAWAY, 0, 0, frames.NUMBER.pack(1) + frames.NUMBER.pack(0) + b"bye"))
    assert (second.failure.code, second.failure.is_unsent) == (StatusCode.UNAVAILABLE, True)
    assert "bye" in session.farewell
    assert begun(session).failure.is_unsent
    session.receive(answer(encoder, 1, b"one"))
    assert (first.got, first.ends) == ([b"one"], [None])


@pytest.mark.parametrize(
    ("fields", "code", "text"),
    [
        (
            [*FIRST, ("grpc-status", "14"), ("grpc-message", "etcdserver: no leader%0A")],
            StatusCode.UNAVAILABLE,
            "no leader\n",
        ),
        ([(":status", "503"), ("content-type", "text/html")], StatusCode.UNAVAILABLE, "HTTP status 503 and text/html"),
        ([(":status", "200"), ("content-type", "text/html")], StatusCode.UNKNOWN, "text/html"),
        ([*FIRST, ("grpc-status", "99")], StatusCode.UNKNOWN, ""),
    ],
)
def test_a_refusal_includes_the_peers_message(fields: list[tuple[str, str]], code: StatusCode, text: str) -> None:
    session = connected()
    call = begun(session)
    session.receive(headers(Encoder(), fields, 1, ends=True))
    assert call.failure.code is code
    assert text in call.failure.text


def test_a_cancelled_call_is_reset_and_its_late_answer_is_ignored() -> None:
    session, encoder = connected(), Encoder()
    call, other = begun(session), begun(session)
    session.out.clear()
    session.cancel(call)
    assert call.failure.code is StatusCode.CANCELLED
    session.receive(answer(encoder, 1, b"late") + answer(encoder, 3, b"other"))
    assert (call.got, other.got) == ([], [b"other"])


@pytest.mark.parametrize(
    "data",
    [
        b"HTTP/1.1 400 Bad Request\r\n\r\n",
        b"SSH-2.0-OpenSSH_9.2\r\n",
        bytes(9),
        b"\x15\x03\x01\x00\x02\x02\x46" + bytes(9),
    ],
    ids=["http1", "ssh", "zeros", "tls"],
)
def test_a_peer_without_http2_is_detected_at_once(data: bytes) -> None:
    with pytest.raises(ProtocolError):
        Session().receive(data)


@given(st.binary(max_size=200))
def test_any_bytes_are_understood_or_refused(data: bytes) -> None:
    session = connected()
    begun(session)
    try:
        session.receive(data)
    except ProtocolError:
        return


@pytest.mark.parametrize("block", USUAL, ids=lambda block: str(len(block)))
def test_the_fast_path_for_etcds_first_headers_agrees_with_the_decoder(block: bytes) -> None:
    assert USUAL[block].items() <= dict(Decoder().decode(block, raw=True)).items()


def test_a_later_call_is_decoded_with_the_updated_hpack_table() -> None:
    session = connected()
    first, last = list(USUAL)[:2]
    begun(session)
    session.receive(frame(frames.HEADERS, frames.END_HEADERS, 1, first) + frame(frames.DATA, 0, 1, framed(b"1")))
    session.receive(frame(frames.HEADERS, frames.END_HEADERS | frames.END_STREAM, 1, last))
    second = begun(session)
    session.receive(
        frame(frames.HEADERS, frames.END_HEADERS, 3, bytes.fromhex("88c0")) + frame(frames.DATA, 0, 3, framed(b"2"))
    )
    session.receive(frame(frames.HEADERS, frames.END_HEADERS | frames.END_STREAM, 3, bytes.fromhex("bfbe")))
    assert (second.got, second.ends) == ([b"2"], [None])
