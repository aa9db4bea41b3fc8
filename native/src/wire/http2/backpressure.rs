//! Postpones calls from a client that has not yet read its earlier responses.
//!
//! A small request can produce a large response, so a client that does not read could exhaust the server's memory.
//! Rejecting its calls is not an option, because a healthy client also falls behind while receiving a long list. The
//! server cannot stop reading from the socket either, because it needs the client's WINDOW_UPDATE frames. Instead, the
//! request is left undecoded and is subject to the same memory and time limits as an incomplete request.

use super::call::Call;
use super::session::Session;
use crate::wire::status::Status;

impl Session {
    /// Returns `true` if the client must read more of its responses before further calls from it are dispatched.
    pub(super) fn is_behind(&self) -> bool {
        self.undelivered > self.shared.options.undelivered_bytes
    }

    /// Queues a complete request for `start_postponed`, or rejects it if the memory limit is exceeded.
    pub(super) fn postpone(&mut self, stream: u32) {
        self.update_window(stream);
        if self.exceeds_room() {
            self.refuse_incomplete(stream, Status::TOO_MANY_REQUESTS);
        } else {
            self.postponed.push_back(stream);
        }
    }

    /// Dispatches postponed calls, oldest first, until the client again has too many unread responses or unhandled
    /// calls. Returns `true` if any calls were dequeued.
    pub(super) fn start_postponed(&mut self) -> bool {
        let before = self.postponed.len();
        while !self.postponed.is_empty() && !self.is_behind() && !self.is_ahead() {
            let stream = self.postponed.pop_front().unwrap_or_default();
            if self.calls.get(&stream).is_some_and(Call::is_postponed) {
                // The result can be ignored because the first `end_stream` call already checked the content length.
                let _ = self.end_stream(stream);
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
