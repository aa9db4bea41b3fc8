//! Lets the wire's thread wait for the journal: an answer is sent when the journal has written the changes that it depends on.
//!
//! The journal's thread wakes the wire's thread directly, so no Python runs between a sync and the answers.

use crate::journal::watermark::Watermark;
use std::sync::Arc;
use tokio::sync::Notify;

/// The journal's gate, with a way to wait for its next change.
pub struct JournalProgress {
    watermark: Arc<Watermark>,
    notify: Arc<Notify>,
}

impl JournalProgress {
    /// Follows `watermark`.
    pub fn new(watermark: Arc<Watermark>) -> Self {
        let notify = Arc::new(Notify::new());
        let followers = notify.clone();
        watermark.follow(move || followers.notify_one());
        Self { watermark, notify }
    }

    /// Whether the journal has written everything up to `submission`.
    pub fn has_written(&self, submission: u64) -> bool {
        submission <= self.watermark.durable() && self.watermark.failure().is_none()
    }

    /// Whether the journal has failed. Waiting answers are then never sent.
    pub fn has_failed(&self) -> bool {
        self.watermark.failure().is_some()
    }

    /// Makes `changed` return.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Returns after the journal has written or failed, or after `wake`; at once if that happened since the last call.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }
}
