//! Streaming gRPC calls, such as Watch, LeaseKeepAlive and Snapshot.
//!
//! Each `Stream` is shared between the database thread and the network thread. Streams are opened, cancelled and closed
//! by `stream_events`.

use super::connection::Connection;
use super::methods::Method;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;
use tokio::task::AbortHandle;

/// The shared state of a streaming gRPC call.
#[derive(Debug)]
pub struct Stream {
    /// The server-wide ID of the stream.
    pub number: u64,
    /// The gRPC method being called.
    pub method: Method,
    /// The client's connection.
    pub conn: Arc<Connection>,
    /// The client's auth token.
    pub token: Option<Bytes>,
    /// The HTTP/2 stream ID.
    pub(super) id: u32,
    pub(super) started: Instant,
    /// The timer task that aborts the stream at the client's deadline.
    pub(super) deadline: OnceLock<AbortHandle>,
    waiting: AtomicUsize,
    is_done: AtomicBool,
    is_cancelled: AtomicBool,
    is_produced: AtomicBool,
}

impl Stream {
    /// Creates a stream. It becomes visible to the database thread once `stream_events::open` has registered it.
    pub(super) fn new(
        number: u64,
        conn: Arc<Connection>,
        id: u32,
        call: super::calls::CallStart,
    ) -> Self {
        Self {
            number,
            method: call.method,
            conn,
            token: call.token,
            id,
            started: call.started,
            deadline: OnceLock::new(),
            waiting: AtomicUsize::new(0),
            is_done: AtomicBool::new(false),
            is_cancelled: AtomicBool::new(false),
            is_produced: AtomicBool::new(false),
        }
    }

    /// Returns the number of queued bytes that have not been sent yet.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Records that a message of `size` bytes has been queued, and returns the total number of queued bytes.
    pub fn will_send(&self, size: usize) -> usize {
        self.waiting.fetch_add(size, Ordering::Relaxed) + size
    }

    /// Records that `size` queued bytes have been sent.
    pub(super) fn has_sent(&self, size: usize) {
        self.waiting.fetch_sub(size, Ordering::Relaxed);
    }

    /// Returns `true` if the request handler has finished with the stream and will receive no further events for it.
    pub fn is_done(&self) -> bool {
        self.is_done.load(Ordering::SeqCst)
    }

    /// Records that the request handler has finished with the stream.
    pub fn set_done(&self) {
        self.is_done.store(true, Ordering::SeqCst);
    }

    /// Marks the stream as cancelled. Returns `true` if it was not already cancelled.
    pub(super) fn set_cancelled(&self) -> bool {
        !self.is_cancelled.swap(true, Ordering::SeqCst)
    }

    /// Returns `true` if the stream is in pull mode, in which Python produces messages on demand.
    pub(super) fn is_produced(&self) -> bool {
        self.is_produced.load(Ordering::SeqCst)
    }

    /// Switches the stream to pull mode, in which Python produces messages on demand.
    pub(super) fn set_produced(&self) {
        self.is_produced.store(true, Ordering::SeqCst);
    }

    /// Records that Python has handled one of the stream's events.
    pub fn event_handled(&self) {
        self.conn.remove_event();
    }
}
