//! Handles the request side of gRPC calls: starting them, dispatching their messages to the request handler, and
//! cancelling them.

use super::call::{Call, RequestState};
use super::frame::{Error, ErrorCode};
use super::header_encoder::LONGEST_MESSAGE;
use super::http_requests;
use super::request_head::RequestHead;
use super::session::Session;
use crate::wire::calls::{CallStart, Request, Waiting};
use crate::wire::grpc_frames::Deframer;
use crate::wire::inbox::{Event, Incoming};
use crate::wire::methods::Kind;
use crate::wire::notices::Notice;
use crate::wire::requests::{read_put, read_range};
use crate::wire::status::Status;
use crate::wire::stream_events;
use bytes::Bytes;
use std::time::Instant;

/// The lower bound on the length limit for error messages, in bytes. Above this bound, a message is limited to the size
/// of the request's header block to prevent traffic amplification.
const SHORT_MESSAGE: usize = 256;
/// The maximum number of concurrent non-gRPC requests per client. Each request uses two file descriptors.
const HTTP_REQUESTS: usize = 100;
/// The maximum number of paused streams that one call to `resume` retries.
const RESUMED: usize = 64;

impl Session {
    /// Starts a call whose request headers have been received. `block_bytes` is the encoded size of the header block.
    pub(super) fn start_call(
        &mut self,
        stream: u32,
        head: RequestHead,
        is_too_long: bool,
        end_stream: bool,
        block_bytes: usize,
    ) {
        let shared = self.shared.clone();
        if shared.options.tells_authority && self.authority != head.authority {
            self.authority = head.authority.clone();
            shared
                .notices
                .tell(Notice::Authority(head.authority.clone()));
        }
        let serves = self.conn.listening;
        if !serves.serves_grpc || !head.is_grpc() || head.method != "POST" {
            if serves.serves_http && !is_too_long {
                return self.start_http(stream, &head, end_stream);
            }
            let status = match &head.method[..] {
                _ if is_too_long => b"431",
                b"POST" => b"415",
                _ => b"405",
            };
            return self.refuse_http(stream, *status, end_stream);
        }
        let longest = block_bytes.clamp(SHORT_MESSAGE, LONGEST_MESSAGE);
        let found = shared.methods.find(&head.path);
        let refusal = match (&found, &head.unknown_encoding) {
            _ if is_too_long => Some(Status::HEADERS_TOO_LONG),
            (None, _) => Some(shared.methods.unknown(&head.path, longest)),
            (Some(_), Some(encoding)) => Some(Status::unknown_encoding(encoding, longest)),
            _ => None,
        };
        let Some(method) = found else {
            let status = refusal.unwrap_or(Status::CANCELLED);
            return self.refuse_start(stream, &status, end_stream, longest);
        };
        let is_stream = method.kind.streams();
        shared
            .traffic
            .started(method.place, is_stream, head.version.as_deref());
        let started = Instant::now();
        let refusal = refusal
            .or_else(|| shared.is_stopping().then_some(Status::SERVER_STOPPED))
            .or_else(|| self.exceeds_room().then_some(Status::TOO_MANY_REQUESTS));
        if let Some(status) = refusal {
            let took = started.elapsed();
            shared.traffic.ended(method.place, status.code, took);
            return self.refuse_start(stream, &status, end_stream, longest);
        }
        let call = CallStart {
            method,
            token: head.auth_token().cloned(),
            started,
            deadline: head.timeout.and_then(|time| started.checked_add(time)),
        };
        let deframer = Deframer::new(shared.options.message_bytes).with_gzip(head.has_gzip);
        let request = if matches!(method.kind, Kind::BidiStream | Kind::Reflection) {
            self.open_stream(stream, call, Bytes::new(), deframer)
        } else {
            RequestState::Incomplete(call, deframer)
        };
        self.calls
            .insert(stream, Call::new(request, head.content_length));
        if end_stream {
            // The result can be ignored because `header_block` has already checked the content length.
            let _ = self.end_stream(stream);
        }
    }

    fn refuse_start(&mut self, stream: u32, status: &Status, end_stream: bool, longest: usize) {
        self.encoder
            .write_trailers_only(&mut self.out, stream, status, longest);
        self.stop_request(stream, end_stream);
    }

    /// Queues a non-gRPC request for the connection task to serve.
    fn start_http(&mut self, stream: u32, head: &RequestHead, end_stream: bool) {
        if self.http_requests.len() + self.open_http_requests >= HTTP_REQUESTS {
            return self.send_reset(stream, ErrorCode::RefusedStream);
        }
        let (body, request) = http_requests::start(stream, head, end_stream);
        self.http_requests.push(request);
        let mut call = Call::new(RequestState::Http(body), head.content_length);
        call.end_stream = end_stream;
        self.calls.insert(stream, call);
    }

    fn refuse_http(&mut self, stream: u32, status: [u8; 3], end_stream: bool) {
        let fields = std::iter::empty();
        self.encoder
            .write_http(&mut self.out, stream, true, status, fields);
        self.stop_request(stream, end_stream);
    }

    /// Resets the stream if the client has not finished its request, so that the client stops sending. Must be called
    /// after the final frame of the response.
    pub(super) fn stop_request(&mut self, stream: u32, end_stream: bool) {
        if !end_stream {
            self.send_reset(stream, ErrorCode::NoError);
        }
    }

    /// Opens a stream and notifies the request handler. For server-streaming calls, `first` is the request message.
    fn open_stream(
        &mut self,
        stream_id: u32,
        call: CallStart,
        first: Bytes,
        deframer: Deframer,
    ) -> RequestState {
        let stream = stream_events::open(&self.shared, &self.conn, stream_id, call);
        self.incoming.extend(stream_events::event(
            &self.shared,
            &stream,
            Event::Open,
            first,
        ));
        RequestState::Stream(stream, deframer)
    }

    /// Dispatches a complete request to the request handler, or rejects the call with an error.
    pub(super) fn complete_request(&mut self, stream: u32, message: Result<Bytes, Status>) {
        let Some(call) = self.calls.get_mut(&stream) else {
            return;
        };
        let state = std::mem::replace(&mut call.request, RequestState::Complete(None));
        let RequestState::Incomplete(start, deframer) = state else {
            call.request = state;
            return;
        };
        let shared = self.shared.clone();
        let (place, kind) = (start.method.place, start.method.kind);
        let size = message.as_ref().map_or(0, Bytes::len);
        shared.traffic.received(place, size);
        let message = message.and_then(|message| match shared.inbox.is_full() {
            true => Err(Status::TOO_MANY_REQUESTS),
            false => Ok(message),
        });
        let request = match message {
            Ok(message) if kind == Kind::ServerStream => {
                let state = self.open_stream(stream, start, message, deframer);
                if let Some(call) = self.calls.get_mut(&stream) {
                    call.request = state;
                }
                return;
            }
            Ok(message) => self.decode(kind, message),
            Err(status) => Err(status),
        };
        match request {
            Err(status) => {
                shared
                    .traffic
                    .ended(place, status.code, start.started.elapsed());
                self.refuse(stream, &status);
            }
            Ok(request) => {
                if let Some(call) = self.calls.get_mut(&stream) {
                    call.request = RequestState::Complete(request.number());
                }
                self.unhandled += 1;
                shared.inbox.add(size);
                let waiting = Waiting::new(self.conn.clone(), stream, &start, size);
                self.incoming.push(Incoming::Call {
                    token: start.token,
                    request,
                    waiting,
                });
            }
        }
    }

    /// Decodes Range and Put requests so that they can be passed to Python as tuples. Other requests are left encoded,
    /// as is any Range request that `read_range` cannot represent as a tuple.
    fn decode(&self, kind: Kind, message: Bytes) -> Result<Request, Status> {
        let tuple = match kind {
            Kind::Put => read_put(&message).map(|put| Some(Request::Put(put))),
            Kind::Range => read_range(&message, self.shared.options.longest_range)
                .map(|range| range.map(Request::Range)),
            _ => Ok(None),
        };
        let tuple = tuple.map_err(|_| Status::UNDECODABLE)?;
        Ok(tuple.unwrap_or_else(|| Request::Raw(message, self.shared.number())))
    }

    /// Dispatches the buffered messages of a stream, pausing the stream if a queue limit is reached.
    pub(super) fn read_messages(&mut self, stream: u32) {
        let shared = self.shared.clone();
        while let Some(call) = self.calls.get_mut(&stream) {
            let RequestState::Stream(own, deframer) = &mut call.request else {
                break;
            };
            if own.waiting() > shared.options.unread_bytes || shared.inbox.is_full() {
                if !std::mem::replace(&mut call.is_paused, true) {
                    self.paused.push_back(stream);
                }
                return;
            }
            match deframer.next_message() {
                Ok(Some(message)) => {
                    shared.traffic.received(own.method.place, message.len());
                    let event = stream_events::event(&shared, own, Event::Message, message);
                    self.incoming.extend(event);
                }
                Ok(None) => {
                    if call.end_stream {
                        let event =
                            stream_events::event(&shared, own, Event::HalfClose, Bytes::new());
                        self.incoming.extend(event);
                    }
                    break;
                }
                Err(problem) => {
                    let status = problem.status(shared.options.message_bytes);
                    self.incoming.extend(stream_events::cancel(&shared, own));
                    self.abort(stream, status);
                    break;
                }
            }
        }
        self.update_window(stream);
    }

    /// Resumes reading from the streams that `read_messages` paused, oldest first. Each call retries at most `RESUMED`
    /// streams.
    pub(super) fn resume(&mut self) {
        for _ in 0..RESUMED.min(self.paused.len()) {
            let Some(stream) = self.paused.pop_front() else {
                break;
            };
            if let Some(call) = self.calls.get_mut(&stream) {
                call.is_paused = false;
                self.read_messages(stream);
            }
        }
        self.pass_on();
    }

    /// Rejects incomplete and postponed requests that have not received any data since the previous check. Streams that
    /// are paused or are idle between messages are exempt.
    pub(super) fn end_stalled_requests(&mut self) {
        let mut stalled = Vec::new();
        for (stream, call) in &mut self.calls {
            let has_grown = std::mem::take(&mut call.has_grown);
            let is_incomplete = match &call.request {
                RequestState::Incomplete(..) => true,
                RequestState::Stream(..) => call.incomplete > 0 && !call.is_paused,
                RequestState::Complete(_) | RequestState::Http(_) => false,
            };
            if is_incomplete && !has_grown {
                stalled.push((*stream, call.is_postponed()));
            }
        }
        for (stream, is_postponed) in stalled {
            let status = match is_postponed {
                true => Status::TOO_MANY_REQUESTS,
                false => Status::STALLED,
            };
            self.refuse_incomplete(stream, status);
        }
        self.postponed
            .retain(|stream| self.calls.contains_key(stream));
        self.count_incomplete();
        self.pass_on();
    }

    /// Rejects a call whose request is incomplete or has been postponed.
    pub(super) fn refuse_incomplete(&mut self, stream: u32, status: Status) {
        let Some(call) = self.calls.get(&stream) else {
            return;
        };
        if let RequestState::Stream(own, _) = &call.request {
            let event = stream_events::cancel(&self.shared, own);
            self.incoming.extend(event);
            self.abort(stream, status);
        } else {
            self.complete_request(stream, Err(status));
        }
    }

    /// Handles END_STREAM from the client.
    pub(super) fn end_stream(&mut self, stream: u32) -> Result<(), Error> {
        let is_behind = self.is_behind();
        let Some(call) = self.calls.get_mut(&stream) else {
            return Ok(());
        };
        if call.expected_data.is_some_and(|left| left > 0) {
            return Err(Error::Stream(stream, ErrorCode::ProtocolError));
        }
        call.end_stream = true;
        match &mut call.request {
            RequestState::Incomplete(..) if is_behind => self.postpone(stream),
            RequestState::Incomplete(_, deframer) => {
                let limit = self.shared.options.message_bytes;
                let message = deframer.whole().map_err(|problem| problem.status(limit));
                self.complete_request(stream, message);
                self.update_window(stream);
            }
            RequestState::Stream(..) if !call.is_paused => self.read_messages(stream),
            RequestState::Http(body) => body.end(),
            _ => {}
        }
        Ok(())
    }

    /// Removes a call because the client has cancelled it or disconnected, or because the server is resetting its
    /// stream.
    pub(super) fn cancel(&mut self, stream: u32) {
        let Some(call) = self.remove(stream) else {
            return;
        };
        let shared = self.shared.clone();
        let cancelled = Status::CANCELLED;
        match call.request {
            RequestState::Incomplete(start, _) => {
                let took = start.started.elapsed();
                let place = start.method.place;
                shared.traffic.ended(place, cancelled.code, took);
            }
            RequestState::Complete(Some(number)) => {
                // The call may not be registered as deferred yet, because Python may still be handling it. The
                // `delivery` task then detects the cancellation later.
                if let Some(waiting) = shared.deferred.take(number) {
                    let (method, took) = (waiting.place(), waiting.started.elapsed());
                    shared.traffic.ended(method, cancelled.code, took);
                    self.incoming.push(Incoming::Left {
                        conn: self.conn.clone(),
                        method,
                        number,
                    });
                }
            }
            RequestState::Complete(None) | RequestState::Http(_) => {}
            RequestState::Stream(own, _) => {
                self.incoming.extend(stream_events::cancel(&shared, &own));
                stream_events::close(&shared, &own, &cancelled);
            }
        }
    }

    /// Cancels a call and sends RST_STREAM with the given error code.
    pub(super) fn reset(&mut self, stream: u32, code: ErrorCode) {
        self.cancel(stream);
        self.send_reset(stream, code);
    }

    /// Aborts all calls that do not have a final status yet.
    pub fn abort_all(&mut self, status: &Status) {
        let is_open = |(stream, call): (&u32, &Call)| call.sending.end.is_none().then_some(*stream);
        let open: Vec<u32> = self.calls.iter().filter_map(is_open).collect();
        for stream in open {
            self.abort(stream, status.clone());
        }
    }

    /// Cancels all calls when the connection closes.
    pub fn close(&mut self) {
        let streams: Vec<u32> = self.calls.keys().copied().collect();
        for stream in streams {
            self.cancel(stream);
        }
        self.count_incomplete();
        self.pass_on();
        self.shared.inbox.wake_python();
    }
}
