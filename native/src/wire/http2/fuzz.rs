//! Fuzz tests that run the HTTP/2 server against randomly generated clients, half of which send corrupted input.
//!
//! For any input, the server must not panic, must send only valid frames within the client's flow-control windows, and
//! must release all state when the connection closes. `make test` runs a sample, and `make fuzz` runs for
//! `FUZZ_SECONDS`. A failure reports its seed, which can be replayed by setting `FUZZ_SEED`.

use super::frame::{
    DEFAULT_WINDOW, FrameHeader, HEADER_BYTES, MAX_FRAME_SIZE, PREFACE, flag, kind,
    write_frame_header, write_number,
};
use super::hpack::Decoder;
use super::session::Session;
use super::sessions::Sessions;
use crate::fuzz::{self, Chance};
use crate::journal::watermark::Watermark;
use crate::wire::calls::{Answer, Request};
use crate::wire::connection::{Connection, ListenerServices};
use crate::wire::delivery::Delivery;
use crate::wire::grpc_frames::framed;
use crate::wire::inbox::Incoming;
use crate::wire::lock::lock;
use crate::wire::methods::{Kind, Method, Methods};
use crate::wire::options::Options;
use crate::wire::outbox::Output;
use crate::wire::requests::{read_put, read_range};
use crate::wire::responses::Header;
use crate::wire::shared::Shared;
use crate::wire::status::Status;
use bytes::Bytes;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) const PATHS: [(&str, Kind); 5] = [
    ("/kv.KV/Range", Kind::Range),
    ("/kv.KV/Put", Kind::Put),
    ("/kv.KV/Txn", Kind::Unary),
    ("/kv.KV/Snapshot", Kind::ServerStream),
    ("/kv.KV/Watch", Kind::BidiStream),
];

/// Creates the shared state of a test server that has a few methods and no sockets. Each connection may have up to
/// `streams` open streams.
pub(in crate::wire) fn shared(streams: u32) -> Arc<Shared> {
    let table = PATHS.iter().enumerate();
    let methods =
        table.map(|(place, (path, kind))| ((*path).to_owned(), Method { place, kind: *kind }));
    let options = Options {
        highest_file: i32::MAX,
        message_bytes: 50_000,
        longest_range: 1000,
        streams,
        header_bytes: 4096,
        waiting_calls: 100,
        waiting_bytes: 1 << 20,
        unread_bytes: 10_000,
        undelivered_bytes: 10_000,
        handshake: Duration::from_secs(1),
        first_byte_timeout: Duration::from_secs(1),
        keepalive: None,
        keepalive_answer: Duration::from_secs(1),
        keepalive_least: None,
        slow: Duration::from_secs(100),
        tells_authority: false,
        first_number: 1,
        handling_bounds: Vec::new(),
    };
    Arc::new(
        Shared::new(
            options,
            Methods::new(methods),
            Header::new(1, 2, 3),
            Arc::new(Watermark::default()),
        )
        .unwrap(),
    )
}

/// Creates a connection for the test server.
pub(in crate::wire) fn connection() -> Arc<Connection> {
    let listening = ListenerServices {
        place: 0,
        serves_grpc: true,
        serves_http: true,
    };
    Arc::new(Connection::new(1, String::new(), listening))
}

/// Generates the byte stream of a well-behaved client, starting with the connection preface.
fn client(chance: &mut Chance) -> Vec<u8> {
    let mut input = PREFACE.to_vec();
    write_frame_header(&mut input, 6, kind::SETTINGS, 0, 0);
    input.extend_from_slice(&[0, 4]);
    input.extend_from_slice(&(chance.below(100_000) as u32).to_be_bytes());
    let mut stream = 1;
    for _ in 0..chance.below(12) {
        call(chance, &mut input, stream);
        match chance.below(8) {
            0 => write_number(&mut input, kind::RST_STREAM, stream, 8),
            1 => write_number(
                &mut input,
                kind::WINDOW_UPDATE,
                stream,
                1 + chance.below(100_000) as u32,
            ),
            2 => write_number(
                &mut input,
                kind::WINDOW_UPDATE,
                0,
                1 + chance.below(100_000) as u32,
            ),
            3 => {
                write_frame_header(&mut input, 8, kind::PING, 0, 0);
                input.extend_from_slice(b"01234567");
            }
            _ => {}
        }
        stream += 2;
    }
    input
}

fn call(chance: &mut Chance, input: &mut Vec<u8>, stream: u32) {
    let path = PATHS[chance.below(PATHS.len())].0.as_bytes();
    let mut block = b"\x83\x86\x44".to_vec();
    block.push(path.len() as u8);
    block.extend_from_slice(path);
    block.extend_from_slice(b"\x5f\x10application/grpc");
    if chance.is_one_in(4) {
        block.extend_from_slice(b"\x40\x05token\x03abc");
    }
    let cut = if chance.is_one_in(4) {
        chance.below(block.len())
    } else {
        block.len()
    };
    let is_whole = cut == block.len();
    write_frame_header(
        input,
        cut,
        kind::HEADERS,
        if is_whole { flag::END_HEADERS } else { 0 },
        stream,
    );
    input.extend_from_slice(&block[..cut]);
    if !is_whole {
        write_frame_header(
            input,
            block.len() - cut,
            kind::CONTINUATION,
            flag::END_HEADERS,
            stream,
        );
        input.extend_from_slice(&block[cut..]);
    }
    let mut body = b"\x0a\x03key".to_vec();
    if chance.is_one_in(3) {
        body = chance.bytes(40_000);
    }
    let message = framed(&body);
    let mut rest = &message[..];
    loop {
        let length = if chance.is_one_in(3) {
            chance.below(rest.len() + 1)
        } else {
            rest.len()
        }
        .min(MAX_FRAME_SIZE);
        let (part, after) = rest.split_at(length);
        rest = after;
        let flags = if rest.is_empty() { flag::END_STREAM } else { 0 };
        write_frame_header(input, part.len(), kind::DATA, flags, stream);
        input.extend_from_slice(part);
        if rest.is_empty() {
            return;
        }
    }
}

fn damage(chance: &mut Chance, input: &mut Vec<u8>) {
    for _ in 0..1 + chance.below(4) {
        let at = chance.below(input.len());
        match chance.below(5) {
            0 => input.truncate(at.max(1)),
            1 => input[at] = chance.next() as u8,
            2 => input[at] ^= 1 << chance.below(8),
            3 => drop(input.splice(at..at, chance.bytes(30))),
            _ => drop(input.drain(at..(at + chance.below(30)).min(input.len()))),
        }
        if input.is_empty() {
            input.push(0);
        }
    }
}

/// Simulates the request handler by responding to each pending call immediately, later, with an error or not at all.
pub(super) fn answer(chance: &mut Chance, shared: &Arc<Shared>, sessions: &Sessions) {
    let delivery = Delivery { shared, sessions };
    let send = |output| delivery.pass_on(output, Instant::now(), Duration::ZERO);
    for incoming in shared.inbox.take(1000) {
        match incoming {
            Incoming::Call {
                request, waiting, ..
            } => {
                let answer = match chance.below(4) {
                    0 => Answer::Refusal(Status::UNDECODABLE),
                    1 => Answer::Message(framed(&chance.bytes(60_000))),
                    _ => Answer::Put(chance.next() as i64),
                };
                match request {
                    Request::Raw(_, number) if chance.is_one_in(2) => {
                        send(Output::Later(number, waiting));
                        if chance.is_one_in(2) {
                            send(Output::AnswerLater(number, answer));
                        }
                    }
                    _ => send(Output::Answer(waiting, answer)),
                }
            }
            Incoming::Stream(_, stream, body) => {
                shared.inbox.remove(body.len());
                stream.event_handled();
                let message = framed(&chance.bytes(3000));
                stream.will_send(message.len());
                send(Output::Message(stream.clone(), message));
                if chance.is_one_in(4) {
                    send(Output::End(stream, Status::OK));
                }
            }
            Incoming::Left { .. } => {}
        }
    }
}

/// Parses and validates the server's frames as a client would. Returns the total size of the DATA payloads.
fn check(sent: &[u8], headers: &mut Decoder) -> i64 {
    let (mut at, mut data) = (0, 0);
    while at < sent.len() {
        let header = sent[at..].first_chunk().expect("a whole frame header");
        let header = FrameHeader::read(header);
        assert!(header.length <= MAX_FRAME_SIZE, "{header:?}");
        let start = at + HEADER_BYTES;
        let payload = &sent[start..start + header.length];
        match header.kind {
            kind::DATA => data += header.length as i64,
            kind::HEADERS => {
                headers.read(payload, |_, _| ()).expect("valid headers");
            }
            _ => {}
        }
        at = start + header.length;
    }
    data
}

/// Runs one randomly generated client connection from start to finish.
fn random_client(seed: u64) {
    let mut chance = Chance(seed | 1);
    let (shared, sessions) = (shared(50), Sessions::default());
    let conn = connection();
    let session = sessions.add(Session::new(shared.clone(), conn.clone()));
    let mut bytes = client(&mut chance);
    let is_damaged = chance.is_one_in(2);
    if is_damaged {
        damage(&mut chance, &mut bytes);
    }
    let (mut headers, mut data, mut granted) = (Decoder::default(), 0, DEFAULT_WINDOW);
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        let (part, after) = rest.split_at(1 + chance.below(rest.len()));
        rest = after;
        let received = lock(&session).receive(part);
        assert!(
            received.is_ok() || is_damaged,
            "a valid client is refused: {received:?}"
        );
        answer(&mut chance, &shared, &sessions);
        let mut session = lock(&session);
        session.resume();
        if !is_damaged && rest.is_empty() {
            let mut more = Vec::new();
            write_number(&mut more, kind::WINDOW_UPDATE, 0, 50_000);
            granted += 50_000;
            session.receive(&more).unwrap();
        }
        session.pump();
        session.start_postponed();
        data += check(&std::mem::take(&mut session.out), &mut headers);
        if received.is_err() {
            break;
        }
    }
    assert!(
        is_damaged || data <= granted + 12 * 100_000,
        "{data} bytes for a window of {granted}"
    );
    lock(&session).close();
    answer(&mut chance, &shared, &sessions);
    let session = lock(&session);
    assert!(lock(&shared.streams).is_empty());
    assert!(session.calls.is_empty());
    assert!(session.blocked.is_empty());
    assert_eq!((session.incomplete, session.undelivered), (0, 0));
    assert_eq!(shared.inbox.in_flight(), 0);
    assert_eq!(conn.unhandled_events(), 0);
    assert_eq!(shared.inbox.kept_bytes(), 0, "bytes of a closed connection");
}

fn requests(seed: u64) {
    let mut chance = Chance(seed | 1);
    let mut body = b"\x0a\x03key\x12\x05value\x18\x07\x20\x01".to_vec();
    damage(&mut chance, &mut body);
    let body = Bytes::from(body);
    let _ = (read_put(&body), read_range(&body, 1000));
    let _ = Decoder::default().read(&body, |_, _| ());
    let _ = super::huffman::decode(&body, &mut Vec::new());
}

#[test]
fn whatever_clients_send_only_they_suffer() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let _entered = runtime.enter();
    let count = fuzz::repeat(500, |seed| {
        requests(seed);
        random_client(seed);
    });
    println!("{count} clients");
}
