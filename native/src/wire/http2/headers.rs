//! Handles HEADERS and CONTINUATION frames and reassembles fragmented header blocks.

use super::frame::{Error, ErrorCode, FrameHeader, flag, without_padding};
use super::frame_reader::check_dependency;
use super::request_head::RequestHead;
use super::session::Session;

impl Session {
    pub(super) fn headers(&mut self, header: FrameHeader, payload: &[u8]) -> Result<(), Error> {
        let mut fragment = without_padding(&header, payload).ok_or(ErrorCode::ProtocolError)?;
        if header.stream.is_multiple_of(2) {
            return Err(ErrorCode::ProtocolError.into());
        }
        if header.has(flag::PRIORITY) {
            let dependency = *fragment.first_chunk().ok_or(ErrorCode::FrameSizeError)?;
            fragment = fragment.get(5..).ok_or(ErrorCode::FrameSizeError)?;
            if check_dependency(header.stream, dependency).is_err() {
                // This must be a connection error rather than a stream error, because skipping the block leaves the
                // HPACK decoder out of sync.
                return Err(ErrorCode::ProtocolError.into());
            }
        }
        if header.has(flag::END_HEADERS) {
            return self.header_block(header, fragment);
        }
        self.header_block = Some((header, fragment.to_vec()));
        Ok(())
    }

    pub(super) fn continuation(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
    ) -> Result<(), Error> {
        let (first, mut block) = self.header_block.take().ok_or(ErrorCode::ProtocolError)?;
        if first.stream != header.stream {
            return Err(ErrorCode::ProtocolError.into());
        }
        block.extend_from_slice(payload);
        // Reject empty frames, because the size limit alone would not stop a client from sending them indefinitely.
        if block.len() > 2 * self.shared.options.header_bytes as usize || payload.is_empty() {
            return Err(ErrorCode::EnhanceYourCalm.into());
        }
        if header.has(flag::END_HEADERS) {
            return self.header_block(first, &block);
        }
        self.header_block = Some((first, block));
        Ok(())
    }

    /// Processes a complete header block, which contains either the headers of a new request or trailers.
    fn header_block(&mut self, header: FrameHeader, block: &[u8]) -> Result<(), Error> {
        let mut head = RequestHead::default();
        let size = self
            .decoder
            .read(block, |name, value| head.add(name, value))
            .map_err(|_| ErrorCode::CompressionError)?;
        let end_stream = header.has(flag::END_STREAM);
        if header.stream <= self.last_stream {
            return self.trailers(header.stream, &head, end_stream);
        }
        self.last_stream = header.stream;
        if self.calls.len() >= self.shared.options.streams as usize {
            return Err(Error::Stream(header.stream, ErrorCode::RefusedStream));
        }
        if !head.is_valid_request() || (end_stream && head.content_length.is_some_and(|n| n > 0)) {
            return Err(Error::Stream(header.stream, ErrorCode::ProtocolError));
        }
        let is_too_long = size > self.shared.options.header_bytes as usize;
        self.start_call(header.stream, head, is_too_long, end_stream, block.len());
        Ok(())
    }

    fn trailers(&mut self, stream: u32, head: &RequestHead, end_stream: bool) -> Result<(), Error> {
        let Some(call) = self.calls.get(&stream) else {
            if self.resets.contains(&stream) {
                return Ok(()); // The client may have sent the trailers before it received the RST_STREAM.
            }
            return Err(ErrorCode::StreamClosed.into());
        };
        if call.end_stream {
            return Err(Error::Stream(stream, ErrorCode::StreamClosed));
        }
        if !end_stream || !head.is_valid_trailer() {
            return Err(Error::Stream(stream, ErrorCode::ProtocolError));
        }
        self.end_stream(stream)
    }
}
