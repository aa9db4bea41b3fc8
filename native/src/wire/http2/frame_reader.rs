//! Splits the data received from a client into HTTP/2 frames and dispatches each frame to the handler for its type.

use super::frame::{
    Error, ErrorCode, FrameHeader, HEADER_BYTES, MAX_FRAME_SIZE, PREFACE, flag, kind, number,
    write_frame_header,
};
use super::frame_writer::SEND_BUFFER_BYTES;
use super::session::Session;
use bytes::Buf;

/// The maximum number of unhandled calls and events per client. At this limit, the server stops reading from the client
/// so that other clients are not starved.
const UNHANDLED: usize = 512;

impl Session {
    /// Processes data received from the client. If an error is returned, the connection must be closed.
    pub fn receive(&mut self, data: &[u8]) -> Result<(), ErrorCode> {
        let processed = if self.input.is_empty() {
            let used = self.frames(data);
            used.map(|used| self.input.extend_from_slice(&data[used..]))
        } else {
            self.input.extend_from_slice(data);
            self.process_input()
        };
        self.pass_on();
        self.count_incomplete();
        processed
    }

    /// Resumes processing of the input that `receive` left buffered because of backpressure. Returns `true` if any
    /// input was processed.
    pub fn process_rest(&mut self) -> Result<bool, ErrorCode> {
        let before = self.input.len();
        if before < HEADER_BYTES || self.is_congested() {
            return Ok(false);
        }
        self.process_input()?;
        self.pass_on();
        self.count_incomplete();
        Ok(self.input.len() < before)
    }

    fn process_input(&mut self) -> Result<(), ErrorCode> {
        let mut input = std::mem::take(&mut self.input);
        let used = self.frames(&input)?;
        input.advance(used);
        if !input.is_empty() {
            self.input = input;
        }
        Ok(())
    }

    /// Returns `true` if reading must pause because too many calls are unhandled or too much output is buffered.
    pub(super) fn is_congested(&self) -> bool {
        self.is_ahead() || self.out.len() - self.written > SEND_BUFFER_BYTES / 2
    }

    /// Returns `true` if the client has reached the limit on unhandled calls and events.
    pub(super) fn is_ahead(&self) -> bool {
        self.unhandled + self.conn.unhandled_events() >= UNHANDLED
    }

    /// Processes the complete frames in `data`, stopping early if backpressure applies. Returns the number of bytes
    /// consumed.
    fn frames(&mut self, data: &[u8]) -> Result<usize, ErrorCode> {
        let mut at = 0;
        if !self.has_preface {
            let length = data.len().min(PREFACE.len());
            if data[..length] != PREFACE[..length] {
                return Err(ErrorCode::ProtocolError);
            }
            if length < PREFACE.len() {
                return Ok(0);
            }
            self.has_preface = true;
            at = length;
        }
        while let Some(bytes) = data[at..].first_chunk::<HEADER_BYTES>() {
            let header = FrameHeader::read(bytes);
            if header.length > MAX_FRAME_SIZE {
                return Err(ErrorCode::FrameSizeError);
            }
            let start = at + HEADER_BYTES;
            let Some(payload) = data.get(start..start + header.length) else {
                break;
            };
            if self.is_congested() {
                break;
            }
            match self.frame(header, payload) {
                Ok(()) => {}
                Err(Error::Stream(stream, code)) => self.reset(stream, code),
                Err(Error::Connection(code)) => return Err(code),
            }
            at = start + header.length;
        }
        Ok(at)
    }

    fn frame(&mut self, header: FrameHeader, payload: &[u8]) -> Result<(), Error> {
        let is_first = !std::mem::replace(&mut self.has_settings, true);
        let is_expected = match self.header_block {
            Some(_) => header.kind == kind::CONTINUATION,
            None => !is_first || header.kind == kind::SETTINGS,
        };
        if !is_expected {
            return Err(ErrorCode::ProtocolError.into());
        }
        match header.kind {
            kind::DATA => self.data(header, payload),
            kind::HEADERS => self.headers(header, payload),
            kind::CONTINUATION => self.continuation(header, payload),
            kind::PRIORITY => priority(header, payload),
            kind::RST_STREAM => {
                number(payload)?;
                self.check_opened(header.stream)?;
                self.cancel(header.stream);
                Ok(())
            }
            kind::SETTINGS => Ok(self.settings(header, payload)?),
            kind::PING => Ok(self.ping(header, payload)?),
            kind::WINDOW_UPDATE => self.window_update(header.stream, number(payload)?),
            kind::PUSH_PROMISE => Err(ErrorCode::ProtocolError.into()),
            kind::GOAWAY if header.stream != 0 => Err(ErrorCode::ProtocolError.into()),
            _ => Ok(()), // GOAWAY requires no action, and unknown frame types must be ignored (RFC 9113, section 4.1).
        }
    }

    /// Returns an error if the client has not opened `stream` yet, because only HEADERS and PRIORITY frames are allowed
    /// on an idle stream.
    pub(super) fn check_opened(&self, stream: u32) -> Result<(), ErrorCode> {
        if stream == 0 || stream > self.last_stream {
            Err(ErrorCode::ProtocolError)
        } else {
            Ok(())
        }
    }

    fn ping(&mut self, header: FrameHeader, payload: &[u8]) -> Result<(), ErrorCode> {
        if header.stream != 0 {
            return Err(ErrorCode::ProtocolError);
        }
        if payload.len() != 8 {
            return Err(ErrorCode::FrameSizeError);
        }
        if header.has(flag::ACK) {
            return Ok(());
        }
        write_frame_header(&mut self.out, payload.len(), kind::PING, flag::ACK, 0);
        self.out.extend_from_slice(payload);
        let has_calls = !self.calls.is_empty();
        if self.ping_policy.allows(has_calls, &self.shared.options) {
            Ok(())
        } else {
            Err(ErrorCode::EnhanceYourCalm)
        }
    }
}

/// Validates a PRIORITY frame. The server otherwise ignores stream priorities.
fn priority(header: FrameHeader, payload: &[u8]) -> Result<(), Error> {
    let Some((dependency, [_weight])) = payload.split_first_chunk::<4>() else {
        return Err(Error::Stream(header.stream, ErrorCode::FrameSizeError));
    };
    check_dependency(header.stream, *dependency)
}

/// Checks that a stream does not depend on itself.
pub(super) fn check_dependency(stream: u32, dependency: [u8; 4]) -> Result<(), Error> {
    if stream == 0 {
        return Err(ErrorCode::ProtocolError.into());
    }
    if u32::from_be_bytes(dependency) & 0x7fff_ffff == stream {
        return Err(Error::Stream(stream, ErrorCode::ProtocolError));
    }
    Ok(())
}
