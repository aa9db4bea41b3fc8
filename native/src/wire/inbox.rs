//! The queue of calls waiting for the database thread. Python takes the pending calls in batches.
//!
//! Waking a thread takes longer than a get or put. While the database thread is idle, it therefore lets the network
//! thread handle a few short calls directly. Before resuming, the database thread calls `reclaim` to wait for those
//! calls to finish, so the two threads never use the database at the same time.

use super::calls::{Request, Waiting};
use super::connection::Connection;
use super::lock::lock;
use super::streams::Stream;
use super::wakeup::Wakeup;
use bytes::Bytes;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// The network thread handles calls directly only if at most this many are in flight. With more calls, it is faster for
/// both threads to work in parallel.
const FEW_CALLS: usize = 16;

/// An event on a gRPC stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The client opened the stream.
    Open,
    /// The client sent a message.
    Message,
    /// The client has finished sending messages.
    HalfClose,
    /// The client or the server cancelled the stream.
    Cancel,
}

/// A call or event in a batch passed to Python.
#[derive(Debug)]
pub enum Incoming {
    /// A unary call.
    Call {
        /// The client's auth token.
        token: Option<Bytes>,
        /// The request message.
        request: Request,
        /// The information needed to deliver the response.
        waiting: Waiting,
    },
    /// A call that Python had deferred was cancelled by the client or reached its deadline.
    Left {
        /// The client's connection.
        conn: Arc<Connection>,
        /// The index of the call's method in the Python method table.
        method: usize,
        /// The call ID.
        number: u64,
    },
    /// A stream event and its message, which is empty if the event has none.
    Stream(Event, Arc<Stream>, Bytes),
}

impl Incoming {
    /// Returns `true` for a Put or a decoded single-key Range. Handling longer calls on the network thread would delay
    /// its responses to PINGs.
    fn is_short(&self) -> bool {
        match self {
            Self::Call { request, .. } => match request {
                Request::Put(_) => true,
                Request::Range(range) => range.range_end.is_empty(),
                Request::Raw(..) => false,
            },
            _ => false,
        }
    }
}

/// A callback that handles the pending calls in place of the database thread. It returns whether it may be called
/// again.
pub type AnswerCalls = Box<dyn Fn() -> bool + Send>;

/// The thread that is currently allowed to use the database.
#[derive(Default)]
enum Loan {
    /// Only the database thread may use the database.
    #[default]
    Reclaimed,
    /// The network thread may use the database through this callback.
    Lent(AnswerCalls),
    /// The network thread is running the callback.
    InUse,
    /// The network thread is running the callback, and the database thread is waiting for it to finish.
    Due,
}

#[derive(Default)]
struct Queue {
    calls: Vec<Incoming>,
    /// Whether Python found the queue empty and is waiting to be woken.
    is_awaited: bool,
    /// Whether Python is blocked in `wait` and must be woken through the condition variable rather than the file
    /// descriptor.
    is_in_wait: bool,
    loan: Loan,
}

/// The queue of incoming calls, with counters for the number and size of outstanding requests.
pub struct Inbox {
    queue: Mutex<Queue>,
    arrived: Condvar,
    returned: Condvar,
    /// The event that is signalled when a call arrives after Python has found the queue empty.
    pub wakeup: Wakeup,
    calls: AtomicUsize,
    bytes: AtomicUsize,
    incomplete: AtomicUsize,
    limits: (usize, usize),
}

impl Inbox {
    /// Creates an empty queue that is considered full once it has `calls` outstanding calls or `bytes` bytes of
    /// requests.
    pub fn new(calls: usize, bytes: usize) -> io::Result<Self> {
        Ok(Self {
            queue: Mutex::new(Queue {
                is_awaited: true,
                ..Queue::default()
            }),
            arrived: Condvar::new(),
            returned: Condvar::new(),
            wakeup: Wakeup::new()?,
            calls: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            incomplete: AtomicUsize::new(0),
            limits: (calls, bytes),
        })
    }

    /// Moves the newly received items from `fresh` to the queue. This does not wake Python, so the caller must call
    /// `wake_python` once after adding its last items.
    pub fn append(&self, fresh: &mut Vec<Incoming>) {
        if !fresh.is_empty() {
            lock(&self.queue).calls.append(fresh);
        }
    }

    /// Updates the total size of incomplete requests after one connection's share has changed from `before` to `now`
    /// bytes.
    pub fn count_incomplete(&self, before: usize, now: usize) {
        if before != now {
            self.incomplete
                .fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// Returns the remaining memory budget for incomplete requests across all connections, in bytes.
    pub fn room(&self) -> usize {
        self.limits
            .1
            .saturating_sub(self.incomplete.load(Ordering::Relaxed))
    }

    /// Allows the network thread to handle short calls until `reclaim` is called.
    pub fn lend(&self, answer: AnswerCalls) {
        lock(&self.queue).loan = Loan::Lent(answer);
    }

    /// Revokes the network thread's access to the database and waits until it has stopped using it.
    pub fn reclaim(&self) {
        let mut queue = lock(&self.queue);
        if let Loan::InUse = std::mem::take(&mut queue.loan) {
            queue.loan = Loan::Due;
            let is_due = |queue: &mut Queue| matches!(queue.loan, Loan::Due);
            drop(self.returned.wait_while(queue, is_due));
        }
    }

    /// Returns `true` if `answer_here` would handle the pending calls.
    pub fn can_answer_here(&self) -> bool {
        self.is_for_wire(&lock(&self.queue))
    }

    fn is_for_wire(&self, queue: &Queue) -> bool {
        matches!(queue.loan, Loan::Lent(_))
            && queue.is_awaited
            && !queue.calls.is_empty()
            && self.in_flight() <= FEW_CALLS
            && queue.calls.iter().all(Incoming::is_short)
    }

    /// Handles the pending calls on the current thread instead of waking the database thread. Does nothing unless the
    /// database thread is idle and has allowed this (see `lend`), and there are only a few calls, all of them short.
    /// The caller must not hold any locks.
    pub fn answer_here(&self) {
        let mut queue = lock(&self.queue);
        if !self.is_for_wire(&queue) {
            return;
        }
        let Loan::Lent(answer) = std::mem::replace(&mut queue.loan, Loan::InUse) else {
            return;
        };
        drop(queue);
        let can_again = answer();
        let mut queue = lock(&self.queue);
        queue.is_awaited = true;
        match std::mem::take(&mut queue.loan) {
            Loan::Due => self.returned.notify_one(),
            _ if can_again => queue.loan = Loan::Lent(answer),
            _ => {}
        }
    }

    /// Wakes Python if it is waiting and the queue is not empty.
    pub fn wake_python(&self) {
        let mut queue = lock(&self.queue);
        if queue.is_awaited && !queue.calls.is_empty() {
            queue.is_awaited = false;
            let is_in_wait = queue.is_in_wait;
            drop(queue); // Release the lock before notifying so that the woken thread does not block on it.
            if is_in_wait {
                self.arrived.notify_one();
            } else {
                self.wakeup.set();
            }
        }
    }

    /// Removes and returns up to `limit` items. If the queue is empty, `wakeup` will be signalled when the next item
    /// arrives.
    pub fn take(&self, limit: usize) -> Vec<Incoming> {
        let mut queue = lock(&self.queue);
        queue.is_awaited = queue.calls.is_empty();
        if queue.calls.len() <= limit {
            return std::mem::take(&mut queue.calls);
        }
        let rest = queue.calls.split_off(limit);
        std::mem::replace(&mut queue.calls, rest)
    }

    /// Blocks until an item arrives or `timeout` expires. This has lower wake-up latency than polling the file
    /// descriptor.
    pub fn wait(&self, timeout: Duration) {
        let mut queue = lock(&self.queue);
        queue.is_awaited = queue.calls.is_empty();
        queue.is_in_wait = true;
        let waited = self
            .arrived
            .wait_timeout_while(queue, timeout, |queue| queue.is_awaited);
        waited.unwrap_or_else(PoisonError::into_inner).0.is_in_wait = false;
    }

    /// Adds a request or stream message of `size` bytes to the in-flight totals.
    pub fn add(&self, size: usize) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(size, Ordering::Relaxed);
    }

    /// Removes a handled request or stream message from the in-flight totals.
    pub fn remove(&self, size: usize) {
        self.calls.fetch_sub(1, Ordering::Relaxed);
        self.bytes.fetch_sub(size, Ordering::Relaxed);
    }

    /// Returns the number of in-flight requests and stream messages.
    pub fn in_flight(&self) -> usize {
        self.calls.load(Ordering::Relaxed)
    }

    /// Returns the total size of the in-flight and incomplete requests in bytes.
    #[cfg(test)]
    pub fn kept_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed) + self.incomplete.load(Ordering::Relaxed)
    }

    /// Returns `true` if the call or byte limit has been reached, in which case new calls are rejected and streams are
    /// not read.
    pub fn is_full(&self) -> bool {
        self.in_flight() >= self.limits.0 || self.bytes.load(Ordering::Relaxed) >= self.limits.1
    }
}
