//! Server state shared between the network thread and the database thread.

use super::connection::Connection;
use super::deferred::Deferred;
use super::inbox::Inbox;
use super::journal_progress::JournalProgress;
use super::methods::Methods;
use super::notices::Notices;
use super::number_hasher::NumberMap;
use super::options::Options;
use super::outbox::Outbox;
use super::responses::Header;
use super::streams::Stream;
use super::traffic::Traffic;
use crate::journal::watermark::Watermark;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The shared state of one server.
pub struct Shared {
    /// The server's limits and timeouts.
    pub options: Options,
    /// The methods that clients can call.
    pub methods: Methods,
    /// The header included in every response.
    pub header: Header,
    /// The queue of calls waiting for the database thread.
    pub inbox: Inbox,
    /// The queue of responses waiting to be sent to clients.
    pub outbox: Outbox,
    /// The queue of notifications for Python.
    pub notices: Notices,
    /// Traffic counters for the metrics.
    pub traffic: Traffic,
    /// Calls whose response has been deferred by Python.
    pub deferred: Deferred,
    /// The open connections, indexed by ID.
    pub connections: Mutex<NumberMap<u64, Arc<Connection>>>,
    /// The open streams, indexed by ID.
    pub streams: Mutex<NumberMap<u64, Arc<Stream>>>,
    numbers: AtomicU64,
    is_stopping: AtomicBool,
    is_over: AtomicBool,
}

impl Shared {
    /// Creates the shared state for a server that has not started listening yet.
    pub fn new(
        options: Options,
        methods: Methods,
        header: Header,
        watermark: Arc<Watermark>,
    ) -> io::Result<Self> {
        Ok(Self {
            traffic: Traffic::new(methods.count(), options.handling_bounds.clone()),
            inbox: Inbox::new(options.waiting_calls, options.waiting_bytes)?,
            outbox: Outbox::new(JournalProgress::new(watermark)),
            notices: Notices::new()?,
            deferred: Deferred::default(),
            connections: Mutex::default(),
            streams: Mutex::default(),
            numbers: AtomicU64::new(options.first_number),
            is_stopping: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            options,
            methods,
            header,
        })
    }

    /// Allocates a unique ID for a connection, call or stream.
    pub fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Makes the server reject new calls.
    pub fn refuse_new(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    /// Returns `true` if the server is rejecting new calls.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Signals the server to stop sending responses, reject pending calls and close all connections.
    pub fn finish(&self) {
        self.refuse_new();
        self.is_over.store(true, Ordering::SeqCst);
        self.outbox.wake();
    }

    /// Returns `true` if `finish` has been called.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::SeqCst)
    }
}
