//! Encodes requests as WAL entries. Each entry is an `InternalRaftRequest` that contains an ID and one request. The
//! Python implementation is in `store/engine/log_entries.py`.

use crate::protobuf::{bytes_field_length, varint_length, write_bytes_field, write_varint};

const PUT: u8 = 0x22;
const HEADER: [u8; 2] = [0xa2, 0x06];

/// Encodes a put request that has no lease or options. `number` is the request ID.
pub fn put(key: &[u8], value: &[u8], number: u64) -> Vec<u8> {
    let length = bytes_field_length(key.len()) + bytes_field_length(value.len());
    whole(PUT, length, number, |to| {
        write_bytes_field(to, 1, key);
        write_bytes_field(to, 2, value);
    })
}

/// Wraps the encoded request `body` in an `InternalRaftRequest`. `tag` is the protobuf tag of the field for this
/// request type.
pub fn request(tag: u8, body: &[u8], number: u64) -> Vec<u8> {
    whole(tag, body.len(), number, |to| to.extend_from_slice(body))
}

fn whole(tag: u8, length: usize, number: u64, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut to = Vec::with_capacity(length + 24);
    to.push(tag);
    write_varint(&mut to, length as u64);
    write(&mut to);
    to.extend_from_slice(&HEADER);
    to.push(1 + varint_length(number) as u8);
    to.push(0x08);
    write_varint(&mut to, number);
    to
}

#[cfg(test)]
mod tests {
    use super::{put, request};

    #[test]
    fn a_put_is_a_request_like_any_other() {
        let entry = put(b"k", b"", 300);
        assert_eq!(entry, b"\x22\x03\x0a\x01k\xa2\x06\x03\x08\xac\x02");
        assert_eq!(entry, request(0x22, b"\x0a\x01k", 300));
    }
}
