//! Handles incoming DATA frames and the receive-side flow control.

use super::call::RequestState;
use super::frame::{Error, ErrorCode, FrameHeader, flag, kind, without_padding, write_number};
use super::session::Session;
use crate::wire::grpc_frames::{PREFIX, is_one_message};
use crate::wire::status::Status;

impl Session {
    pub(super) fn data(&mut self, header: FrameHeader, payload: &[u8]) -> Result<(), Error> {
        let stream = header.stream;
        self.check_opened(stream)?;
        self.window.receive(payload.len())?;
        if let Some(increment) = self.window.increment() {
            write_number(&mut self.out, kind::WINDOW_UPDATE, 0, increment);
        }
        let data = without_padding(&header, payload).ok_or(ErrorCode::ProtocolError)?;
        let is_behind = self.is_behind();
        let Some(call) = self.calls.get_mut(&stream) else {
            if self.resets.contains(&stream) {
                return Ok(()); // The client may have sent this frame before it received the RST_STREAM.
            }
            return Err(Error::Stream(stream, ErrorCode::StreamClosed));
        };
        if call.end_stream {
            return Err(Error::Stream(stream, ErrorCode::StreamClosed));
        }
        call.window
            .receive(payload.len())
            .map_err(|code| Error::Stream(stream, code))?;
        call.has_grown = true;
        let end_stream = header.has(flag::END_STREAM);
        if let Some(expected) = &mut call.expected_data {
            *expected = expected
                .checked_sub(data.len() as u64)
                .ok_or(Error::Stream(stream, ErrorCode::ProtocolError))?;
        }
        let limit = self.shared.options.message_bytes;
        match &mut call.request {
            RequestState::Incomplete(_, deframer) => {
                // Fast path: nearly every request arrives complete in a single frame.
                let is_whole = end_stream && deframer.is_empty() && is_one_message(data, limit);
                if is_whole && !is_behind && call.expected_data.is_none_or(|left| left == 0) {
                    call.end_stream = true;
                    let message = data[PREFIX..].to_vec().into();
                    self.complete_request(stream, Ok(message));
                    return Ok(());
                }
                deframer.push(data);
                if let Err(problem) = deframer.peek_length() {
                    self.complete_request(stream, Err(problem.status(limit)));
                    return Ok(());
                }
            }
            RequestState::Stream(_, deframer) => deframer.push(data),
            RequestState::Http(body) => {
                body.push(data);
                if end_stream {
                    self.end_stream(stream)?;
                }
                return Ok(()); // The task that handles the HTTP request updates the flow-control window.
            }
            RequestState::Complete(_) => {}
        }
        self.read_messages(stream);
        if end_stream {
            self.end_stream(stream)?;
        } else if self.exceeds_room() && self.has_incomplete(stream) {
            self.refuse_incomplete(stream, Status::TOO_MANY_REQUESTS);
        }
        Ok(())
    }

    fn has_incomplete(&self, stream: u32) -> bool {
        let call = self.calls.get(&stream);
        call.is_some_and(|call| call.incomplete > 0)
    }

    /// Updates the memory accounting for the stream's incomplete message and replenishes its flow-control window. Must
    /// be called after complete messages have been consumed.
    pub(super) fn update_window(&mut self, stream: u32) {
        let Some(call) = self.calls.get_mut(&stream) else {
            return;
        };
        let before = std::mem::replace(&mut call.incomplete, call.request.incomplete());
        self.incomplete = self.incomplete - before + call.incomplete;
        if call.end_stream {
            return;
        }
        if let Some(increment) = call.window.increment() {
            write_number(&mut self.out, kind::WINDOW_UPDATE, stream, increment);
        }
    }
}
