//! The parts of a server that the wire's thread and the store's thread share.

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
    /// Limits and times.
    pub options: Options,
    /// The methods that clients can call.
    pub methods: Methods,
    /// The header of every answer.
    pub header: Header,
    /// Calls on their way to the store.
    pub inbox: Inbox,
    /// Answers on their way to the clients.
    pub outbox: Outbox,
    /// Messages to Python that are not calls.
    pub notices: Notices,
    /// Counts for the metrics.
    pub traffic: Traffic,
    /// Calls that Python answers later.
    pub deferred: Deferred,
    /// The open connections.
    pub connections: Mutex<NumberMap<u64, Arc<Connection>>>,
    /// The open streams.
    pub streams: Mutex<NumberMap<u64, Arc<Stream>>>,
    numbers: AtomicU64,
    is_stopping: AtomicBool,
    is_over: AtomicBool,
}

impl Shared {
    /// A server that does not listen yet.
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

    /// The next number for a connection, a call or a stream. Each number is used once.
    pub fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Makes the server refuse new calls.
    pub fn refuse_new(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    /// Whether the server refuses new calls.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Makes the server stop: it sends no further answers, refuses the calls that wait, and closes all connections.
    pub fn finish(&self) {
        self.refuse_new();
        self.is_over.store(true, Ordering::SeqCst);
        self.outbox.wake();
    }

    /// Whether `finish` was called.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::SeqCst)
    }
}
