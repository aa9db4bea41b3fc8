//! The durability watermark, which tracks how many submitted writes have reached stable storage. It is the only state
//! shared between the journal and the code that responds to clients.
//!
//! A response may be sent only after every write that it could depend on is durable. The sender therefore calls
//! `submitted` first and sends the response once `durable` has reached that number. A callback registered with `follow`
//! signals when to check again. Python is not involved in any of these steps.
//!
//! ```text
//! let needed = watermark.submitted();
//! if watermark.durable() >= needed { send } else { wait for the callback, then check again }
//! ```

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};

type Follower = Box<dyn Fn() + Send + Sync>;

/// The durability watermark. It numbers submissions starting at 1 and tracks the highest number that is durable. If the
/// journal fails, `durable` stops advancing permanently.
#[derive(Default)]
pub struct Watermark {
    submitted: AtomicU64,
    durable: AtomicU64,
    failure: OnceLock<io::Error>,
    listeners: Mutex<Listeners>,
    moved: Condvar,
}

#[derive(Default)]
struct Listeners {
    followers: Vec<Follower>,
    /// The number of threads blocked in `wait`. It is tracked because notifying a condition variable costs a system
    /// call even if no thread is waiting.
    waiting: usize,
}

impl Watermark {
    /// Returns the sequence number of the latest submission.
    pub fn submitted(&self) -> u64 {
        self.submitted.load(Ordering::Acquire)
    }

    /// Returns the sequence number up to which all submissions are durable.
    pub fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Returns the error that stopped the journal, or `None` if the journal has not failed.
    pub fn failure(&self) -> Option<&io::Error> {
        self.failure.get()
    }

    /// Registers a callback that runs whenever the `durable` watermark changes or the journal fails, normally on the
    /// journal thread. The callback must not block or register another callback.
    pub fn follow(&self, follower: impl Fn() + Send + Sync + 'static) {
        self.listeners().followers.push(Box::new(follower));
    }

    /// Blocks until all submissions up to `submission` are durable. Returns `false` if the journal fails first.
    pub fn wait(&self, submission: u64) -> bool {
        let mut listeners = self.listeners();
        listeners.waiting += 1;
        while self.durable() < submission && self.failure().is_none() {
            listeners = self
                .moved
                .wait(listeners)
                .unwrap_or_else(PoisonError::into_inner);
        }
        listeners.waiting -= 1;
        self.durable() >= submission
    }

    /// Allocates and returns the sequence number for a new submission. Called by the journal.
    pub fn submit(&self) -> u64 {
        self.submitted.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// Marks all submissions up to `submission` as durable and notifies the listeners. Called by the journal.
    pub fn reach(&self, submission: u64) {
        self.durable.fetch_max(submission, Ordering::AcqRel);
        self.tell();
    }

    /// Records that the journal has failed and notifies the listeners. Only the first error is kept.
    pub fn fail(&self, why: io::Error) {
        let _ = self.failure.set(why);
        self.tell();
    }

    fn tell(&self) {
        let listeners = self.listeners();
        if listeners.waiting > 0 {
            self.moved.notify_all();
        }
        for follower in &listeners.followers {
            follower();
        }
    }

    fn listeners(&self) -> MutexGuard<'_, Listeners> {
        self.listeners
            .lock()
            // Lock poisoning can be ignored because a panic cannot leave the list inconsistent.
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::Watermark;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    #[test]
    fn followers_hear_of_what_is_durable_and_of_the_end() {
        let watermark = Arc::new(Watermark::default());
        let seen = Arc::new(AtomicU64::new(0));
        watermark.follow({
            let (watermark, seen) = (Arc::downgrade(&watermark), seen.clone());
            move || {
                seen.store(
                    watermark
                        .upgrade()
                        .map_or(0, |watermark| watermark.durable()),
                    Ordering::Relaxed,
                )
            }
        });
        assert_eq!(
            (
                watermark.submit(),
                watermark.submit(),
                watermark.submitted()
            ),
            (1, 2, 2)
        );
        watermark.reach(2);
        assert_eq!(seen.load(Ordering::Relaxed), 2);
        assert!(watermark.wait(2));
        watermark.submit();
        watermark.fail(std::io::Error::other("broken"));
        assert!(!watermark.wait(3));
        assert_eq!(watermark.durable(), 2);
    }
}
