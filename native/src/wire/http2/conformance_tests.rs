//! HTTP/2 conformance tests. Each case covers one RFC 9113 rule that a client can violate. Run
//! `python -m bench.protocol.h2spec` for more extensive checks.

use super::frame::{
    DEFAULT_WINDOW, ErrorCode, FrameHeader, HEADER_BYTES, PREFACE, flag, kind, write_frame_header,
};
use super::fuzz::{connection, shared};
use super::session::Session;
use ErrorCode::{
    CompressionError, EnhanceYourCalm, FlowControlError, FrameSizeError, NoError, ProtocolError,
    RefusedStream, StreamClosed,
};

/// The server's reaction to the frames sent by a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Accepted,
    Reset(ErrorCode),
    GoAway(ErrorCode),
}
use Outcome::{Accepted, GoAway, Reset};

const CALL: &[u8] = b"\x83\x86\x44\x0b/kv.KV/Txn0\x5f\x10application/grpc";
const OPEN: u8 = flag::END_HEADERS;
const WHOLE: u8 = flag::END_HEADERS | flag::END_STREAM;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    write_frame_header(&mut frame, payload.len(), kind, flags, stream);
    frame.extend_from_slice(payload);
    frame
}

/// Builds a HEADERS frame that opens a unary call without ending the stream.
fn open(stream: u32) -> Vec<u8> {
    let path = b"\x83\x86\x44\x0a/kv.KV/Txn\x0f\x10\x10application/grpc";
    frame(kind::HEADERS, OPEN, stream, path)
}

fn send(session: &mut Session, frames: &[Vec<u8>]) -> Outcome {
    session.out.clear();
    if let Err(code) = session.receive(&frames.concat()) {
        return GoAway(code);
    }
    session.pump();
    let mut rest = &session.out[..];
    while let Some(header) = rest.first_chunk::<HEADER_BYTES>() {
        let header = FrameHeader::read(header);
        let payload = &rest[HEADER_BYTES..HEADER_BYTES + header.length];
        if header.kind == kind::RST_STREAM {
            let codes = [
                ProtocolError,
                FlowControlError,
                StreamClosed,
                FrameSizeError,
                RefusedStream,
            ];
            let code = codes.into_iter().find(|code| payload[3] == *code as u8);
            return Reset(code.unwrap_or(NoError));
        }
        rest = &rest[HEADER_BYTES + header.length..];
    }
    Accepted
}

fn begin() -> Session {
    let mut session = Session::new(shared(50), connection());
    let begin = [PREFACE.to_vec(), frame(kind::SETTINGS, 0, 0, b"")];
    assert_eq!(send(&mut session, &begin), Accepted);
    session
}

fn check(rule: &str, frames: &[Vec<u8>], expected: Outcome) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let _entered = runtime.enter();
    let mut session = begin();
    assert_eq!(send(&mut session, frames), expected, "{rule}");
    session.close();
    assert_eq!(
        session.shared.inbox.kept_bytes(),
        0,
        "{rule}: bytes of a closed connection"
    );
}

#[test]
fn a_connection_begins_with_the_preface_and_settings() {
    let mut session = Session::new(shared(50), connection());
    let wrong = [b"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n".to_vec()];
    assert_eq!(send(&mut session, &wrong), GoAway(ProtocolError));
    let mut session = Session::new(shared(50), connection());
    let ping = [PREFACE.to_vec(), frame(kind::PING, 0, 0, &[0; 8])];
    assert_eq!(send(&mut session, &ping), GoAway(ProtocolError));
}

#[test]
fn frames_have_the_streams_and_lengths_of_their_types() {
    let (data, headers, reset) = (kind::DATA, kind::HEADERS, kind::RST_STREAM);
    for (rule, frames, expected) in [
        ("4.1 unknown types", vec![frame(0x16, 0, 0, b"x")], Accepted),
        (
            "4.2 size",
            vec![frame(data, 0, 1, &[0; 16_385])],
            GoAway(FrameSizeError),
        ),
        (
            "6.1 padding",
            vec![open(1), frame(data, 8, 1, b"\x05abc")],
            GoAway(ProtocolError),
        ),
        (
            "6.2 stream 0",
            vec![frame(headers, WHOLE, 0, CALL)],
            GoAway(ProtocolError),
        ),
        (
            "6.3 length",
            vec![frame(kind::PRIORITY, 0, 1, &[0; 4])],
            Reset(FrameSizeError),
        ),
        (
            "6.3 stream 0",
            vec![frame(kind::PRIORITY, 0, 0, &[0; 5])],
            GoAway(ProtocolError),
        ),
        (
            "6.4 length",
            vec![open(1), frame(reset, 0, 1, b"x")],
            GoAway(FrameSizeError),
        ),
        (
            "6.5 ACK",
            vec![frame(kind::SETTINGS, 1, 0, &[0; 6])],
            GoAway(FrameSizeError),
        ),
        (
            "6.5 stream",
            vec![frame(kind::SETTINGS, 0, 1, b"")],
            GoAway(ProtocolError),
        ),
        (
            "6.5 length",
            vec![frame(kind::SETTINGS, 0, 0, b"abc")],
            GoAway(FrameSizeError),
        ),
        (
            "6.6 push",
            vec![frame(kind::PUSH_PROMISE, 4, 1, &[0; 4])],
            GoAway(ProtocolError),
        ),
        (
            "6.7 stream",
            vec![frame(kind::PING, 0, 1, &[0; 8])],
            GoAway(ProtocolError),
        ),
        (
            "6.7 length",
            vec![frame(kind::PING, 0, 0, &[0; 7])],
            GoAway(FrameSizeError),
        ),
        (
            "6.8 stream",
            vec![frame(kind::GOAWAY, 0, 1, &[0; 8])],
            GoAway(ProtocolError),
        ),
        (
            "6.9 length",
            vec![frame(kind::WINDOW_UPDATE, 0, 0, &[0; 3])],
            GoAway(FrameSizeError),
        ),
        (
            "6.9 zero",
            vec![frame(kind::WINDOW_UPDATE, 0, 0, &[0; 4])],
            GoAway(ProtocolError),
        ),
        (
            "6.10 alone",
            vec![frame(kind::CONTINUATION, 4, 1, b"")],
            GoAway(ProtocolError),
        ),
    ] {
        check(rule, &frames, expected);
    }
}

#[test]
fn settings_have_valid_values() {
    for (rule, setting, expected) in [
        ("push", [0, 2, 0, 0, 0, 2], GoAway(ProtocolError)),
        ("window", [0, 4, 0x80, 0, 0, 0], GoAway(FlowControlError)),
        (
            "small frames",
            [0, 5, 0, 0, 0x3f, 0xff],
            GoAway(ProtocolError),
        ),
        ("large frames", [0, 5, 1, 0, 0, 0], GoAway(ProtocolError)),
        ("unknown", [0, 99, 1, 0, 0, 0], Accepted),
    ] {
        check(rule, &[frame(kind::SETTINGS, 0, 0, &setting)], expected);
    }
}

#[test]
fn streams_open_in_order_and_end_once() {
    let end = frame(kind::DATA, flag::END_STREAM, 1, b"\0\0\0\0\0");
    let cancel = frame(kind::RST_STREAM, 0, 1, &[0, 0, 0, 8]);
    for (rule, frames, expected) in [
        (
            "5.1 idle: DATA",
            vec![frame(kind::DATA, 0, 1, b"")],
            GoAway(ProtocolError),
        ),
        (
            "5.1 idle: RST_STREAM",
            vec![cancel.clone()],
            GoAway(ProtocolError),
        ),
        (
            "5.1 half-closed: DATA",
            vec![open(1), end.clone(), end.clone()],
            Reset(StreamClosed),
        ),
        (
            "5.1 half-closed: HEADERS",
            vec![open(1), end.clone(), open(1)],
            Reset(StreamClosed),
        ),
        (
            "5.1 closed: DATA",
            vec![open(1), cancel.clone(), end],
            Reset(StreamClosed),
        ),
        (
            "5.1 closed: HEADERS",
            vec![open(1), cancel, open(1)],
            GoAway(StreamClosed),
        ),
        ("5.1.1 even number", vec![open(2)], GoAway(ProtocolError)),
        (
            "5.1.1 lower number",
            vec![open(5), open(3)],
            GoAway(StreamClosed),
        ),
        (
            "5.1.2 too many",
            (0..51).map(|n| open(2 * n + 1)).collect(),
            Reset(RefusedStream),
        ),
        (
            "8.1 second HEADERS",
            vec![open(1), open(1)],
            Reset(ProtocolError),
        ),
    ] {
        check(rule, &frames, expected);
    }
}

#[test]
fn header_blocks_are_complete_and_valid() {
    let part = frame(kind::HEADERS, 0, 1, b"\x83");
    let more = |flags, payload| frame(kind::CONTINUATION, flags, 1, payload);
    let whole = |block: &[u8]| vec![frame(kind::HEADERS, WHOLE, 1, block)];
    let long: Vec<_> = (0..9).map(|_| more(0, &[0; 1000])).collect();
    for (rule, frames, expected) in [
        (
            "6.10 other frame",
            vec![part.clone(), open(3)],
            GoAway(ProtocolError),
        ),
        (
            "10.5 empty CONTINUATION",
            vec![part.clone(), more(0, b"")],
            GoAway(EnhanceYourCalm),
        ),
        (
            "10.5.1 long block",
            [&[part][..], &long].concat(),
            GoAway(EnhanceYourCalm),
        ),
        (
            "4.3 compression",
            whole(b"\xff\xff"),
            GoAway(CompressionError),
        ),
        (
            "8.2.1 uppercase",
            whole(b"\x83\x86\x84\x00\x01A\x01b"),
            Reset(ProtocolError),
        ),
        (
            "8.2.2 connection",
            whole(b"\x83\x86\x84\x00\x0aconnection\x05close"),
            Reset(ProtocolError),
        ),
        ("8.3.1 no path", whole(b"\x83\x86"), Reset(ProtocolError)),
        (
            "8.1.1 content-length",
            whole(b"\x83\x86\x84\x0f\x0d\x015"),
            Reset(ProtocolError),
        ),
    ] {
        check(rule, &frames, expected);
    }
}

#[test]
fn windows_are_enforced() {
    let full = frame(kind::DATA, 0, 1, &[0; 16_384]);
    let message = frame(kind::DATA, 0, 1, b"\0\0\0\x80\0");
    let more = |stream, bytes: u32| frame(kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    let largest = (1 << 31) - 1 - DEFAULT_WINDOW as u32;
    for (rule, frames, expected) in [
        (
            "connection",
            vec![more(0, largest), more(0, 1)],
            GoAway(FlowControlError),
        ),
        (
            "stream",
            vec![open(1), more(1, largest), more(1, 1)],
            Reset(FlowControlError),
        ),
        (
            "stream: zero",
            vec![open(1), more(1, 0)],
            Reset(ProtocolError),
        ),
    ] {
        check(rule, &frames, expected);
    }
    // The server does not replenish the window of a stream that it is not reading.
    let mut session = begin();
    assert_eq!(send(&mut session, &[open(1), message]), Accepted);
    session
        .calls
        .get_mut(&1)
        .unwrap()
        .window
        .receive(240 << 10)
        .unwrap();
    assert_eq!(send(&mut session, &[full]), Reset(FlowControlError));
}

#[test]
fn a_request_that_stops_growing_is_refused() {
    let mut session = begin();
    let part = frame(kind::DATA, 0, 1, b"\0\0\0\0\xffabc");
    assert_eq!(send(&mut session, &[open(1), part]), Accepted);
    session.end_stalled_requests();
    assert!(session.has_call(1), "it has just grown");
    session.end_stalled_requests();
    assert!(!session.has_call(1));
    assert_eq!(session.shared.inbox.kept_bytes(), 0);
}

#[test]
fn an_error_is_not_much_larger_than_its_request() {
    let mut session = begin();
    let path = [&b"\x83\x86\x44\x7f\x81\x1e"[..], &[0xc3; 3968]].concat();
    let content_type = b"\x0f\x10\x10application/grpc";
    let first = frame(kind::HEADERS, WHOLE, 1, &[&path[..], content_type].concat());
    assert_eq!(send(&mut session, &[first]), Accepted);
    assert!(session.out.len() < 5000, "{} bytes", session.out.len());
    let block = [&b"\x83\x86\xbe"[..], content_type].concat();
    assert_eq!(
        send(&mut session, &[frame(kind::HEADERS, WHOLE, 3, &block)]),
        Accepted
    );
    assert!(session.out.len() < 500, "{} bytes", session.out.len());
}

#[test]
fn a_new_initial_window_opens_blocked_streams() {
    let mut session = begin();
    let window = |bytes: u32| {
        let value = [&[0, 4][..], &bytes.to_be_bytes()].concat();
        frame(kind::SETTINGS, 0, 0, &value)
    };
    let end = frame(kind::DATA, flag::END_STREAM, 1, b"\0\0\0\0\0");
    assert_eq!(send(&mut session, &[window(0), open(1), end]), Accepted);
    session.send(1, crate::wire::framed(b"answer"));
    session.pump();
    assert_eq!((session.blocked.len(), session.ready.len()), (1, 0));
    assert_eq!(send(&mut session, &[window(4)]), Accepted);
    assert!(
        session.out.ends_with(b"\0\0\0\0"),
        "four bytes of the answer"
    );
    assert_eq!((session.blocked.len(), session.ready.len()), (1, 0));
    assert_eq!(send(&mut session, &[window(11)]), Accepted);
    assert!(session.out.ends_with(b"\x06answer"));
}

#[test]
fn each_message_of_a_stream_has_a_frame_of_its_own() {
    let mut session = begin();
    assert_eq!(send(&mut session, &[open(1)]), Accepted);
    session.out.clear();
    let messages = [&b"created"[..], b"first event", b"second"].map(crate::wire::framed);
    let [created, first, second] = messages.clone();
    session.send(1, created);
    // Send two messages in one buffer, as happens when several watches share a stream.
    session.send(1, [first, second].concat().into());
    session.pump();
    let frames = messages.map(|message| frame(kind::DATA, 0, 1, &message));
    assert!(session.out.ends_with(&frames.concat()));
}
