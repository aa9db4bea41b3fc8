//! The queue of responses and stream messages passed from the database thread to the network thread, where `delivery`
//! sends them.

use super::calls::{Answer, Waiting};
use super::journal_progress::JournalProgress;
use super::lock::lock;
use super::status::Status;
use super::streams::Stream;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// A response, stream message or stream state change waiting to be delivered.
#[derive(Debug)]
pub enum Output {
    /// The response to a call.
    Answer(Waiting, Answer),
    /// Python has deferred the call and will respond later using this call ID.
    Later(u64, Waiting),
    /// The response to a call that was deferred with `Later`.
    AnswerLater(u64, Answer),
    /// The deadline has expired for a call whose response Python had deferred (see `Later`).
    Expired(u64),
    /// A message to send on a stream.
    Message(Arc<Stream>, Bytes),
    /// Several concatenated messages to send on a stream, and their count.
    Messages(Arc<Stream>, Bytes, usize),
    /// A message to send on a stream, split into parts.
    Parts(Arc<Stream>, Vec<Bytes>),
    /// Closes a stream after its queued messages have been sent.
    End(Arc<Stream>, Status),
    /// Closes a stream immediately, discarding unsent messages.
    Abort(Arc<Stream>, Status),
    /// Requests a notification when the client has read most of the stream's queued messages, so that Python can
    /// produce more.
    Produce(Arc<Stream>),
    /// Requests a notification when all preceding writes are durable.
    Durable,
}

/// A group of output items, usually those that Python produced between two calls to `flush`.
#[derive(Debug)]
pub struct Batch {
    /// The number of the WAL write (journal submission) that must be on disk before this batch is sent, or 0 if the
    /// batch need not wait.
    after: u64,
    /// The time at which the batch was queued.
    pub since: Instant,
    /// The output items in the batch.
    pub outputs: Vec<Output>,
}

/// The queue of output batches waiting for the network thread.
pub struct Outbox {
    journal: JournalProgress,
    batches: Mutex<Vec<Batch>>,
}

impl Outbox {
    /// Creates an empty outbox that holds batches until `journal` reports them as durable.
    pub fn new(journal: JournalProgress) -> Self {
        Self {
            journal,
            batches: Mutex::default(),
        }
    }

    /// Wakes the task that is waiting in `changed`.
    pub fn wake(&self) {
        self.journal.wake();
    }

    /// Sends `outputs` once the journal has made all writes durable up to the sequence number `after`. If `after` is 0,
    /// they are sent without waiting. Other values of `after` must not decrease between calls.
    pub fn send(&self, after: u64, outputs: Vec<Output>) {
        lock(&self.batches).push(Batch {
            after,
            since: Instant::now(),
            outputs,
        });
        if self.journal.has_written(after) {
            self.journal.wake(); // If the writes are not durable yet, the journal wakes the network thread later.
        }
    }

    /// Waits until a batch may be ready to send or the journal has failed. Spurious wake-ups are possible.
    pub async fn changed(&self) {
        self.journal.changed().await;
    }

    /// Returns `true` if the journal has failed.
    pub fn has_failed(&self) -> bool {
        self.journal.has_failed()
    }

    /// Returns the batches that are ready to send, and keeps the batches that are still waiting for the journal in
    /// `held`.
    ///
    /// Batches that do not depend on a write come first, followed by the batches whose writes are now durable. The
    /// original order is preserved within each group.
    pub fn released(&self, held: &mut VecDeque<Batch>) -> Vec<Batch> {
        let mut released = Vec::new();
        for batch in std::mem::take(&mut *lock(&self.batches)) {
            if batch.after == 0 {
                released.push(batch);
            } else {
                held.push_back(batch);
            }
        }
        let is_written = |batch: &&Batch| self.journal.has_written(batch.after);
        let count = held.iter().take_while(is_written).count();
        released.extend(held.drain(..count));
        released
    }
}
