//! Delivers responses and stream messages from the outbox to the clients' HTTP/2 sessions. Runs on the network thread.

use super::calls::{Answer, Waiting};
use super::grpc_frames::PREFIX;
use super::http2::{Session, Sessions};
use super::inbox::Incoming;
use super::lock::lock;
use super::notices::Notice;
use super::outbox::{Batch, Output};
use super::responses::put_length;
use super::shared::Shared;
use super::status::Status;
use super::streams::Stream;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;

/// Runs the delivery loop until the server stops. Each batch of output is sent once the writes that it depends on are
/// durable. The loop also handles short calls directly while the database thread is idle (see `inbox`).
pub async fn run(shared: &Arc<Shared>, sessions: &Sessions) {
    let delivery = Delivery { shared, sessions };
    let mut held = VecDeque::new();
    let mut has_failed = false;
    while !shared.is_over() {
        shared.outbox.changed().await;
        shared.inbox.answer_here();
        shared.inbox.wake_python();
        if !has_failed && shared.outbox.has_failed() {
            has_failed = true;
            shared.notices.tell(Notice::JournalFailed);
        }
        for batch in shared.outbox.released(&mut held) {
            delivery.deliver(batch);
        }
    }
}

/// Routes the server's responses to the HTTP/2 sessions.
pub(super) struct Delivery<'a> {
    pub shared: &'a Arc<Shared>,
    pub sessions: &'a Sessions,
}

impl Delivery<'_> {
    fn deliver(&self, batch: Batch) {
        let now = Instant::now();
        let held = now.saturating_duration_since(batch.since);
        for output in batch.outputs {
            self.pass_on(output, now, held);
        }
    }

    /// Delivers one output item. `held` is the time that it spent waiting for the journal.
    pub fn pass_on(&self, output: Output, now: Instant, held: Duration) {
        let shared = self.shared;
        match output {
            Output::Answer(waiting, answer) => {
                if !matches!(answer, Answer::Refusal(_)) {
                    shared.traffic.held(waiting.place(), held);
                }
                shared.inbox.remove(waiting.size);
                self.answer(waiting, answer, now);
            }
            Output::Later(number, waiting) => {
                shared.inbox.remove(waiting.size);
                self.defer(number, waiting);
            }
            Output::AnswerLater(number, answer) => {
                // The client may have cancelled the call before Python responded.
                if let Some(waiting) = shared.deferred.take(number) {
                    self.answer(waiting, answer, now);
                }
            }
            Output::Expired(number) => {
                if let Some(waiting) = shared.deferred.take(number) {
                    self.report_cancelled(number, &waiting);
                    let expired = Answer::Refusal(Status::DEADLINE_EXCEEDED);
                    self.answer(waiting, expired, now);
                }
            }
            Output::Message(stream, message) => self.send(&stream, message, 1),
            Output::Messages(stream, messages, count) => self.send(&stream, messages, count),
            Output::Parts(stream, parts) => {
                let size: usize = parts.iter().map(Bytes::len).sum();
                shared.traffic.sent(stream.method.place, 1, size - PREFIX);
                self.with_session(stream.conn.number, |session| {
                    session.send_parts(stream.id, parts)
                });
            }
            Output::End(stream, status) => {
                self.with_session(stream.conn.number, |session| session.end(stream.id, status));
            }
            Output::Abort(stream, status) => {
                self.with_session(stream.conn.number, |session| {
                    session.abort(stream.id, status);
                });
            }
            Output::Produce(stream) => {
                self.with_session(stream.conn.number, |session| session.produce(stream.id));
            }
            Output::Durable => shared.notices.tell(Notice::Durable),
        }
    }

    fn send(&self, stream: &Stream, messages: Bytes, count: usize) {
        let size = messages.len() - count * PREFIX;
        self.shared.traffic.sent(stream.method.place, count, size);
        self.with_session(stream.conn.number, |session| {
            session.send(stream.id, messages);
        });
    }

    /// Calls `change` with the session of connection `conn`. Returns `None` if the client has disconnected.
    fn with_session<T>(&self, conn: u64, change: impl FnOnce(&mut Session) -> T) -> Option<T> {
        let session = self.sessions.get(conn)?;
        let mut session = lock(&session);
        Some(change(&mut session))
    }

    /// Sends the response to a call and updates the metrics.
    fn answer(&self, waiting: Waiting, answer: Answer, now: Instant) {
        let (shared, stream) = (self.shared, waiting.stream_id);
        let (status, size) = match &answer {
            Answer::Put(revision) => (0, put_length(&shared.header, *revision)),
            Answer::Message(message) => (0, message.len()),
            Answer::Parts(parts) => (0, parts.iter().map(Bytes::len).sum()),
            Answer::Refusal(status) => (status.code, 0),
        };
        self.with_session(waiting.conn.number, |session| {
            if waiting.is_unhandled {
                session.handled();
            }
            match answer {
                Answer::Put(revision) => {
                    session.answer(stream, size, |out| shared.header.write_put(out, revision));
                }
                Answer::Message(message) => session.answer_with(stream, &message),
                Answer::Parts(parts) => {
                    session.send_parts(stream, parts);
                    session.end(stream, Status::OK);
                }
                Answer::Refusal(status) => session.refuse(stream, &status),
            }
            session.wake();
        });
        if status == 0 {
            shared.traffic.sent(waiting.place(), 1, size - PREFIX);
        }
        let took = now.saturating_duration_since(waiting.started);
        shared.traffic.ended(waiting.place(), status, took);
        if took > shared.options.slow {
            shared.notices.tell(Notice::Slow {
                method: waiting.place(),
                took,
                asked: waiting.size,
                answered: size,
            });
        }
    }

    /// Registers a call whose response is deferred. Python is notified if the client cancels the call or its deadline
    /// expires.
    fn defer(&self, number: u64, mut waiting: Waiting) {
        waiting.is_unhandled = false;
        let has_client = self.with_session(waiting.conn.number, |session| {
            session.handled();
            session.has_call(waiting.stream_id)
        });
        if has_client != Some(true) {
            self.report_cancelled(number, &waiting);
            return;
        }
        let deadline = waiting.deadline.map(|time| self.expire(number, time));
        self.shared.deferred.add(number, waiting, deadline);
    }

    fn expire(&self, number: u64, deadline: Instant) -> AbortHandle {
        let shared = self.shared.clone();
        let expiring = tokio::spawn(async move {
            tokio::time::sleep_until(deadline.into()).await;
            shared.outbox.send(0, vec![Output::Expired(number)]);
        });
        expiring.abort_handle()
    }

    fn report_cancelled(&self, number: u64, waiting: &Waiting) {
        self.shared.inbox.append(&mut vec![Incoming::Left {
            conn: waiting.conn.clone(),
            method: waiting.place(),
            number,
        }]);
        self.shared.inbox.wake_python();
    }
}
