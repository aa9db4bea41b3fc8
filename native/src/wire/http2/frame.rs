//! HTTP/2 framing (RFC 9113, section 4). Each frame has a nine-byte header that contains the length, type, flags and
//! stream ID, followed by the payload.

/// The size of a frame header in bytes.
pub const HEADER_BYTES: usize = 9;
/// The maximum frame payload size (`SETTINGS_MAX_FRAME_SIZE`) in both directions. The server does not send larger
/// frames even if the client allows them.
pub const MAX_FRAME_SIZE: usize = 16_384;
/// The largest `SETTINGS_MAX_FRAME_SIZE` that a client may advertise.
pub const LARGEST_FRAME_SIZE: u32 = (1 << 24) - 1;
/// The initial flow-control window size, before any SETTINGS frame is received.
pub const DEFAULT_WINDOW: i64 = 65_535;
/// The maximum flow-control window size.
pub const LARGEST_WINDOW: i64 = (1 << 31) - 1;

/// The HTTP/2 client connection preface.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// HTTP/2 frame types.
pub mod kind {
    #![allow(missing_docs)] // The constants are named as in RFC 9113.
    pub const DATA: u8 = 0;
    pub const HEADERS: u8 = 1;
    pub const PRIORITY: u8 = 2;
    pub const RST_STREAM: u8 = 3;
    pub const SETTINGS: u8 = 4;
    pub const PUSH_PROMISE: u8 = 5;
    pub const PING: u8 = 6;
    pub const GOAWAY: u8 = 7;
    pub const WINDOW_UPDATE: u8 = 8;
    pub const CONTINUATION: u8 = 9;
}

/// HTTP/2 frame flags.
pub mod flag {
    #![allow(missing_docs)] // The constants are named as in RFC 9113.
    pub const ACK: u8 = 0x1;
    pub const END_STREAM: u8 = 0x1;
    pub const END_HEADERS: u8 = 0x4;
    pub const PADDED: u8 = 0x8;
    pub const PRIORITY: u8 = 0x20;
}

/// Identifiers of HTTP/2 settings.
pub mod setting {
    #![allow(missing_docs)] // The constants are named as in RFC 9113.
    pub const HEADER_TABLE_SIZE: u16 = 1;
    pub const ENABLE_PUSH: u16 = 2;
    pub const MAX_CONCURRENT_STREAMS: u16 = 3;
    pub const INITIAL_WINDOW_SIZE: u16 = 4;
    pub const MAX_FRAME_SIZE: u16 = 5;
    pub const MAX_HEADER_LIST_SIZE: u16 = 6;
}

/// HTTP/2 error codes (RFC 9113, section 7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCode {
    /// No error occurred. Used for graceful shutdown and when the response completes before the request.
    NoError = 0,
    /// The client violated the protocol, and no more specific code applies.
    ProtocolError = 1,
    /// The server encountered an internal error.
    InternalError = 2,
    /// The client violated a flow-control window.
    FlowControlError = 3,
    /// A frame was received on a stream that the client had already closed.
    StreamClosed = 5,
    /// A frame has an invalid length for its type.
    FrameSizeError = 6,
    /// The server did not process the stream, so the client may retry the request.
    RefusedStream = 7,
    /// The header block cannot be decoded.
    CompressionError = 9,
    /// The client is generating excessive load.
    EnhanceYourCalm = 11,
}

/// A protocol error caused by the client, which terminates either the connection or a single stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// A connection error. The server sends GOAWAY and closes the connection.
    Connection(ErrorCode),
    /// A stream error. The server sends RST_STREAM.
    Stream(u32, ErrorCode),
}

impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Self {
        Error::Connection(code)
    }
}

/// An HTTP/2 frame header.
#[derive(Clone, Copy, Debug)]
pub struct FrameHeader {
    /// The payload length in bytes.
    pub length: usize,
    /// The frame type.
    pub kind: u8,
    /// The frame flags.
    pub flags: u8,
    /// The stream ID, or 0 for frames that apply to the whole connection.
    pub stream: u32,
}

impl FrameHeader {
    /// Parses a frame header.
    pub fn read(bytes: &[u8; HEADER_BYTES]) -> Self {
        let [a, b, c, kind, flags, stream @ ..] = *bytes;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        let stream = u32::from_be_bytes(stream) & 0x7fff_ffff;
        Self {
            length,
            kind,
            flags,
            stream,
        }
    }

    /// Returns `true` if `flag` is set.
    pub fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Writes a frame header.
pub fn write_frame_header(to: &mut Vec<u8>, length: usize, kind: u8, flags: u8, stream: u32) {
    let [_, a, b, c] = (length as u32).to_be_bytes();
    let [d, e, f, g] = stream.to_be_bytes();
    to.extend_from_slice(&[a, b, c, kind, flags, d, e, f, g]);
}

/// Writes a frame whose payload is a single 32-bit integer (RST_STREAM or WINDOW_UPDATE).
pub fn write_number(to: &mut Vec<u8>, kind: u8, stream: u32, number: u32) {
    write_frame_header(to, 4, kind, 0, stream);
    to.extend_from_slice(&number.to_be_bytes());
}

/// Parses the 32-bit integer payload of an RST_STREAM or WINDOW_UPDATE frame.
pub fn number(payload: &[u8]) -> Result<u32, ErrorCode> {
    let bytes = payload.try_into().map_err(|_| ErrorCode::FrameSizeError)?;
    Ok(u32::from_be_bytes(bytes))
}

/// Strips the padding from a DATA or HEADERS payload. Returns `None` if the padding is longer than the payload.
pub fn without_padding<'a>(header: &FrameHeader, payload: &'a [u8]) -> Option<&'a [u8]> {
    if !header.has(flag::PADDED) {
        return Some(payload);
    }
    let (&padding, rest) = payload.split_first()?;
    rest.get(..rest.len().checked_sub(padding.into())?)
}
