//! Per-method counters for calls and messages. Python collects them when the metrics are scraped.

use super::lock::lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The number of gRPC status codes.
pub const STATUSES: usize = 17;
/// The maximum number of distinct client versions to track, counted separately for streaming and unary calls. The limit
/// is needed because clients can send arbitrary version strings.
const VERSIONS: usize = 50;
/// The length in bytes to which client version strings are truncated.
const LONGEST_VERSION: usize = 32;

/// The number of histogram buckets for the time that responses wait for the journal. The upper bounds are 1 ms, 2 ms, 4
/// ms and so on, followed by an overflow bucket.
pub const HELD: usize = 15;

/// Traffic counters accumulated since Python last collected them.
#[derive(Debug)]
pub struct Traffic {
    methods: Box<[OfMethod]>,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    versions: Mutex<Vec<Version>>,
    bounds: Box<[Duration]>,
}

#[derive(Debug, Default)]
struct OfMethod {
    started: AtomicU64,
    received: AtomicU64,
    sent: AtomicU64,
    ended: [AtomicU64; STATUSES],
    handling: Mutex<(Vec<u64>, Duration)>,
    held: [AtomicU64; HELD],
    held_nanoseconds: AtomicU64,
}

#[derive(Debug)]
struct Version {
    streams: bool,
    name: Vec<u8>,
    calls: u64,
}

/// The collected counters of one gRPC method.
#[derive(Debug)]
pub struct Counted {
    /// The number of calls started.
    pub started: u64,
    /// The number of messages received from clients.
    pub received: u64,
    /// The number of messages sent to clients.
    pub sent: u64,
    /// The number of completed calls, indexed by status code.
    pub ended: [u64; STATUSES],
    /// The histogram and sum of call durations. The histogram is empty if no bucket bounds are configured.
    pub handling: (Vec<u64>, Duration),
    /// The histogram and sum of the time that responses waited for the journal.
    pub held: ([u64; HELD], Duration),
}

impl Traffic {
    /// Creates counters for `methods` methods. `bounds` contains the upper bounds of the call duration histogram, which
    /// is disabled if `bounds` is empty.
    pub fn new(methods: usize, bounds: Vec<Duration>) -> Self {
        Self {
            methods: (0..methods).map(|_| OfMethod::default()).collect(),
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
            versions: Mutex::default(),
            bounds: bounds.into(),
        }
    }

    /// Records the start of a call. `version` is the client version from the request headers.
    pub fn started(&self, method: usize, streams: bool, version: Option<&[u8]>) {
        add(&self.methods[method].started, 1);
        let name = version.unwrap_or(b"unknown");
        let name = &name[..name.len().min(LONGEST_VERSION)];
        let mut versions = lock(&self.versions);
        let is_same = |each: &&mut Version| each.streams == streams && each.name == name;
        if let Some(known) = versions.iter_mut().find(is_same) {
            known.calls += 1;
            return;
        }
        let name = if versions.len() < VERSIONS {
            name
        } else {
            b"other"
        };
        match versions
            .iter_mut()
            .find(|each| each.streams == streams && each.name == name)
        {
            Some(known) => known.calls += 1,
            None => versions.push(Version {
                streams,
                name: name.to_vec(),
                calls: 1,
            }),
        }
    }

    /// Records a message received from a client.
    pub fn received(&self, method: usize, size: usize) {
        add(&self.methods[method].received, 1);
        add(&self.received_bytes, size as u64);
    }

    /// Records messages sent to a client. `size` is their total length in bytes.
    pub fn sent(&self, method: usize, messages: usize, size: usize) {
        add(&self.methods[method].sent, messages as u64);
        add(&self.sent_bytes, size as u64);
    }

    /// Records the status and duration of a completed call.
    pub fn ended(&self, method: usize, status: u16, took: Duration) {
        let counts = &self.methods[method];
        add(&counts.ended[usize::from(status).min(STATUSES - 1)], 1);
        if !self.bounds.is_empty() {
            let mut handling = lock(&counts.handling);
            handling.0.resize(self.bounds.len() + 1, 0);
            handling.0[self.bounds.partition_point(|bound| *bound < took)] += 1;
            handling.1 += took;
        }
    }

    /// Records how long a response waited for the journal before it was sent.
    pub fn held(&self, method: usize, held: Duration) {
        let counts = &self.methods[method];
        let milliseconds = held.as_nanos().div_ceil(1_000_000).max(1) as u64;
        let bucket = milliseconds.next_power_of_two().trailing_zeros() as usize;
        add(&counts.held[bucket.min(HELD - 1)], 1);
        add(&counts.held_nanoseconds, held.as_nanos() as u64);
    }

    /// Returns and resets the counters of every method.
    pub fn take_methods(&self) -> Vec<Counted> {
        let taken = self.methods.iter().map(|each| Counted {
            started: take(&each.started),
            received: take(&each.received),
            sent: take(&each.sent),
            ended: std::array::from_fn(|status| take(&each.ended[status])),
            handling: std::mem::take(&mut *lock(&each.handling)),
            held: (
                std::array::from_fn(|bucket| take(&each.held[bucket])),
                Duration::from_nanos(take(&each.held_nanoseconds)),
            ),
        });
        taken.collect()
    }

    /// Returns and resets the number of message bytes received and sent.
    pub fn take_bytes(&self) -> (u64, u64) {
        (take(&self.received_bytes), take(&self.sent_bytes))
    }

    /// Returns and resets the call counts per client version, with streaming and unary calls counted separately.
    pub fn take_versions(&self) -> Vec<(bool, Vec<u8>, u64)> {
        let mut versions = lock(&self.versions);
        versions
            .iter_mut()
            .map(|each| {
                (
                    each.streams,
                    each.name.clone(),
                    std::mem::take(&mut each.calls),
                )
            })
            .collect()
    }
}

fn add(counter: &AtomicU64, number: u64) {
    counter.fetch_add(number, Ordering::Relaxed);
}

fn take(counter: &AtomicU64) -> u64 {
    counter.swap(0, Ordering::Relaxed)
}
