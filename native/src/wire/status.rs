//! How a call ends: gRPC's status code and a message.

use std::borrow::Cow;

/// A status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// gRPC's code.
    pub code: u16,
    /// The message. Some clients compare it with etcd's.
    pub text: Cow<'static, str>,
}

impl Status {
    /// Success.
    pub const OK: Status = Status::fixed(0, "");
    /// The client cancelled the call.
    pub const CANCELLED: Status = Status::fixed(1, "");
    /// The client's deadline has passed.
    pub const DEADLINE_EXCEEDED: Status = Status::fixed(4, "context deadline exceeded");
    /// Too many calls or bytes wait.
    pub const TOO_MANY_REQUESTS: Status = Status::fixed(2, "etcdserver: too many requests");
    /// The server stops. Client libraries try the next endpoint.
    pub const SERVER_STOPPED: Status = Status::fixed(14, "etcdserver: server stopped");
    /// The message is not protobuf. The text has a non-breaking space, as etcd's library writes it.
    pub const UNDECODABLE: Status = Status::fixed(
        13,
        "grpc: error unmarshalling request: proto:\u{a0}cannot parse invalid wire-format data",
    );
    /// The header list is longer than the announced limit.
    pub const HEADERS_TOO_LONG: Status =
        Status::fixed(8, "grpc: received more metadata than the server allows");
    /// A message is compressed, but the headers name no encoding.
    pub const COMPRESSED: Status = Status::fixed(
        13,
        "grpc: compressed flag set with identity or empty encoding",
    );
    /// A compressed message is damaged.
    pub const DAMAGED: Status = Status::fixed(
        13,
        "grpc: failed to decompress the message: the gzip data is damaged",
    );
    /// The client ended the request before the message was complete.
    pub const NO_MESSAGE: Status = Status::fixed(
        13,
        "grpc: the client ended its call without a complete message",
    );
    /// A call that takes one message had several.
    pub const SEVERAL_MESSAGES: Status =
        Status::fixed(13, "grpc: more than one message in a call that takes one");
    /// A request stopped growing before it was complete.
    pub const STALLED: Status =
        Status::fixed(4, "grpc: the client did not complete its request in time");

    /// A status with a constant message.
    pub const fn fixed(code: u16, text: &'static str) -> Self {
        Status {
            code,
            text: Cow::Borrowed(text),
        }
    }

    /// The message is too large. The words are those of Go's gRPC, as in the functions below.
    pub fn too_large(length: usize, limit: usize) -> Self {
        let text = format!("grpc: received message larger than max ({length} vs. {limit})");
        Status {
            code: 8,
            text: text.into(),
        }
    }

    /// The message is too large after decompression.
    pub fn decompresses_too_large(limit: usize) -> Self {
        let text = format!("grpc: received message after decompression larger than max {limit}");
        Status {
            code: 8,
            text: text.into(),
        }
    }

    /// The server does not have the method.
    pub fn unimplemented(text: String) -> Self {
        Status {
            code: 12,
            text: text.into(),
        }
    }

    /// The client compresses its messages in a way that etcd does not support. The text names at most `longest` bytes of
    /// `encoding`.
    pub fn unknown_encoding(encoding: &[u8], longest: usize) -> Self {
        let encoding = String::from_utf8_lossy(&encoding[..encoding.len().min(longest)]);
        Status::unimplemented(format!(
            "grpc: Decompressor is not installed for grpc-encoding \"{encoding}\""
        ))
    }

    /// The message, encoded for a header field: bytes that are not printable ASCII become `%XX`. It has about `limit` bytes at
    /// most.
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

/// Why a message cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// It has this length, which is over the limit.
    TooLarge(usize),
    /// It is compressed, but the headers name no encoding.
    Compressed,
    /// It cannot be decompressed.
    Damaged,
    /// It is over the limit after decompression.
    DecompressesTooLarge,
    /// The request ended before the message was complete.
    Incomplete,
    /// A call that takes one message had several.
    Several,
}

impl Unreadable {
    /// The status for the client. `limit` is the largest allowed message.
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
