//! The state of the database thread: the batch of calls being processed, and the output that is buffered until the next
//! `flush`.

use super::call_tuples::Operations;
use super::replies::read_reply;
use crate::wire::{Header, Inbox, Incoming, Output, PREFIX, Stream, Waiting, framed, prefix};
use bytes::Bytes;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyList};
use std::sync::Arc;

/// A call in the batch that is currently being processed.
struct TakenCall {
    number: Option<u64>,
    waiting: Waiting,
}

/// State that is accessed only by the thread that is handling calls.
#[derive(Default)]
pub struct StoreThread {
    taken: Vec<Option<TakenCall>>,
    /// A cache of the last message received from Python and its gRPC-framed form.
    last_message: Option<(Py<PyBytes>, Bytes)>,
    /// The output buffered since the last flush.
    pub outputs: Vec<Output>,
}

impl StoreThread {
    /// Makes `incoming` the current batch of calls and returns it as a list of Python tuples. Events for streams that
    /// the handler no longer serves are dropped.
    pub fn take<'py>(
        &mut self,
        py: Python<'py>,
        inbox: &Inbox,
        operations: &Operations,
        incoming: Vec<Incoming>,
    ) -> PyResult<Bound<'py, PyList>> {
        self.taken.clear();
        let mut calls = Vec::with_capacity(incoming.len());
        for each in incoming {
            if let Incoming::Stream(_, stream, body) = &each {
                inbox.remove(body.len());
                stream.event_handled();
                if stream.is_done() {
                    continue;
                }
            }
            calls.push(operations.tuple(py, &each)?);
            self.taken.push(match each {
                Incoming::Call {
                    request, waiting, ..
                } => Some(TakenCall {
                    number: request.number(),
                    waiting,
                }),
                _ => None,
            });
        }
        PyList::new(py, calls)
    }

    /// Buffers the replies to the current batch of calls.
    pub fn reply(&mut self, header: &Header, replies: &Bound<'_, PyList>) -> PyResult<()> {
        if self.taken.len() != replies.len() {
            return Err(PyValueError::new_err(
                "the list must have a reply or None for every call",
            ));
        }
        let mut later = Vec::new();
        for (taken, reply) in self.taken.drain(..).zip(replies) {
            let Some(TakenCall { number, waiting }) = taken else {
                continue;
            };
            match (read_reply(header, &reply)?, number) {
                (Some(answer), _) => self.outputs.push(Output::Answer(waiting, answer)),
                (None, Some(number)) => later.push(Output::Later(number, waiting)),
                (None, None) => {
                    return Err(PyValueError::new_err(
                        "a call without a number needs an immediate reply",
                    ));
                }
            }
        }
        // Register the deferred calls before any responses are processed, by putting them first in the output. The
        // handler may already have responded to a deferred call while it was processing the batch.
        self.outputs.splice(..0, later);
        Ok(())
    }

    /// Queues a message on a stream and returns the number of bytes now queued on that stream.
    pub fn send(&mut self, stream: Arc<Stream>, body: &Bound<'_, PyBytes>) -> usize {
        let message = self.message(body);
        let waiting = stream.will_send(message.len());
        self.outputs.push(Output::Message(stream, message));
        waiting
    }

    /// Queues the same messages on each stream, and returns the size in bytes of the longest resulting queue. Each
    /// element of `middles` becomes one message, with `start` prepended and `end` appended.
    pub fn send_all<'a>(
        &mut self,
        streams: impl Iterator<Item = &'a Arc<Stream>>,
        start: &[u8],
        middles: &[PyBackedBytes],
        end: &[u8],
    ) -> usize {
        let length = |middle: &[u8]| start.len() + middle.len() + end.len();
        let mut messages =
            Vec::with_capacity(middles.iter().map(|each| PREFIX + length(each)).sum());
        for middle in middles {
            messages.extend_from_slice(&prefix(length(middle)));
            [start, middle, end]
                .iter()
                .for_each(|part| messages.extend_from_slice(part));
        }
        let messages = Bytes::from(messages);
        let mut most = 0;
        for stream in streams {
            most = most.max(stream.will_send(messages.len()));
            let copy = messages.clone(); // Cloning `Bytes` does not copy the data.
            self.outputs
                .push(Output::Messages(stream.clone(), copy, middles.len()));
        }
        most
    }

    /// Returns `body` with its gRPC length prefix. The result is cached so that a message sent to many watchers as the
    /// same Python object is copied only once.
    fn message(&mut self, body: &Bound<'_, PyBytes>) -> Bytes {
        match &self.last_message {
            Some((known, message)) if known.as_ptr() == body.as_ptr() => message.clone(),
            _ => {
                let message = framed(body.as_bytes());
                self.last_message = Some((body.clone().unbind(), message.clone()));
                message
            }
        }
    }

    /// Removes and returns all buffered output.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        self.last_message = None;
        std::mem::take(&mut self.outputs)
    }
}
