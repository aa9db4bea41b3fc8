//! Handles SETTINGS and WINDOW_UPDATE frames, which control how much data the server may send.

use super::frame::{
    Error, ErrorCode, FrameHeader, LARGEST_FRAME_SIZE, LARGEST_WINDOW, MAX_FRAME_SIZE, flag, kind,
    number, setting, write_frame_header,
};
use super::session::Session;

impl Session {
    pub(super) fn settings(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
    ) -> Result<(), ErrorCode> {
        if header.stream != 0 {
            return Err(ErrorCode::ProtocolError);
        }
        let is_ack = header.has(flag::ACK);
        if !payload.len().is_multiple_of(6) || (is_ack && !payload.is_empty()) {
            return Err(ErrorCode::FrameSizeError);
        }
        if is_ack {
            return Ok(());
        }
        for setting in payload.as_chunks::<6>().0 {
            let value = number(&setting[2..])?;
            match u16::from_be_bytes([setting[0], setting[1]]) {
                setting::HEADER_TABLE_SIZE => self.encoder.limit_table(value),
                setting::ENABLE_PUSH if value > 1 => return Err(ErrorCode::ProtocolError),
                setting::INITIAL_WINDOW_SIZE if i64::from(value) > LARGEST_WINDOW => {
                    return Err(ErrorCode::FlowControlError);
                }
                // `Session::pump` detects the streams that the new window size unblocks.
                setting::INITIAL_WINDOW_SIZE => self.initial_window = value.into(),
                setting::MAX_FRAME_SIZE
                    if !(MAX_FRAME_SIZE as u32..=LARGEST_FRAME_SIZE).contains(&value) =>
                {
                    return Err(ErrorCode::ProtocolError);
                }
                _ => {}
            }
        }
        write_frame_header(&mut self.out, 0, kind::SETTINGS, flag::ACK, 0);
        Ok(())
    }

    pub(super) fn window_update(&mut self, stream: u32, payload: u32) -> Result<(), Error> {
        let increment = i64::from(payload & 0x7fff_ffff);
        if stream == 0 {
            self.send_window += increment;
            return match increment {
                0 => Err(ErrorCode::ProtocolError.into()),
                _ if self.send_window > LARGEST_WINDOW => Err(ErrorCode::FlowControlError.into()),
                _ => Ok(()),
            };
        }
        self.check_opened(stream)?;
        if increment == 0 {
            return Err(Error::Stream(stream, ErrorCode::ProtocolError));
        }
        let Some(call) = self.calls.get_mut(&stream) else {
            return Ok(()); // The client may have sent this frame before it received the response.
        };
        let sending = &mut call.sending;
        if std::mem::take(&mut sending.is_blocked) {
            self.blocked.remove(&(-sending.credit, stream));
        }
        sending.credit += increment;
        if self.initial_window + sending.credit > LARGEST_WINDOW {
            return Err(Error::Stream(stream, ErrorCode::FlowControlError));
        }
        self.make_ready(stream);
        Ok(())
    }
}
