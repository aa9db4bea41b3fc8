//! The server's side of calls: answers become frames as far as the client's windows allow.
//!
//! An answer that fits is written at once: HEADERS, DATA and trailers. Any other answer waits with its call, and the calls take
//! turns.

use super::call::{CALL_BYTES, RequestState};
use super::frame::{MAX_FRAME_SIZE, flag, kind, write_frame_header};
use super::header_encoder::LONGEST_MESSAGE;
use super::session::Session;
use crate::wire::grpc_frames::first_size;
use crate::wire::notices::Notice;
use crate::wire::status::Status;
use crate::wire::stream_events;
use bytes::{Buf, Bytes};

/// How many bytes may wait for the socket. Further data waits with its calls.
pub(super) const SEND_BUFFER_BYTES: usize = 256 << 10;
/// Python makes further messages for a stream when no more than so many bytes of it wait.
const PRODUCED: usize = 64 << 10;

impl Session {
    /// Sends the only answer of a call. `write` writes it: `length` bytes, the gRPC prefix included.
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

    /// Sends the only answer of a call. `message` already has its gRPC prefix.
    pub fn answer_with(&mut self, stream: u32, message: &Bytes) {
        if message.len() > MAX_FRAME_SIZE {
            self.send(stream, message.clone());
            self.end(stream, Status::OK);
        } else {
            self.answer(stream, message.len(), |out| out.extend_from_slice(message));
        }
    }

    /// Ends a call with a status, and without a message.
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

    /// Sends a message that already has its gRPC prefix.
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

    /// Sends one message. The first of its `parts` has the gRPC prefix, and none is empty.
    pub fn send_parts(&mut self, stream: u32, parts: Vec<Bytes>) {
        for part in parts {
            self.send(stream, part);
        }
    }

    /// Sends the header fields of an answer that is not gRPC. `send` and `end` send its body.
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

    /// Ends a call after its messages.
    pub fn end(&mut self, stream: u32, status: Status) {
        if let Some(call) = self.calls.get_mut(&stream) {
            call.sending.end.get_or_insert(status);
            self.make_ready(stream);
        }
    }

    /// Asks Python for further messages as soon as the client has read most of those that wait.
    pub fn produce(&mut self, stream: u32) {
        if let Some(call) = self.calls.get_mut(&stream) {
            call.sending.wants_room = true;
            self.make_ready(stream);
        }
    }

    /// Ends a call now, without the messages that were not sent.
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

    /// Gives a call its turn if it has something to send, and wakes the connection's task.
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

    /// Writes frames to `out` until `SEND_BUFFER_BYTES` bytes are there, or the client's windows are used up.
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

    /// The stream whose turn it is: a blocked one if a larger initial window lets it send again, otherwise the first that is
    /// ready.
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

    /// Sends messages of a stream, or its end.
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

    /// Writes at most 16 KiB of a stream's waiting messages. Before the first message it writes HEADERS.
    ///
    /// Each message begins a DATA frame of its own, as etcd's do: some clients decode one frame as one message.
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

    /// Reports the end of a call whose last frame `turn` has written, and removes the call.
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

    /// Removes a call whose last frame is written.
    fn finish(&mut self, stream: u32) {
        if let Some(call) = self.remove(stream) {
            self.stop_request(stream, call.end_stream);
        }
    }
}
