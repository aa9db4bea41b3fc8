//! Lets the network thread wait for the journal, so that a response is sent only after the changes it depends on are
//! durable.
//!
//! The journal thread wakes the network thread directly, so no Python code runs between a sync and the responses.

use crate::journal::watermark::Watermark;
use std::sync::Arc;
use tokio::sync::Notify;

/// An async wrapper for waiting on changes to the durability watermark.
pub struct JournalProgress {
    watermark: Arc<Watermark>,
    notify: Arc<Notify>,
}

impl JournalProgress {
    /// Subscribes to changes of the durability watermark.
    pub fn new(watermark: Arc<Watermark>) -> Self {
        let notify = Arc::new(Notify::new());
        let followers = notify.clone();
        watermark.follow(move || followers.notify_one());
        Self { watermark, notify }
    }

    /// Returns `true` if all writes up to `submission` are durable and the journal has not failed.
    pub fn has_written(&self, submission: u64) -> bool {
        submission <= self.watermark.durable() && self.watermark.failure().is_none()
    }

    /// Returns `true` if the journal has failed, in which case responses that are waiting for it are never sent.
    pub fn has_failed(&self) -> bool {
        self.watermark.failure().is_some()
    }

    /// Wakes the task that is waiting in `changed`.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits until the journal makes progress or fails, or until `wake` is called. Returns immediately if that has
    /// already happened since the last call.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }
}
