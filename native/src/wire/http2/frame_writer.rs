//! Writes responses as HTTP/2 frames, subject to the client's flow-control windows.
//!
//! A response that fits is written immediately as HEADERS, DATA and trailers. Other responses are queued on their
//! streams, which are served round-robin.

use super::call::{CALL_BYTES, RequestState};
use super::frame::{MAX_FRAME_SIZE, flag, kind, write_frame_header};
use super::header_encoder::LONGEST_MESSAGE;
use super::session::Session;
use crate::wire::grpc_frames::first_size;
use crate::wire::notices::Notice;
use crate::wire::status::Status;
use crate::wire::stream_events;
use bytes::{Buf, Bytes};

/// The approximate limit on the number of bytes buffered for the socket. Additional data stays queued on its stream.
pub(super) const SEND_BUFFER_BYTES: usize = 256 << 10;
/// The low-water mark in bytes. Python is asked for more messages when a stream's queued data falls to this size.
const PRODUCED: usize = 64 << 10;

impl Session {
    /// Sends the response to a unary call. `write` must append exactly `length` bytes, including the gRPC prefix.
    pub fn answer(&mut self, stream: u32, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(call) = self.calls.get(&stream) else {
            return;
        };
        let window = self.initial_window + call.sending.credit;
        let fits = self.send_window.min(window) >= length as i64
            && length <= MAX_FRAME_SIZE
            && self.out.len() <= SEND_BUFFER_BYTES
            && call.sending.messages.is_empty();
        if !fits {
            let mut message = Vec::with_capacity(length);
            write(&mut message);
            self.send(stream, message.into());
            self.end(stream, Status::OK);
            return;
        }
        self.send_window -= length as i64;
        self.ping_policy.has_sent = true;
        self.encoder.write_headers(&mut self.out, stream);
        write_frame_header(&mut self.out, length, kind::DATA, 0, stream);
        write(&mut self.out);
        self.encoder
            .write_trailers(&mut self.out, stream, &Status::OK);
        self.finish(stream);
    }

    /// Sends the response to a unary call. `message` must already include the gRPC prefix.
    pub fn answer_with(&mut self, stream: u32, message: &Bytes) {
        if message.len() > MAX_FRAME_SIZE {
            self.send(stream, message.clone());
            self.end(stream, Status::OK);
        } else {
            self.answer(stream, message.len(), |out| out.extend_from_slice(message));
        }
    }

    /// Ends a call with a status and no response message.
    pub fn refuse(&mut self, stream: u32, status: &Status) {
        if self.calls.contains_key(&stream) {
            self.send_trailers_only(stream, status);
            self.finish(stream);
        }
    }

    fn send_trailers_only(&mut self, stream: u32, status: &Status) {
        self.ping_policy.has_sent = true;
        self.encoder
            .write_trailers_only(&mut self.out, stream, status, LONGEST_MESSAGE);
    }

    /// Queues a message that already includes its gRPC prefix.
    pub fn send(&mut self, stream: u32, message: Bytes) {
        if let Some(call) = self.calls.get_mut(&stream) {
            if matches!(call.request, RequestState::Complete(_)) {
                call.sending.undelivered += message.len() + CALL_BYTES;
                self.undelivered += message.len() + CALL_BYTES;
            }
            call.sending.waiting += message.len();
            call.sending.messages.push_back(message);
            self.make_ready(stream);
        }
    }

    /// Queues a message that is split into `parts`. The first part must contain the gRPC prefix, and no part may be
    /// empty.
    pub fn send_parts(&mut self, stream: u32, parts: Vec<Bytes>) {
        for part in parts {
            self.send(stream, part);
        }
    }

    /// Sends the headers of a plain HTTP response. Use `send` and `end` to send the body.
    pub fn send_http_headers<'a>(
        &mut self,
        stream: u32,
        status: [u8; 3],
        fields: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) {
        if let Some(call) = self.calls.get_mut(&stream) {
            call.sending.has_headers = true;
            self.encoder
                .write_http(&mut self.out, stream, false, status, fields);
            self.wake();
        }
    }

    /// Ends a call with `status` once its queued messages have been sent.
    pub fn end(&mut self, stream: u32, status: Status) {
        if let Some(call) = self.calls.get_mut(&stream) {
            call.sending.end.get_or_insert(status);
            self.make_ready(stream);
        }
    }

    /// Requests more messages from Python once the client has read most of the queued ones.
    pub fn produce(&mut self, stream: u32) {
        if let Some(call) = self.calls.get_mut(&stream) {
            call.sending.wants_room = true;
            self.make_ready(stream);
        }
    }

    /// Ends a call immediately, discarding its unsent messages.
    pub fn abort(&mut self, stream: u32, status: Status) {
        if let Some(call) = self.calls.get_mut(&stream) {
            call.sending.messages.clear();
            call.sending.unfinished = 0;
            call.sending.waiting = 0;
            call.sending.end = Some(status);
            if std::mem::take(&mut call.sending.is_blocked) {
                self.blocked.remove(&(-call.sending.credit, stream));
            }
            self.make_ready(stream);
        }
    }

    /// Adds a stream to the ready queue if it has something to send and is not blocked by flow control, and wakes the
    /// connection task.
    pub(super) fn make_ready(&mut self, stream: u32) {
        let Some(call) = self.calls.get_mut(&stream) else {
            return;
        };
        let sending = &mut call.sending;
        if sending.has_work() && !sending.is_ready && !sending.is_blocked {
            sending.is_ready = true;
            self.ready.push_back(stream);
        }
        self.wake();
    }

    /// Writes frames to `out` until it holds `SEND_BUFFER_BYTES` or the client's flow-control windows are exhausted.
    pub(super) fn pump(&mut self) {
        while self.out.len() < SEND_BUFFER_BYTES {
            let Some(stream) = self.next_stream() else {
                return;
            };
            let Some(call) = self.calls.get(&stream) else {
                continue;
            };
            if self.send_window <= 0 && !call.sending.messages.is_empty() {
                self.ready.push_front(stream);
                return;
            }
            self.turn(stream);
        }
    }

    /// Returns the next stream to serve. A stream that has been unblocked by a larger initial window takes precedence
    /// over the ready queue.
    fn next_stream(&mut self) -> Option<u32> {
        let first = self.blocked.first().copied();
        let opened = first.filter(|(needed, _)| *needed < self.initial_window);
        let Some((_, stream)) = opened.filter(|_| self.send_window > 0) else {
            return self.ready.pop_front();
        };
        self.blocked.pop_first();
        if let Some(call) = self.calls.get_mut(&stream) {
            call.sending.is_blocked = false;
        }
        Some(stream)
    }

    /// Sends the next chunk of a stream's queued messages, or ends the stream if none remain and its status is set.
    fn turn(&mut self, stream: u32) {
        let Some(call) = self.calls.get_mut(&stream) else {
            return;
        };
        call.sending.is_ready = false;
        if !call.sending.messages.is_empty() {
            if self.initial_window + call.sending.credit <= 0 {
                call.sending.is_blocked = true;
                self.blocked.insert((-call.sending.credit, stream));
                return;
            }
            self.send_data(stream);
        } else if let Some(status) = call.sending.end.take() {
            if matches!(call.request, RequestState::Http(_)) {
                write_frame_header(&mut self.out, 0, kind::DATA, flag::END_STREAM, stream);
            } else if call.sending.has_headers {
                self.encoder.write_trailers(&mut self.out, stream, &status);
            } else {
                self.send_trailers_only(stream, &status);
            }
            self.finish_stream(stream, &status);
            return;
        }
        let Some(call) = self.calls.get_mut(&stream) else {
            return;
        };
        let sending = &mut call.sending;
        if sending.wants_room && sending.waiting <= PRODUCED && sending.end.is_none() {
            sending.wants_room = false;
            match &call.request {
                RequestState::Stream(own, _) => {
                    self.shared.notices.tell(Notice::Room(own.number));
                }
                RequestState::Http(body) => body.resume_answer(),
                _ => {}
            }
        }
        if !sending.messages.is_empty() || sending.end.is_some() {
            sending.is_ready = true;
            self.ready.push_back(stream);
        }
    }

    /// Writes up to 16 KiB of a stream's queued messages, preceded by HEADERS if they have not been sent yet.
    ///
    /// As in etcd, each message starts a new DATA frame, because some clients decode each frame as one message.
    fn send_data(&mut self, stream: u32) {
        let Some(call) = self.calls.get_mut(&stream) else {
            return;
        };
        let is_grpc = !matches!(call.request, RequestState::Http(_));
        let sending = &mut call.sending;
        if !std::mem::replace(&mut sending.has_headers, true) {
            self.encoder.write_headers(&mut self.out, stream);
        }
        self.ping_policy.has_sent = true;
        let window = self.send_window.min(self.initial_window + sending.credit);
        let length = usize::try_from(window).unwrap_or(0);
        let allowed = length.min(MAX_FRAME_SIZE).min(sending.waiting);
        let mut left = allowed;
        while left > 0 {
            let Some(message) = sending.messages.front_mut() else {
                break;
            };
            if sending.unfinished == 0 {
                sending.unfinished = if is_grpc {
                    first_size(message)
                } else {
                    message.len()
                };
            }
            let part = left.min(sending.unfinished).min(message.len());
            write_frame_header(&mut self.out, part, kind::DATA, 0, stream);
            self.out.extend_from_slice(&message[..part]);
            message.advance(part);
            sending.unfinished -= part;
            left -= part;
            if message.is_empty() {
                sending.messages.pop_front();
            }
        }
        let sent = allowed - left;
        sending.credit -= sent as i64;
        self.send_window -= sent as i64;
        sending.waiting -= sent;
        if let RequestState::Stream(own, _) = &call.request {
            own.has_sent(sent);
        }
    }

    /// Removes a call after its final frame has been written (see `turn`). A streaming call is also reported as
    /// completed.
    fn finish_stream(&mut self, stream: u32, status: &Status) {
        let request = self.calls.get(&stream).map(|call| &call.request);
        if let Some(RequestState::Stream(own, _)) = request {
            let event = stream_events::cancel(&self.shared, own);
            self.incoming.extend(event);
            stream_events::close(&self.shared, own, status);
        }
        self.pass_on();
        self.finish(stream);
    }

    /// Removes a call after its final frame has been written.
    fn finish(&mut self, stream: u32) {
        if let Some(call) = self.remove(stream) {
            self.stop_request(stream, call.end_stream);
        }
    }
}
