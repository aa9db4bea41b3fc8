//! Latency measurements for WAL writes and syncs.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A non-cumulative histogram. Each bucket counts the values greater than the previous bound and up to its own bound.
/// The last bucket counts the values that exceed all bounds.
#[derive(Clone)]
pub struct Histogram {
    /// The number of observations in each bucket.
    pub counts: Vec<u64>,
    /// The sum of all values, in seconds.
    pub total: f64,
}

/// The accumulated WAL write metrics.
#[derive(Clone)]
pub struct Totals {
    /// The number of bytes written by group commits, excluding segment headers.
    pub written: u64,
    /// The write latency of each group commit.
    pub writes: Histogram,
    /// The sync latency of each group commit.
    pub syncs: Histogram,
}

/// Metrics recorded by the journal thread, which can be read from any thread.
pub struct Timings {
    bounds: Vec<f64>,
    totals: Mutex<Totals>,
}

impl Timings {
    /// Creates an empty set of metrics. `bounds` contains the upper bounds of the histogram buckets in seconds, in
    /// ascending order.
    pub fn new(bounds: Vec<f64>) -> Self {
        let empty = Histogram {
            counts: vec![0; bounds.len() + 1],
            total: 0.0,
        };
        Self {
            bounds,
            totals: Mutex::new(Totals {
                written: 0,
                writes: empty.clone(),
                syncs: empty,
            }),
        }
    }

    /// Returns a snapshot of the metrics recorded so far.
    pub fn totals(&self) -> Totals {
        self.totals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Records the size, write latency and sync latency of one group commit.
    pub fn wrote(&self, bytes: usize, write: Duration, sync: Duration) {
        let mut totals = self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        totals.written += bytes as u64;
        self.observe(&mut totals.writes, write);
        self.observe(&mut totals.syncs, sync);
    }

    fn observe(&self, histogram: &mut Histogram, duration: Duration) {
        let seconds = duration.as_secs_f64();
        histogram.counts[self.bounds.partition_point(|bound| *bound < seconds)] += 1;
        histogram.total += seconds;
    }
}
