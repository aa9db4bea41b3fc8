//! PING in both directions: the server checks whether silent clients are still connected, and limits how often clients may send
//! a PING.

use crate::wire::options::Options;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// The shortest time that a client must leave between two PINGs while it has no open calls.
const WITHOUT_CALLS: Duration = Duration::from_secs(2 * 60 * 60);
/// How many PINGs may come too early before the connection ends.
const MAX_PING_STRIKES: u32 = 2;

/// Limits the PINGs of a client, by the same rules as Go's gRPC.
#[derive(Debug, Default)]
pub(super) struct PingPolicy {
    strikes: u32,
    last: Option<Instant>,
    /// The server has sent HEADERS or DATA since the last PING. Clients then send a PING to measure the bandwidth, so the next
    /// one is never too early.
    pub has_sent: bool,
}

impl PingPolicy {
    /// Counts a PING; false if the client has sent too many.
    pub fn allows(&mut self, has_calls: bool, options: &Options) -> bool {
        let Some(least) = options.keepalive_least else {
            return true;
        };
        let now = Instant::now();
        let before = self.last.replace(now);
        if std::mem::take(&mut self.has_sent) {
            self.strikes = 0;
            return true;
        }
        let least = if has_calls { least } else { WITHOUT_CALLS };
        if before.is_some_and(|before| now < before + least) {
            self.strikes += 1;
        }
        self.strikes <= MAX_PING_STRIKES
    }
}

/// Finds out whether a silent client is still connected.
#[derive(Debug)]
pub(super) struct Keepalive {
    interval: Duration,
    answer: Duration,
    timer: Option<Pin<Box<Sleep>>>,
    last_received: Instant,
    is_asked: bool,
}

/// What the connection's task must do when the timer ends.
pub(super) enum Due {
    /// Send a PING.
    Ping,
    /// Close the connection, because the client did not answer.
    Close,
}

impl Keepalive {
    /// Starts the timer, if `options` have an interval.
    pub fn new(options: &Options) -> Self {
        let interval = options.keepalive.unwrap_or_default();
        let timer = options.keepalive.map(|interval| Box::pin(sleep(interval)));
        Self {
            interval,
            answer: options.keepalive_answer,
            timer,
            last_received: Instant::now(),
            is_asked: false,
        }
    }

    /// Records that the client has sent something.
    pub fn received(&mut self) {
        if self.timer.is_some() {
            self.last_received = Instant::now();
        }
    }

    /// Ready when the task must act.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Due> {
        let Some(timer) = &mut self.timer else {
            return Poll::Pending;
        };
        while timer.as_mut().poll(cx).is_ready() {
            let next = self.last_received + self.interval;
            if next > Instant::now() {
                self.is_asked = false;
                timer.as_mut().reset(next);
            } else if self.is_asked {
                return Poll::Ready(Due::Close);
            } else {
                self.is_asked = true;
                timer.as_mut().reset(Instant::now() + self.answer);
                return Poll::Ready(Due::Ping);
            }
        }
        Poll::Pending
    }
}
