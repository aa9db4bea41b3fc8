//! gRPC status codes and messages.

use std::borrow::Cow;

/// The final status of a gRPC call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The gRPC status code.
    pub code: u16,
    /// The status message. Some clients match it against etcd's error messages.
    pub text: Cow<'static, str>,
}

impl Status {
    /// The call succeeded.
    pub const OK: Status = Status::fixed(0, "");
    /// The call was cancelled, usually by the client.
    pub const CANCELLED: Status = Status::fixed(1, "");
    /// The client's deadline has passed.
    pub const DEADLINE_EXCEEDED: Status = Status::fixed(4, "context deadline exceeded");
    /// A limit on the number or total size of pending calls or incomplete requests has been reached, or a postponed
    /// call has waited too long.
    pub const TOO_MANY_REQUESTS: Status = Status::fixed(2, "etcdserver: too many requests");
    /// The server is shutting down. Client libraries retry on the next endpoint.
    pub const SERVER_STOPPED: Status = Status::fixed(14, "etcdserver: server stopped");
    /// The request is not valid protobuf. The message contains a non-breaking space to match the protobuf library that
    /// etcd uses.
    pub const UNDECODABLE: Status = Status::fixed(
        13,
        "grpc: error unmarshalling request: proto:\u{a0}cannot parse invalid wire-format data",
    );
    /// The header list exceeds the advertised limit.
    pub const HEADERS_TOO_LONG: Status =
        Status::fixed(8, "grpc: received more metadata than the server allows");
    /// A message is marked as compressed, but the headers do not specify an encoding.
    pub const COMPRESSED: Status = Status::fixed(
        13,
        "grpc: compressed flag set with identity or empty encoding",
    );
    /// A compressed message is corrupt.
    pub const DAMAGED: Status = Status::fixed(
        13,
        "grpc: failed to decompress the message: the gzip data is damaged",
    );
    /// The client ended the request before the message was complete.
    pub const NO_MESSAGE: Status = Status::fixed(
        13,
        "grpc: the client ended its call without a complete message",
    );
    /// The client sent more than one message on a call that expects exactly one.
    pub const SEVERAL_MESSAGES: Status =
        Status::fixed(13, "grpc: more than one message in a call that takes one");
    /// The client stopped sending data before the request was complete.
    pub const STALLED: Status =
        Status::fixed(4, "grpc: the client did not complete its request in time");

    /// Creates a status with a static message.
    pub const fn fixed(code: u16, text: &'static str) -> Self {
        Status {
            code,
            text: Cow::Borrowed(text),
        }
    }

    /// Returns the status for a message that exceeds the size limit. The wording matches gRPC-Go, as do the other
    /// constructors below.
    pub fn too_large(length: usize, limit: usize) -> Self {
        let text = format!("grpc: received message larger than max ({length} vs. {limit})");
        Status {
            code: 8,
            text: text.into(),
        }
    }

    /// Returns the status for a message that exceeds the size limit after decompression.
    pub fn decompresses_too_large(limit: usize) -> Self {
        let text = format!("grpc: received message after decompression larger than max {limit}");
        Status {
            code: 8,
            text: text.into(),
        }
    }

    /// Returns an `UNIMPLEMENTED` status with the given message.
    pub fn unimplemented(text: String) -> Self {
        Status {
            code: 12,
            text: text.into(),
        }
    }

    /// Returns the status for a compression encoding that etcd does not support. At most `longest` bytes of `encoding`
    /// are included in the message.
    pub fn unknown_encoding(encoding: &[u8], longest: usize) -> Self {
        let encoding = String::from_utf8_lossy(&encoding[..encoding.len().min(longest)]);
        Status::unimplemented(format!(
            "grpc: Decompressor is not installed for grpc-encoding \"{encoding}\""
        ))
    }

    /// Percent-encodes the message for the `grpc-message` header, truncating it to approximately `limit` bytes.
    pub fn encoded(&self, limit: usize) -> Vec<u8> {
        const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
        let mut encoded = Vec::with_capacity(self.text.len().min(limit));
        for byte in self.text.bytes() {
            if encoded.len() > limit {
                break;
            }
            if (b' '..=b'~').contains(&byte) && byte != b'%' {
                encoded.push(byte);
            } else {
                let (upper, lower) = (usize::from(byte >> 4), usize::from(byte & 0xf));
                encoded.extend_from_slice(&[b'%', DIGITS[upper], DIGITS[lower]]);
            }
        }
        encoded
    }
}

/// The reason a gRPC message could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// The message has the given length, which exceeds the limit.
    TooLarge(usize),
    /// The message is marked as compressed, but the headers do not specify an encoding.
    Compressed,
    /// The message could not be decompressed.
    Damaged,
    /// The message exceeds the size limit after decompression.
    DecompressesTooLarge,
    /// The request ended before the message was complete.
    Incomplete,
    /// The client sent more than one message on a call that expects exactly one.
    Several,
}

impl Unreadable {
    /// Converts the error to the status that is sent to the client. `limit` is the maximum message size.
    pub fn status(self, limit: usize) -> Status {
        match self {
            Unreadable::TooLarge(length) => Status::too_large(length, limit),
            Unreadable::Compressed => Status::COMPRESSED,
            Unreadable::Damaged => Status::DAMAGED,
            Unreadable::DecompressesTooLarge => Status::decompresses_too_large(limit),
            Unreadable::Incomplete => Status::NO_MESSAGE,
            Unreadable::Several => Status::SEVERAL_MESSAGES,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_percent_encoded() {
        let status = Status {
            code: 3,
            text: "nö, 100 %\n".into(),
        };
        assert_eq!(status.encoded(100), b"n%C3%B6, 100 %25%0A");
        assert_eq!(status.encoded(2), b"n%C3");
    }
}
