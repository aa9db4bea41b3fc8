//! Manages the lifecycle of gRPC streams: opening them, reporting their events to Python and closing them.

use super::calls::CallStart;
use super::connection::Connection;
use super::inbox::{Event, Incoming};
use super::lock::lock;
use super::methods::Kind;
use super::notices::Notice;
use super::outbox::Output;
use super::shared::Shared;
use super::status::Status;
use super::streams::Stream;
use bytes::Bytes;
use std::sync::Arc;

/// Opens a stream for a call and starts a timer that aborts it at the client's deadline. Must run on the network
/// thread.
pub fn open(
    shared: &Arc<Shared>,
    conn: &Arc<Connection>,
    stream_id: u32,
    call: CallStart,
) -> Arc<Stream> {
    let deadline = call.deadline;
    let stream = Arc::new(Stream::new(shared.number(), conn.clone(), stream_id, call));
    lock(&shared.streams).insert(stream.number, stream.clone());
    if let Some(deadline) = deadline {
        let (shared, own) = (shared.clone(), stream.clone());
        let expiring = tokio::spawn(async move {
            tokio::time::sleep_until(deadline.into()).await;
            let expired = Output::Abort(own, Status::DEADLINE_EXCEEDED);
            shared.outbox.send(0, vec![expired]);
        });
        let _ = stream.deadline.set(expiring.abort_handle());
    }
    stream
}

/// Prepares a stream event for the request handler's queue (the inbox). Returns `None` if the handler has already
/// closed the stream. Events on a gRPC reflection stream are sent to Python as notifications instead, and also return
/// `None`.
pub fn event(
    shared: &Shared,
    stream: &Arc<Stream>,
    event: Event,
    message: Bytes,
) -> Option<Incoming> {
    if stream.method.kind == Kind::Reflection {
        stream.conn.add_event();
        let notice = Notice::Reflection(event, stream.clone(), message);
        shared.notices.tell(notice);
        return None;
    }
    if stream.is_done() {
        return None;
    }
    stream.conn.add_event();
    shared.inbox.add(message.len());
    Some(Incoming::Stream(event, stream.clone(), message))
}

/// Cancels a stream and returns the event for the request handler. Returns `None` if the stream was already closed or
/// cancelled, or if it is a reflection stream (see `event`).
pub fn cancel(shared: &Shared, stream: &Arc<Stream>) -> Option<Incoming> {
    if stream.is_done() || !stream.set_cancelled() {
        return None;
    }
    event(shared, stream, Event::Cancel, Bytes::new())
}

/// Switches a stream to pull mode, in which Python produces messages on demand and the request handler receives no
/// further events. Returns `None` if the stream is already closed.
pub fn produce(shared: &Shared, number: u64) -> Option<Arc<Stream>> {
    // Hold the lock until the pull mode flag is set. Otherwise, `close` could remove the stream and check the flag in
    // between, and Python would not be notified.
    let streams = lock(&shared.streams);
    let stream = streams.get(&number).filter(|stream| !stream.is_done())?;
    stream.set_done();
    stream.set_produced();
    Some(stream.clone())
}

/// Removes a stream after its final frame has been written or it has been cancelled or reset.
pub fn close(shared: &Shared, stream: &Stream, status: &Status) {
    if lock(&shared.streams).remove(&stream.number).is_none() {
        return;
    }
    if let Some(deadline) = stream.deadline.get() {
        deadline.abort();
    }
    if stream.is_produced() {
        shared.notices.tell(Notice::Abandoned(stream.number));
    }
    let took = stream.started.elapsed();
    shared.traffic.ended(stream.method.place, status.code, took);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::http2::fuzz::{connection, shared};
    use std::sync::Barrier;
    use std::thread;
    use std::time::Instant;

    #[test]
    fn a_client_that_leaves_as_its_messages_begin_to_be_made_is_reported() {
        let shared = shared(50);
        let conn = connection();
        let method = shared.methods.find(b"/kv.KV/Snapshot").unwrap();
        for round in 0..4_000 {
            let call = CallStart {
                method,
                token: None,
                started: Instant::now(),
                deadline: None,
            };
            let stream = open(&shared, &conn, 1, call);
            let both = Barrier::new(2);
            let is_produced = thread::scope(|scope| {
                scope.spawn(|| {
                    both.wait();
                    close(&shared, &stream, &Status::CANCELLED);
                });
                both.wait();
                produce(&shared, stream.number).is_some()
            });
            let is_reported = matches!(shared.notices.take()[..], [Notice::Abandoned(_)]);
            assert!(is_reported || !is_produced, "round {round}");
        }
    }
}
