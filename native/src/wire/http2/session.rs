//! The state machine of an HTTP/2 connection. It consumes bytes from the client and produces calls for the request
//! handler and bytes to send. It is used only by the network thread.
//!
//! The implementation is split across sibling modules. `frame_reader`, `headers`, `data` and `settings` handle incoming
//! frames, `requests` and `frame_writer` handle requests and responses, and `task` connects the session to its socket.
//!
//! The work per client scales with the bytes that it sends, not with its number of open streams. Memory usage is
//! bounded by limits on header blocks, flow-control windows, incomplete requests (`Inbox::room`) and buffered output.
//! The server also stops reading from a client that does not read its responses.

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

/// The number of recently reset streams that a session remembers, because the client may still send frames on them.
const REMEMBERED_RESETS: usize = 100;

#[cfg(not(test))]
type Calls = crate::wire::number_hasher::NumberMap<u32, Call>;
#[cfg(test)]
type Calls = super::counted_calls::CountedCalls;

/// The state of one HTTP/2 connection.
pub struct Session {
    pub(super) shared: Arc<Shared>,
    pub(super) conn: Arc<Connection>,
    pub(super) calls: Calls,
    /// Calls and events waiting to be moved to the inbox.
    pub(super) incoming: Vec<Incoming>,
    /// Non-gRPC requests waiting to be started by the connection task.
    pub(super) http_requests: Vec<HttpRequest>,
    /// The number of non-gRPC requests currently being served.
    pub(super) open_http_requests: usize,

    // Receive state.
    /// Bytes that have been received but not yet processed.
    pub(super) input: BytesMut,
    pub(super) has_preface: bool,
    pub(super) has_settings: bool,
    pub(super) decoder: Decoder,
    /// A partial header block that is waiting for CONTINUATION frames.
    pub(super) header_block: Option<(FrameHeader, Vec<u8>)>,
    pub(super) window: ReceiveWindow,
    /// The highest stream ID that the client has opened.
    pub(super) last_stream: u32,
    /// Streams that the server has recently reset.
    pub(super) resets: VecDeque<u32>,
    /// Streams from which reading is paused because of backpressure.
    pub(super) paused: VecDeque<u32>,
    /// Calls that are postponed until the client has read more of its responses.
    pub(super) postponed: VecDeque<u32>,
    pub(super) ping_policy: PingPolicy,
    /// The `:authority` of the most recent call. It is tracked only if `Options::tells_authority` is set.
    pub(super) authority: Bytes,
    /// The total size of all incomplete requests in bytes.
    pub(super) incomplete: usize,
    /// The number of bytes that this connection last reported to `Inbox::count_incomplete`.
    counted: usize,
    /// The number of calls that the request handler has not yet processed.
    pub(super) unhandled: usize,

    // Send state.
    /// Encoded frames waiting to be written to the socket.
    pub(super) out: Vec<u8>,
    /// The number of bytes of `out` that have been written to the socket.
    pub(super) written: usize,
    pub(super) encoder: HeaderEncoder,
    /// The connection-level send window granted by the client.
    pub(super) send_window: i64,
    /// The client's `SETTINGS_INITIAL_WINDOW_SIZE`.
    pub(super) initial_window: i64,
    /// Streams that are ready to send.
    pub(super) ready: VecDeque<u32>,
    /// Streams that are blocked by flow control, ordered by the initial window size that must be exceeded to unblock
    /// them. That size is the stream's negated `credit`, because the send window is `credit` plus the client's initial
    /// window.
    pub(super) blocked: BTreeSet<(i64, u32)>,
    /// The sum of `Sending::undelivered` for all open calls.
    pub(super) undelivered: usize,
    /// The waker of the connection task.
    pub(super) task: Option<Waker>,
    /// Whether to close the connection once its last call has finished.
    pub(super) is_closing: bool,
}

impl Session {
    /// Creates a session and queues the server's initial SETTINGS frame.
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

    /// Sends GOAWAY with the last stream ID so that the client knows that later streams were not processed.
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

    /// Sends RST_STREAM and adds the stream to the list of recent resets.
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

    /// Returns the size of the client's incomplete requests plus `CALL_BYTES` for each open call.
    fn incomplete_bytes(&self) -> usize {
        self.incomplete + CALL_BYTES * self.calls.len()
    }

    /// Reports the current value of `incomplete_bytes` to the inbox.
    pub(super) fn count_incomplete(&mut self) {
        let now = self.incomplete_bytes();
        self.shared.inbox.count_incomplete(self.counted, now);
        self.counted = now;
    }

    /// Returns `true` if the client's incomplete requests exceed the memory limit. A connection is always allowed
    /// enough memory for one maximum-size message, even if other connections have used up the shared budget.
    pub(super) fn exceeds_room(&self) -> bool {
        let own = self.incomplete_bytes();
        own > self.shared.options.message_bytes + CALL_BYTES && own > self.shared.inbox.room()
    }

    /// Moves the pending calls and events to the inbox.
    pub(super) fn pass_on(&mut self) {
        self.shared.inbox.append(&mut self.incoming);
    }

    /// Wakes the connection task.
    pub fn wake(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }

    /// Closes the connection once its last call has finished.
    pub fn close_when_done(&mut self) {
        self.is_closing = true;
        self.wake();
    }

    /// Returns `true` if the call on `stream` is still open.
    pub fn has_call(&self, stream: u32) -> bool {
        self.calls.contains_key(&stream)
    }

    /// Records that the request handler has responded to a call or deferred it.
    pub fn handled(&mut self) {
        self.unhandled -= 1;
        self.wake();
    }
}
