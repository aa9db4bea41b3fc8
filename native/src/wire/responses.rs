//! Encodes Range and Put responses, including the gRPC length prefix.

use super::grpc_frames::{PREFIX, prefix};
use crate::key_value::KeyValue;
use crate::protobuf::{int_field_length, varint_length, write_int_field, write_varint};
use bytes::Bytes;

/// The pre-encoded `ResponseHeader` included in every response. Only its revision changes while the server is running.
#[derive(Clone, Debug)]
pub struct Header {
    before: Vec<u8>,
    after: Vec<u8>,
}

impl Header {
    /// Creates the header for the given cluster ID, member ID and Raft term.
    pub fn new(cluster: u64, member: u64, term: u64) -> Self {
        let (mut before, mut after) = (Vec::new(), Vec::new());
        write_int_field(&mut before, 1, cluster as i64);
        write_int_field(&mut before, 2, member as i64);
        write_int_field(&mut after, 4, term as i64);
        Self { before, after }
    }

    fn inner_length(&self, revision: i64) -> usize {
        self.before.len() + int_field_length(revision) + self.after.len()
    }

    fn length(&self, revision: i64) -> usize {
        let inner = self.inner_length(revision);
        1 + varint_length(inner as u64) + inner
    }

    /// Writes the response to a Put that did not request the previous value.
    pub fn write_put(&self, to: &mut Vec<u8>, revision: i64) {
        to.extend_from_slice(&prefix(self.length(revision)));
        self.write(to, revision);
    }

    fn write(&self, to: &mut Vec<u8>, revision: i64) {
        to.push(0x0a);
        write_varint(to, self.inner_length(revision) as u64);
        to.extend_from_slice(&self.before);
        write_int_field(to, 3, revision);
        to.extend_from_slice(&self.after);
    }
}

/// Returns the length of the response written by `Header::write_put`, including the gRPC prefix.
pub fn put_length(header: &Header, revision: i64) -> usize {
    PREFIX + header.length(revision)
}

/// The field number of `kvs` in `RangeResponse`.
pub const ROW: u8 = 2;

/// The key-value pairs in a Range response.
pub enum Rows<'a> {
    /// Key-value pairs that still need to be encoded.
    Items(&'a [KeyValue<'a>]),
    /// Key-value pairs that are already encoded as response fields.
    Encoded(&'a [u8]),
}

impl Rows<'_> {
    fn length(&self) -> usize {
        match self {
            Rows::Items(items) => items.iter().map(KeyValue::field_length).sum(),
            Rows::Encoded(rows) => rows.len(),
        }
    }

    fn write(&self, to: &mut Vec<u8>) {
        match self {
            Rows::Items(items) => items.iter().for_each(|item| item.write_field(to, ROW)),
            Rows::Encoded(rows) => to.extend_from_slice(rows),
        }
    }
}

/// Encodes a Range response, including the gRPC prefix.
pub fn range_response(
    header: &Header,
    revision: i64,
    rows: &Rows<'_>,
    more: bool,
    count: i64,
) -> Bytes {
    let length = header.length(revision)
        + rows.length()
        + int_field_length(more.into())
        + int_field_length(count);
    let mut whole = Vec::with_capacity(PREFIX + length);
    whole.extend_from_slice(&prefix(length));
    header.write(&mut whole, revision);
    rows.write(&mut whole);
    write_int_field(&mut whole, 3, more.into());
    write_int_field(&mut whole, 4, count);
    debug_assert_eq!(whole.len(), PREFIX + length);
    whole.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_is_answered_with_its_revision() {
        let header = Header::new(7, 8, 2);
        let mut written = Vec::new();
        header.write_put(&mut written, 300);
        assert_eq!(written.len(), put_length(&header, 300));
        assert_eq!(
            &written[..],
            b"\0\0\0\0\x0b\x0a\x09\x08\x07\x10\x08\x18\xac\x02\x20\x02"
        );
    }

    #[test]
    fn a_range_is_answered_with_its_rows() {
        let row = KeyValue {
            key: b"k",
            create: 1,
            modified: 2,
            version: 3,
            value: b"",
            lease: 0,
        };
        let header = Header::new(7, 8, 2);
        let found = range_response(&header, 5, &Rows::Items(&[row, row]), true, 9);
        let rows = b"\x12\x09\x0a\x01k\x10\x01\x18\x02\x20\x03".repeat(2);
        assert_eq!(
            found,
            range_response(&header, 5, &Rows::Encoded(&rows), true, 9)
        );
        let body = [
            &b"\x0a\x08\x08\x07\x10\x08\x18\x05\x20\x02"[..],
            &rows,
            b"\x18\x01\x20\x09",
        ]
        .concat();
        assert_eq!(&found[..PREFIX], prefix(body.len()));
        assert_eq!(&found[PREFIX..], body);
    }
}
