//! The state of one stream of a connection, from its HEADERS to its last frame.

use super::http_requests::HttpBody;
use super::receive_window::{ReceiveWindow, STREAM_WINDOW};
use crate::wire::calls::CallStart;
use crate::wire::grpc_frames::Deframer;
use crate::wire::status::Status;
use crate::wire::streams::Stream;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;

/// How many bytes an open call counts, in addition to its data, towards the limit for incomplete requests.
pub(super) const CALL_BYTES: usize = 512;

/// One stream.
#[derive(Debug)]
pub(super) struct Call {
    pub request: RequestState,
    pub sending: Sending,
    /// The client has sent END_STREAM.
    pub end_stream: bool,
    pub window: ReceiveWindow,
    /// How many more bytes of DATA must come, if the client sent `content-length`.
    pub expected_data: Option<u64>,
    /// The size of its incomplete message.
    pub incomplete: usize,
    /// Its next message is not read, because too much waits for the store or for the client.
    pub is_paused: bool,
    /// It has received data since `Session::end_stalled_requests` looked at it.
    pub has_grown: bool,
}

impl Call {
    /// A call whose headers have arrived.
    pub fn new(request: RequestState, expected_data: Option<u64>) -> Self {
        Self {
            request,
            sending: Sending::default(),
            end_stream: false,
            window: ReceiveWindow::new(STREAM_WINDOW),
            expected_data,
            incomplete: 0,
            is_paused: false,
            has_grown: true,
        }
    }

    /// Whether the client has sent the whole request, but the store has not got it (see `backpressure`).
    pub fn is_postponed(&self) -> bool {
        self.end_stream && matches!(self.request, RequestState::Incomplete(..))
    }
}

/// The client's side of a call.
#[derive(Debug)]
pub(super) enum RequestState {
    /// The call has one request, which is incomplete.
    Incomplete(CallStart, Deframer),
    /// The request is complete. If Python answers the call later, it has a number.
    Complete(Option<u64>),
    /// The client may send many messages.
    Stream(Arc<Stream>, Deframer),
    /// A request that is not gRPC.
    Http(HttpBody),
}

impl RequestState {
    /// The size of the incomplete message.
    pub fn incomplete(&self) -> usize {
        match self {
            RequestState::Incomplete(_, deframer) | RequestState::Stream(_, deframer) => {
                deframer.len()
            }
            RequestState::Complete(_) | RequestState::Http(_) => 0,
        }
    }
}

/// The server's side of a call.
#[derive(Debug, Default)]
pub(super) struct Sending {
    /// The client's WINDOW_UPDATEs minus the sent data. The sum of this and the client's `SETTINGS_INITIAL_WINDOW_SIZE` is the
    /// stream's window. So if the client changes that setting, the streams need no update.
    pub credit: i64,
    pub has_headers: bool,
    /// It is in `Session::ready`.
    pub is_ready: bool,
    /// It is in `Session::blocked`.
    pub is_blocked: bool,
    /// Python wants a notice when the client has read most of the `messages`.
    pub wants_room: bool,
    /// Each entry has one message, a part of one, or several for watches of one stream.
    pub messages: VecDeque<Bytes>,
    /// How much is left of a message whose beginning is sent.
    pub unfinished: usize,
    /// The size of `messages`.
    pub waiting: usize,
    /// For a call with one answer: the size of the answer plus `CALL_BYTES`, if the answer could not be sent at once.
    pub undelivered: usize,
    /// The status after the last message.
    pub end: Option<Status>,
}

impl Sending {
    /// Whether there is anything to do.
    pub fn has_work(&self) -> bool {
        !self.messages.is_empty() || self.end.is_some() || self.wants_room
    }
}
