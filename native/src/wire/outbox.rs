//! The answers and messages that the store's thread passes to the wire's thread. `delivery` sends them.

use super::calls::{Answer, Waiting};
use super::journal_progress::JournalProgress;
use super::lock::lock;
use super::status::Status;
use super::streams::Stream;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// One answer, message or change of a stream.
#[derive(Debug)]
pub enum Output {
    /// The answer to a call.
    Answer(Waiting, Answer),
    /// Python will answer the call later, by this number.
    Later(u64, Waiting),
    /// The answer to a call that was reported as `Later`.
    AnswerLater(u64, Answer),
    /// The deadline of a call that was reported as `Later` is over.
    Expired(u64),
    /// A message on a stream.
    Message(Arc<Stream>, Bytes),
    /// Several messages on a stream, one after the other, and their number.
    Messages(Arc<Stream>, Bytes, usize),
    /// One message on a stream, in parts.
    Parts(Arc<Stream>, Vec<Bytes>),
    /// The end of a stream, after its messages.
    End(Arc<Stream>, Status),
    /// The end of a stream now, without the messages that were not sent.
    Abort(Arc<Stream>, Status),
    /// Python wants to make the next messages of a stream when its client has read the last ones.
    Produce(Arc<Stream>),
    /// Python wants a notice when the journal has written everything before this.
    Durable,
}

/// The outputs of Python between two calls of `flush`.
#[derive(Debug)]
pub struct Batch {
    /// The submission to the journal that the outputs depend on; 0 is none.
    after: u64,
    /// When Python called `flush`.
    pub since: Instant,
    /// Its content.
    pub outputs: Vec<Output>,
}

/// The batches that the wire's thread has not taken yet.
pub struct Outbox {
    journal: JournalProgress,
    batches: Mutex<Vec<Batch>>,
}

impl Outbox {
    /// An empty outbox, which waits for `journal`.
    pub fn new(journal: JournalProgress) -> Self {
        Self {
            journal,
            batches: Mutex::default(),
        }
    }

    /// Makes `changed` return.
    pub fn wake(&self) {
        self.journal.wake();
    }

    /// Sends `outputs` once the journal has written everything up to the submission `after`; 0 means immediately. Other values
    /// of `after` must not decrease from one call to the next.
    pub fn send(&self, after: u64, outputs: Vec<Output>) {
        lock(&self.batches).push(Batch {
            after,
            since: Instant::now(),
            outputs,
        });
        if self.journal.has_written(after) {
            self.journal.wake(); // otherwise the journal does this when it has written
        }
    }

    /// Returns when something may have changed.
    pub async fn changed(&self) {
        self.journal.changed().await;
    }

    /// Whether the journal has failed.
    pub fn has_failed(&self) -> bool {
        self.journal.has_failed()
    }

    /// The batches that may be sent now, in their order. Those that wait for the journal stay in `held`.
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
