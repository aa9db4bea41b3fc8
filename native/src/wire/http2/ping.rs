//! HTTP/2 PING handling: keepalive probes for idle clients, and rate limiting of the PINGs that clients send.

use crate::wire::options::Options;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// The minimum interval between PINGs from a client that has no open calls.
const WITHOUT_CALLS: Duration = Duration::from_secs(2 * 60 * 60);
/// The number of too-frequent PINGs that are tolerated before the connection is closed.
const MAX_PING_STRIKES: u32 = 2;

/// Rate-limits a client's PINGs using the same rules as gRPC-Go.
#[derive(Debug, Default)]
pub(super) struct PingPolicy {
    strikes: u32,
    last: Option<Instant>,
    /// Whether the server has sent HEADERS or DATA since the last PING. Clients respond to data with a PING to estimate
    /// bandwidth, so the next PING is exempt from the rate limit.
    pub has_sent: bool,
}

impl PingPolicy {
    /// Records a PING. Returns `false` if the client has exceeded the rate limit.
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

/// A keepalive timer that detects whether an idle client is still connected.
#[derive(Debug)]
pub(super) struct Keepalive {
    interval: Duration,
    answer: Duration,
    timer: Option<Pin<Box<Sleep>>>,
    last_received: Instant,
    is_asked: bool,
}

/// The action that the connection task must take when the keepalive timer fires.
pub(super) enum Due {
    /// Send a PING.
    Ping,
    /// Close the connection because the client did not respond to the PING.
    Close,
}

impl Keepalive {
    /// Starts the keepalive timer if `options` specifies an interval.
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

    /// Records that data was received from the client.
    pub fn received(&mut self) {
        if self.timer.is_some() {
            self.last_received = Instant::now();
        }
    }

    /// Polls the timer and returns the action to take when one is due.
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
