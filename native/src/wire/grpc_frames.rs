//! gRPC message framing. Each message is prefixed with a one-byte compression flag and a four-byte length.

use super::compression::decompress;
use super::status::Unreadable;
use bytes::{Buf, Bytes, BytesMut};

/// The size of the gRPC message prefix in bytes.
pub const PREFIX: usize = 5;

/// Returns the gRPC prefix for an uncompressed message of `length` bytes.
pub fn prefix(length: usize) -> [u8; PREFIX] {
    // The length always fits in practice because values and snapshot chunks are far smaller than 4 GiB.
    let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
    [0, a, b, c, d]
}

/// Returns `body` with the gRPC length prefix prepended.
pub fn framed(body: &[u8]) -> Bytes {
    let mut whole = Vec::with_capacity(PREFIX + body.len());
    whole.extend_from_slice(&prefix(body.len()));
    whole.extend_from_slice(body);
    whole.into()
}

/// Reassembles gRPC messages from chunks of data. Memory is allocated for the data actually received, regardless of the
/// length declared in the prefix.
#[derive(Debug)]
pub struct Deframer {
    limit: usize,
    has_gzip: bool,
    parts: BytesMut,
}

impl Deframer {
    /// Creates a deframer that accepts messages of up to `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            has_gzip: false,
            parts: BytesMut::new(),
        }
    }

    /// Enables compressed messages if the client's headers specify gzip encoding.
    pub fn with_gzip(self, has_gzip: bool) -> Self {
        Self { has_gzip, ..self }
    }

    /// Appends received data to the buffer.
    pub fn push(&mut self, data: &[u8]) {
        self.parts.extend_from_slice(data);
    }

    /// Returns the number of buffered bytes that `next_message` has not yet consumed.
    pub fn len(&self) -> usize {
        self.parts.len()
    }

    /// Returns `true` if no data is buffered.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the declared length of the next message, or `None` if its prefix is incomplete.
    pub fn peek_length(&self) -> Result<Option<usize>, Unreadable> {
        let Some(head) = self.parts.first_chunk::<PREFIX>() else {
            return Ok(None);
        };
        let length = length(head);
        if length > self.limit {
            return Err(Unreadable::TooLarge(length));
        }
        if head[0] > u8::from(self.has_gzip) {
            return Err(Unreadable::Compressed);
        }
        Ok(Some(length))
    }

    /// Removes and returns the next message, or returns `None` if it is incomplete.
    pub fn next_message(&mut self) -> Result<Option<Bytes>, Unreadable> {
        let Some(length) = self.peek_length()? else {
            return Ok(None);
        };
        if self.parts.len() < PREFIX + length {
            return Ok(None);
        }
        let is_compressed = self.parts[0] != 0;
        self.parts.advance(PREFIX);
        let message = self.parts.split_to(length).freeze();
        if is_compressed {
            return decompress(&message, self.limit).map(Some);
        }
        Ok(Some(message))
    }

    /// Returns the single request message of a call, failing if there is not exactly one. Must be called after the
    /// client has finished sending.
    pub fn whole(&mut self) -> Result<Bytes, Unreadable> {
        let message = self.next_message()?.ok_or(Unreadable::Incomplete)?;
        if self.is_empty() {
            Ok(message)
        } else {
            Err(Unreadable::Several)
        }
    }
}

/// Checks whether `data` is exactly one uncompressed message of at most `limit` bytes.
pub fn is_one_message(data: &[u8], limit: usize) -> bool {
    let head = data.first_chunk::<PREFIX>();
    head.is_some_and(|head| {
        head[0] == 0 && length(head) == data.len() - PREFIX && data.len() <= limit + PREFIX
    })
}

/// Returns the size of the first message in `data`, including its prefix, or the length of `data` if the prefix is
/// incomplete.
pub fn first_size(data: &[u8]) -> usize {
    data.first_chunk()
        .map_or(data.len(), |head| PREFIX + length(head))
}

fn length(head: &[u8; PREFIX]) -> usize {
    u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(pieces: &[&[u8]]) -> Vec<Bytes> {
        let mut deframer = Deframer::new(100);
        let mut found = Vec::new();
        for piece in pieces {
            deframer.push(piece);
            while let Some(message) = deframer.next_message().unwrap() {
                found.push(message);
            }
        }
        assert!(deframer.is_empty());
        found
    }

    #[test]
    fn messages_come_out_however_the_pieces_are_cut() {
        let data: Vec<u8> = [framed(b"one"), framed(b""), framed(b"three")].concat();
        for first in 0..=data.len() {
            for second in first..=data.len() {
                let found = all(&[&data[..first], &data[first..second], &data[second..]]);
                assert_eq!(found, [&b"one"[..], b"", b"three"]);
            }
        }
    }

    #[test]
    fn a_length_over_the_limit_is_refused_before_the_message_is_there() {
        let mut deframer = Deframer::new(100);
        deframer.push(&prefix(101));
        assert_eq!(deframer.next_message(), Err(Unreadable::TooLarge(101)));
    }

    #[test]
    fn a_compressed_message_is_refused() {
        let mut deframer = Deframer::new(100);
        deframer.push(b"\x01\0\0\0\0");
        assert_eq!(deframer.next_message(), Err(Unreadable::Compressed));
    }
}
