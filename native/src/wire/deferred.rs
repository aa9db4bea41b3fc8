//! Tracks calls whose response is deferred by Python, such as a contended Lock, a compaction or an authentication
//! request.

use super::calls::Waiting;
use super::lock::lock;
use super::number_hasher::NumberMap;
use std::sync::Mutex;
use tokio::task::AbortHandle;

/// The deferred calls, indexed by call ID. Each call with a deadline has a timer task that expires it.
#[derive(Debug, Default)]
pub struct Deferred(Mutex<NumberMap<u64, (Waiting, Option<AbortHandle>)>>);

impl Deferred {
    /// Registers a deferred call and its optional deadline timer.
    pub fn add(&self, number: u64, waiting: Waiting, deadline: Option<AbortHandle>) {
        lock(&self.0).insert(number, (waiting, deadline));
    }

    /// Removes a completed or cancelled call and stops its deadline timer. Returns `None` if the call ID is unknown.
    pub fn take(&self, number: u64) -> Option<Waiting> {
        let (waiting, deadline) = lock(&self.0).remove(&number)?;
        if let Some(deadline) = deadline {
            deadline.abort();
        }
        Some(waiting)
    }
}
