//! The state of an HTTP/2 stream, from its HEADERS frame to its final frame.

use super::http_requests::HttpBody;
use super::receive_window::{ReceiveWindow, STREAM_WINDOW};
use crate::wire::calls::CallStart;
use crate::wire::grpc_frames::Deframer;
use crate::wire::status::Status;
use crate::wire::streams::Stream;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;

/// The fixed overhead of a call in bytes. It is added to the size of the call's data when enforcing the memory limits
/// for incomplete requests and undelivered responses.
pub(super) const CALL_BYTES: usize = 512;

/// The state of one HTTP/2 stream.
#[derive(Debug)]
pub(super) struct Call {
    pub request: RequestState,
    pub sending: Sending,
    /// Whether the client has sent END_STREAM.
    pub end_stream: bool,
    pub window: ReceiveWindow,
    /// The number of DATA bytes still expected, if the client sent `content-length`.
    pub expected_data: Option<u64>,
    /// The number of bytes buffered for the stream's incomplete message.
    pub incomplete: usize,
    /// Whether reading from the stream is paused because too much data is queued for the request handler or for the
    /// client.
    pub is_paused: bool,
    /// Whether the stream has received data since the last check by `Session::end_stalled_requests`.
    pub has_grown: bool,
}

impl Call {
    /// Creates the state for a call whose headers have been received.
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

    /// Returns `true` if the request has been fully received but not yet dispatched (see `backpressure`).
    pub fn is_postponed(&self) -> bool {
        self.end_stream && matches!(self.request, RequestState::Incomplete(..))
    }
}

/// The receive state of a call.
#[derive(Debug)]
pub(super) enum RequestState {
    /// The call's single request message is still being received, or the call has been postponed (see `backpressure`).
    Incomplete(CallStart, Deframer),
    /// The request has been fully received. Holds the call ID if Python is allowed to respond later.
    Complete(Option<u64>),
    /// The call is a stream on which the client may send multiple messages.
    Stream(Arc<Stream>, Deframer),
    /// The request is plain HTTP rather than gRPC.
    Http(HttpBody),
}

impl RequestState {
    /// Returns the number of bytes buffered for an incomplete message.
    pub fn incomplete(&self) -> usize {
        match self {
            RequestState::Incomplete(_, deframer) | RequestState::Stream(_, deframer) => {
                deframer.len()
            }
            RequestState::Complete(_) | RequestState::Http(_) => 0,
        }
    }
}

/// The send state of a call.
#[derive(Debug, Default)]
pub(super) struct Sending {
    /// The stream's send window, excluding the client's `SETTINGS_INITIAL_WINDOW_SIZE`: the sum of the WINDOW_UPDATE
    /// increments minus the bytes sent. The initial size is excluded so that streams do not need updating when the
    /// client changes it.
    pub credit: i64,
    pub has_headers: bool,
    /// Whether the stream is in `Session::ready`.
    pub is_ready: bool,
    /// Whether the stream is in `Session::blocked`.
    pub is_blocked: bool,
    /// Whether Python has asked to be notified once the client has read most of the queued `messages`, so that it can
    /// produce more.
    pub wants_room: bool,
    /// The outgoing queue. Each entry holds one message, part of a message, or several messages for watches that share
    /// the stream.
    pub messages: VecDeque<Bytes>,
    /// The number of bytes remaining in a partially sent message.
    pub unfinished: usize,
    /// The total size of `messages` in bytes.
    pub waiting: usize,
    /// The number of bytes counted towards the memory limit for a unary response that could not be sent immediately, or
    /// 0 if there is no such response. It is the size of the response plus `CALL_BYTES`.
    pub undelivered: usize,
    /// The status to send after the last message.
    pub end: Option<Status>,
}

impl Sending {
    /// Returns `true` if a message, final status or notification is pending.
    pub fn has_work(&self) -> bool {
        !self.messages.is_empty() || self.end.is_some() || self.wants_room
    }
}
