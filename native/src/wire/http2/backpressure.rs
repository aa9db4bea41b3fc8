//! Calls that wait because their client has not read its earlier answers.
//!
//! A small request can have a large answer, so a client that reads nothing could fill the memory. But a healthy client is behind
//! too while it receives a long list, so its calls must not be refused. The server cannot stop reading the socket either, because
//! it needs the client's WINDOW_UPDATEs. So the request stays undecoded, and counts as incomplete: it has the same limits of
//! memory and time.

use super::call::Call;
use super::session::Session;
use crate::wire::status::Status;

impl Session {
    /// Whether the client must read more of its answers before the store gets further calls from it.
    pub(super) fn is_behind(&self) -> bool {
        self.undelivered > self.shared.options.undelivered_bytes
    }

    /// Keeps a complete request for `start_postponed`, or refuses it if there is no room.
    pub(super) fn postpone(&mut self, stream: u32) {
        self.update_window(stream);
        if self.exceeds_room() {
            self.refuse_incomplete(stream, Status::TOO_MANY_REQUESTS);
        } else {
            self.postponed.push_back(stream);
        }
    }

    /// Passes postponed calls to the store, oldest first, if the client has caught up. Returns whether it has taken any.
    pub(super) fn start_postponed(&mut self) -> bool {
        let before = self.postponed.len();
        while !self.postponed.is_empty() && !self.is_behind() && !self.is_ahead() {
            let stream = self.postponed.pop_front().unwrap_or_default();
            if self.calls.get(&stream).is_some_and(Call::is_postponed) {
                let _ = self.end_stream(stream); // the first call has checked the length
            }
        }
        let has_taken = self.postponed.len() < before;
        if has_taken {
            self.count_incomplete();
            self.pass_on();
        }
        has_taken
    }
}
