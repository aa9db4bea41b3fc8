//! Per-connection state that is shared by all calls, including the client's identity and the number of stream events
//! that Python has not handled yet.

use super::lock::lock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use tokio::sync::{Notify, oneshot};

/// The services that a listener provides.
#[derive(Clone, Copy, Debug)]
pub struct ListenerServices {
    /// The index of the listener in the server's list of listeners.
    pub place: usize,
    /// Whether the listener serves gRPC.
    pub serves_grpc: bool,
    /// Whether the listener serves the HTTP endpoints (health, metrics and, if enabled, the JSON gateway).
    pub serves_http: bool,
}

/// The names in a client's certificate.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// The subject's common name.
    pub common: Option<String>,
    /// The subject alternative names (host names and IP addresses).
    pub alternative: Vec<String>,
}

/// An open client connection.
#[derive(Debug)]
pub struct Connection {
    /// The connection ID.
    pub number: u64,
    /// The client's address, used in log messages.
    pub address: String,
    /// The listener that accepted the connection.
    pub listening: ListenerServices,
    /// The names from the client's certificate, if it presented one.
    pub names: OnceLock<Names>,
    unhandled_events: AtomicUsize,
    decision: Mutex<Option<oneshot::Sender<bool>>>,
    closing: Notify,
}

impl Connection {
    /// Creates the state for a newly accepted connection.
    pub fn new(number: u64, address: String, listening: ListenerServices) -> Self {
        Self {
            number,
            address,
            listening,
            names: OnceLock::new(),
            unhandled_events: AtomicUsize::new(0),
            decision: Mutex::default(),
            closing: Notify::new(),
        }
    }

    /// Increments the number of stream events waiting to be handled in Python.
    pub(super) fn add_event(&self) {
        self.unhandled_events.fetch_add(1, Ordering::Relaxed);
    }

    /// Decrements the number of pending stream events after Python has handled one.
    pub(super) fn remove_event(&self) {
        self.unhandled_events.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the number of stream events that Python has not yet handled.
    pub(super) fn unhandled_events(&self) -> usize {
        self.unhandled_events.load(Ordering::Relaxed)
    }

    /// Returns a future that resolves when Python calls `decide`. Must be called before sending the notification that
    /// requests the decision.
    pub fn decision(&self) -> oneshot::Receiver<bool> {
        let (sender, receiver) = oneshot::channel();
        *lock(&self.decision) = Some(sender);
        receiver
    }

    /// Delivers Python's decision to accept or reject the client.
    pub fn decide(&self, may_continue: bool) {
        if let Some(sender) = lock(&self.decision).take() {
            let _ = sender.send(may_continue);
        }
    }

    /// Closes the connection if it has not sent a request yet.
    pub fn close(&self) {
        self.closing.notify_one();
    }

    /// Waits until `close` is called.
    pub async fn closed(&self) {
        self.closing.notified().await;
    }
}
