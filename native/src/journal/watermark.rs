//! The journal's progress. The journal shares nothing else with the code that answers clients.
//!
//! An answer may be sent once every write that it could depend on is durable. So the sender of an
//! answer first calls `submitted`, and sends the answer when `durable` has reached that number.
//! `follow` reports when to check again. None of this needs Python.
//!
//! ```text
//! let needed = gate.submitted();
//! if gate.durable() >= needed { send } else { hold, and look again when a follower is called }
//! ```

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};

type Follower = Box<dyn Fn() + Send + Sync>;

/// Counts submissions from 1 on, and how many are durable. After a failure of the journal, `durable` never changes again.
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
    /// How many threads are in `Watermark::wait`. A notification costs a system call, even if nobody waits.
    waiting: usize,
}

impl Watermark {
    /// The number of the newest submission.
    pub fn submitted(&self) -> u64 {
        self.submitted.load(Ordering::Acquire)
    }

    /// The number up to which everything is durable.
    pub fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Why nothing more will become durable; None while the journal works.
    pub fn failure(&self) -> Option<&io::Error> {
        self.failure.get()
    }

    /// Calls `follower` on the journal's thread after every change of `durable`, and after a failure. The follower must
    /// neither block nor call `follow`.
    pub fn follow(&self, follower: impl Fn() + Send + Sync + 'static) {
        self.listeners().followers.push(Box::new(follower));
    }

    /// Waits until everything up to `submission` is durable; returns false if that will never happen.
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

    /// The journal calls this for each submission, and gets its number.
    pub fn submit(&self) -> u64 {
        self.submitted.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// The journal calls this when everything up to `submission` is durable.
    pub fn reach(&self, submission: u64) {
        self.durable.fetch_max(submission, Ordering::AcqRel);
        self.tell();
    }

    /// The journal calls this when nothing more will become durable. Only the first reason is kept.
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
            .unwrap_or_else(PoisonError::into_inner) // a panic cannot leave the list incomplete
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
