//! Calls on their way to the store. Python takes everything that arrived since the last time as one list.
//!
//! Waking a thread takes longer than a get or a put. So the store's thread lends the store while it waits, and the wire's thread
//! answers a few short calls itself. `reclaim` returns only when it has done so: one thread at a time uses the store.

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

/// With more calls in progress, it is faster if the two threads work at the same time.
const FEW_CALLS: usize = 16;

/// An event of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The client opened it.
    Open,
    /// The client sent a message.
    Message,
    /// The client will send no further message.
    HalfClose,
    /// The client or the server cancelled it.
    Cancel,
}

/// One element of the list that Python takes.
#[derive(Debug)]
pub enum Incoming {
    /// A call with one answer.
    Call {
        /// The client's auth token.
        token: Option<Bytes>,
        /// The request.
        request: Request,
        /// Where the answer goes.
        waiting: Waiting,
    },
    /// The client cancelled a call that Python wants to answer later.
    Left {
        /// The client's connection.
        conn: Arc<Connection>,
        /// The index of its method in Python's table.
        method: usize,
        /// The call's number.
        number: u64,
    },
    /// An event of a stream, with the message if it has one.
    Stream(Event, Arc<Stream>, Bytes),
}

impl Incoming {
    /// Whether it is a call that reads or writes one key. A longer call would hold up the wire's answers to pings.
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

/// Takes the waiting calls and answers them, in the place of the store's thread. Returns whether it can do so again.
pub type AnswerCalls = Box<dyn Fn() -> bool + Send>;

/// Which thread may use the store.
#[derive(Default)]
enum Loan {
    /// Only the store's own.
    #[default]
    Reclaimed,
    /// The wire's, through this function.
    Lent(AnswerCalls),
    /// The wire's, which runs the function now.
    InUse,
    /// The same, but the store's thread waits for the end.
    Due,
}

#[derive(Default)]
struct Queue {
    calls: Vec<Incoming>,
    /// Python found the queue empty and waits.
    is_awaited: bool,
    /// Python waits in `wait`, so the condition variable wakes it, not the descriptor.
    is_in_wait: bool,
    loan: Loan,
}

/// The queue, and the size of everything that the store has not answered.
pub struct Inbox {
    queue: Mutex<Queue>,
    arrived: Condvar,
    returned: Condvar,
    /// Set when something arrives after Python has found the queue empty.
    pub wakeup: Wakeup,
    calls: AtomicUsize,
    bytes: AtomicUsize,
    incomplete: AtomicUsize,
    limits: (usize, usize),
}

impl Inbox {
    /// An empty queue. It is full if `calls` calls are waiting, or requests with `bytes` bytes.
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

    /// Adds elements to the next list. The caller then calls `wake_python`, once at the end of its turn.
    pub fn append(&self, fresh: &mut Vec<Incoming>) {
        if !fresh.is_empty() {
            lock(&self.queue).calls.append(fresh);
        }
    }

    /// Updates the size of all incomplete requests: those of one connection had `before` bytes and now have `now`.
    pub fn count_incomplete(&self, before: usize, now: usize) {
        if before != now {
            self.incomplete
                .fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// How many more bytes incomplete requests may have, of all connections together.
    pub fn room(&self) -> usize {
        self.limits
            .1
            .saturating_sub(self.incomplete.load(Ordering::Relaxed))
    }

    /// Lets the wire's thread answer short calls, until `reclaim`.
    pub fn lend(&self, answer: AnswerCalls) {
        lock(&self.queue).loan = Loan::Lent(answer);
    }

    /// Returns when the wire's thread no longer uses the store.
    pub fn reclaim(&self) {
        let mut queue = lock(&self.queue);
        if let Loan::InUse = std::mem::take(&mut queue.loan) {
            queue.loan = Loan::Due;
            let is_due = |queue: &mut Queue| matches!(queue.loan, Loan::Due);
            drop(self.returned.wait_while(queue, is_due));
        }
    }

    /// Whether `answer_here` would answer the waiting calls.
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

    /// Answers the waiting calls on this thread, if they are few and short, and the store is lent. The caller must hold no lock.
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

    /// Wakes Python if it waits and something has arrived.
    pub fn wake_python(&self) {
        let mut queue = lock(&self.queue);
        if queue.is_awaited && !queue.calls.is_empty() {
            queue.is_awaited = false;
            let is_in_wait = queue.is_in_wait;
            drop(queue); // first, or the woken thread would have to wait for the lock
            if is_in_wait {
                self.arrived.notify_one();
            } else {
                self.wakeup.set();
            }
        }
    }

    /// The next list, of at most `limit` elements. If the list is empty, `wakeup` is set as soon as something arrives.
    pub fn take(&self, limit: usize) -> Vec<Incoming> {
        let mut queue = lock(&self.queue);
        queue.is_awaited = queue.calls.is_empty();
        if queue.calls.len() <= limit {
            return std::mem::take(&mut queue.calls);
        }
        let rest = queue.calls.split_off(limit);
        std::mem::replace(&mut queue.calls, rest)
    }

    /// Returns when something has arrived, or after `timeout`. This wakes a thread faster than the descriptor does.
    pub fn wait(&self, timeout: Duration) {
        let mut queue = lock(&self.queue);
        queue.is_awaited = queue.calls.is_empty();
        queue.is_in_wait = true;
        let waited = self
            .arrived
            .wait_timeout_while(queue, timeout, |queue| queue.is_awaited);
        waited.unwrap_or_else(PoisonError::into_inner).0.is_in_wait = false;
    }

    /// Counts a request or a message of `size` bytes that waits for the store.
    pub fn add(&self, size: usize) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(size, Ordering::Relaxed);
    }

    /// Stops counting a request or a message, because the store has answered or handled it.
    pub fn remove(&self, size: usize) {
        self.calls.fetch_sub(1, Ordering::Relaxed);
        self.bytes.fetch_sub(size, Ordering::Relaxed);
    }

    /// How many requests and messages wait for the store.
    pub fn in_flight(&self) -> usize {
        self.calls.load(Ordering::Relaxed)
    }

    /// How many bytes the waiting and the incomplete requests have.
    #[cfg(test)]
    pub fn kept_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed) + self.incomplete.load(Ordering::Relaxed)
    }

    /// Whether a limit is reached: calls are refused then, and messages of streams are not read.
    pub fn is_full(&self) -> bool {
        self.in_flight() >= self.limits.0 || self.bytes.load(Ordering::Relaxed) >= self.limits.1
    }
}
