//! One HTTP/2 connection as a state machine: bytes of the client go in, calls for the store and bytes for the client come out.
//!
//! The other files of this folder implement it: `frame_reader`, `headers`, `data` and `settings` handle the client's frames,
//! `requests` and `frame_writer` the two sides of calls. `task` connects the session with the socket. Only the wire's thread uses
//! it.
//!
//! The work for a client grows with the bytes that it sends, not with its open streams. Its memory is bounded: header blocks,
//! windows, incomplete requests (`Inbox::room`) and bytes to send have limits, and the server reads no more from a client that
//! does not read.

use super::call::{CALL_BYTES, Call};
use super::frame::{DEFAULT_WINDOW, ErrorCode, FrameHeader, kind, setting};
use super::frame::{write_frame_header, write_number};
use super::header_encoder::HeaderEncoder;
use super::hpack::Decoder;
use super::http_requests::HttpRequest;
use super::ping::PingPolicy;
use super::receive_window::{CONNECTION_WINDOW, ReceiveWindow, STREAM_WINDOW};
use crate::wire::connection::Connection;
use crate::wire::inbox::Incoming;
use crate::wire::shared::Shared;
use bytes::{Bytes, BytesMut};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Waker;

/// A session remembers this many streams that the server has reset, because the client may still
/// send frames on them.
const REMEMBERED_RESETS: usize = 100;

#[cfg(not(test))]
type Calls = crate::wire::number_hasher::NumberMap<u32, Call>;
#[cfg(test)]
type Calls = super::counted_calls::CountedCalls;

/// One connection.
pub struct Session {
    pub(super) shared: Arc<Shared>,
    pub(super) conn: Arc<Connection>,
    pub(super) calls: Calls,
    /// Calls and events for the next list of the inbox.
    pub(super) incoming: Vec<Incoming>,
    /// Requests that are not gRPC, for the connection's task.
    pub(super) http_requests: Vec<HttpRequest>,
    /// How many of them the task serves.
    pub(super) open_http_requests: usize,

    // What the client sends.
    /// Bytes that were received, but are not processed yet.
    pub(super) input: BytesMut,
    pub(super) has_preface: bool,
    pub(super) has_settings: bool,
    pub(super) decoder: Decoder,
    /// The beginning of a header block that CONTINUATION frames complete.
    pub(super) header_block: Option<(FrameHeader, Vec<u8>)>,
    pub(super) window: ReceiveWindow,
    /// The highest stream that the client has opened.
    pub(super) last_stream: u32,
    /// Streams that the server has reset lately.
    pub(super) resets: VecDeque<u32>,
    /// Streams whose next message is not read for now.
    pub(super) paused: VecDeque<u32>,
    /// Calls that wait until the client has read more of its answers.
    pub(super) postponed: VecDeque<u32>,
    pub(super) ping_policy: PingPolicy,
    /// The `:authority` of the last call.
    pub(super) authority: Bytes,
    /// The size of all incomplete requests.
    pub(super) incomplete: usize,
    /// The number of bytes that this connection last reported to `Inbox::count_incomplete`.
    counted: usize,
    /// Calls that the store has not handled yet.
    pub(super) unhandled: usize,

    // What the server sends.
    /// Frames for the socket.
    pub(super) out: Vec<u8>,
    /// How much of `out` the socket has taken.
    pub(super) written: usize,
    pub(super) encoder: HeaderEncoder,
    /// The connection's window, which the client announces.
    pub(super) send_window: i64,
    /// The client's `SETTINGS_INITIAL_WINDOW_SIZE`.
    pub(super) initial_window: i64,
    /// Streams that have something to send.
    pub(super) ready: VecDeque<u32>,
    /// Streams that cannot send their data because their windows are used up, each with its negated `credit`. When the client's
    /// initial window is larger than that number, the stream can send again.
    pub(super) blocked: BTreeSet<(i64, u32)>,
    /// The sum of `Sending::undelivered` for all open calls.
    pub(super) undelivered: usize,
    /// Wakes the connection's task.
    pub(super) task: Option<Waker>,
    /// The connection closes after its last call.
    pub(super) is_closing: bool,
}

impl Session {
    /// A new connection, with the server's SETTINGS in `out`.
    pub fn new(shared: Arc<Shared>, conn: Arc<Connection>) -> Self {
        let mut session = Self {
            shared,
            conn,
            calls: Calls::default(),
            incoming: Vec::new(),
            http_requests: Vec::new(),
            open_http_requests: 0,
            input: BytesMut::new(),
            has_preface: false,
            has_settings: false,
            decoder: Decoder::default(),
            header_block: None,
            window: ReceiveWindow::new(CONNECTION_WINDOW),
            last_stream: 0,
            resets: VecDeque::new(),
            paused: VecDeque::new(),
            postponed: VecDeque::new(),
            ping_policy: PingPolicy::default(),
            authority: Bytes::new(),
            incomplete: 0,
            counted: 0,
            unhandled: 0,
            out: Vec::new(),
            written: 0,
            encoder: HeaderEncoder::default(),
            send_window: DEFAULT_WINDOW,
            initial_window: DEFAULT_WINDOW,
            ready: VecDeque::new(),
            blocked: BTreeSet::new(),
            undelivered: 0,
            task: None,
            is_closing: false,
        };
        session.send_settings();
        session
    }

    fn send_settings(&mut self) {
        let options = &self.shared.options;
        let settings = [
            (setting::MAX_CONCURRENT_STREAMS, options.streams),
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW as u32),
            (setting::MAX_HEADER_LIST_SIZE, options.header_bytes),
        ];
        write_frame_header(&mut self.out, 6 * settings.len(), kind::SETTINGS, 0, 0);
        for (identifier, value) in settings {
            self.out.extend_from_slice(&identifier.to_be_bytes());
            self.out.extend_from_slice(&value.to_be_bytes());
        }
        let increment = (CONNECTION_WINDOW - DEFAULT_WINDOW) as u32;
        write_number(&mut self.out, kind::WINDOW_UPDATE, 0, increment);
    }

    /// Sends GOAWAY with the number of the last stream. So the client knows that later streams were not processed.
    pub fn send_goaway(&mut self, code: ErrorCode) {
        let debug_data: &[u8] = if code == ErrorCode::EnhanceYourCalm {
            b"too_many_pings" // Go's client pings less often after this
        } else {
            b""
        };
        write_frame_header(&mut self.out, 8 + debug_data.len(), kind::GOAWAY, 0, 0);
        self.out.extend_from_slice(&self.last_stream.to_be_bytes());
        self.out.extend_from_slice(&(code as u32).to_be_bytes());
        self.out.extend_from_slice(debug_data);
    }

    /// Sends RST_STREAM.
    pub(super) fn send_reset(&mut self, stream: u32, code: ErrorCode) {
        write_number(&mut self.out, kind::RST_STREAM, stream, code as u32);
        if self.resets.len() == REMEMBERED_RESETS {
            self.resets.pop_front();
        }
        self.resets.push_back(stream);
    }

    /// Removes a call that has no more frames to send.
    pub(super) fn remove(&mut self, stream: u32) -> Option<Call> {
        let call = self.calls.remove(&stream)?;
        self.incomplete -= call.incomplete;
        self.undelivered -= call.sending.undelivered;
        if call.sending.is_blocked {
            self.blocked.remove(&(-call.sending.credit, stream));
        }
        Some(call)
    }

    /// The size of the client's incomplete requests, and `CALL_BYTES` for each open call.
    fn incomplete_bytes(&self) -> usize {
        self.incomplete + CALL_BYTES * self.calls.len()
    }

    /// Reports a change of `incomplete_bytes` to the inbox.
    pub(super) fn count_incomplete(&mut self) {
        let now = self.incomplete_bytes();
        self.shared.inbox.count_incomplete(self.counted, now);
        self.counted = now;
    }

    /// Whether the client has too many incomplete requests to begin or continue another one. A connection always has room for
    /// one complete message, whatever other connections have sent.
    pub(super) fn exceeds_room(&self) -> bool {
        let own = self.incomplete_bytes();
        own > self.shared.options.message_bytes + CALL_BYTES && own > self.shared.inbox.room()
    }

    /// Passes the calls and events to the inbox.
    pub(super) fn pass_on(&mut self) {
        self.shared.inbox.append(&mut self.incoming);
    }

    /// Wakes the connection's task.
    pub fn wake(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }

    /// Closes the connection after its last call.
    pub fn close_when_done(&mut self) {
        self.is_closing = true;
        self.wake();
    }

    /// Whether a call is still open.
    pub fn has_call(&self, stream: u32) -> bool {
        self.calls.contains_key(&stream)
    }

    /// Records that the store has handled a call, and answers it now or later.
    pub fn handled(&mut self) {
        self.unhandled -= 1;
        self.wake();
    }
}
