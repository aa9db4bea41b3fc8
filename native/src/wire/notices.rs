//! Notifications that are sent to Python outside the call queue. For example, they ask Python to approve a new client,
//! hand over an HTTP/1.1 connection or report the progress of a stream.

use super::client_certificates::UnverifiedSignature;
use super::inbox::Event;
use super::lock::lock;
use super::streams::Stream;
use super::wakeup::Wakeup;
use bytes::Bytes;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A notification from the network thread to Python.
#[derive(Debug)]
pub enum Notice {
    /// A TLS handshake is starting. Python reloads the listener's certificates if the files have changed, then calls
    /// `decide`.
    Handshake {
        /// The connection ID.
        conn: u64,
        /// The index of the listener that accepted the connection.
        listener: usize,
    },
    /// A client presented a trusted certificate. Python checks its validity period, names and revocation status, then
    /// calls `decide`.
    Certificate {
        /// The connection ID.
        conn: u64,
        /// The index of the listener that accepted the connection.
        listener: usize,
        /// The client's DER-encoded certificate.
        certificate: Vec<u8>,
        /// The client's handshake signature, if Python must verify it.
        unverified: Option<UnverifiedSignature>,
    },
    /// A TLS handshake failed.
    Refused {
        /// The client's address.
        address: String,
        /// The reason the handshake failed.
        why: String,
    },
    /// An HTTP/1.1 connection, or a single non-gRPC HTTP/2 request, for Python to serve. The network thread forwards
    /// data between `socket` and the client.
    Http1 {
        /// The connection ID.
        conn: u64,
        /// The index of the listener that accepted the connection.
        listener: usize,
        /// Python's end of the socket pair.
        socket: OwnedFd,
    },
    /// The server refused a connection because too many files are open.
    TooManyFiles,
    /// The connection with this ID, which was announced by `Http1`, has been closed.
    Http1Closed(u64),
    /// An event on a server reflection stream, which Python handles without accessing the database.
    Reflection(Event, Arc<Stream>, Bytes),
    /// All writes up to the `flush` that requested this notification are durable.
    Durable,
    /// The journal has failed.
    JournalFailed,
    /// The client has read most of the messages queued on this stream, so Python should produce more.
    Room(u64),
    /// The stream was closed, so Python can stop producing messages for it.
    Abandoned(u64),
    /// A call took longer than `Options::slow`.
    Slow {
        /// The index of the call's method in the Python method table.
        method: usize,
        /// The time from receiving the request headers to sending the response.
        took: Duration,
        /// The request size in bytes.
        asked: usize,
        /// The response size in bytes.
        answered: usize,
    },
    /// The `:authority` of a call, reported when it differs from the previous call on the connection.
    Authority(Bytes),
    /// The network thread has panicked.
    Ended(String),
}

/// The queue of notifications waiting for Python.
#[derive(Debug)]
pub struct Notices {
    waiting: Mutex<Vec<Notice>>,
    /// The event that wakes Python when a notification is queued.
    pub wakeup: Wakeup,
}

impl Notices {
    /// Creates an empty queue.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            waiting: Mutex::default(),
            wakeup: Wakeup::new()?,
        })
    }

    /// Queues a notification and wakes Python.
    pub fn tell(&self, notice: Notice) {
        lock(&self.waiting).push(notice);
        self.wakeup.set();
    }

    /// Removes and returns all queued notifications.
    pub fn take(&self) -> Vec<Notice> {
        self.wakeup.clear();
        std::mem::take(&mut *lock(&self.waiting))
    }
}
