//! HPACK encoding of response headers. The first response adds the fields common to all responses to the client's
//! dynamic table, after which each of these fields takes one byte.

use super::frame::{HEADER_BYTES, flag, kind, write_frame_header};
use crate::wire::status::Status;

/// The maximum length of `grpc-message`, chosen so that the header block fits in one frame.
pub(super) const LONGEST_MESSAGE: usize = 8 << 10;

// Static table indices, combined with the bit pattern of their HPACK representation (RFC 7541, section 6).
const STATUS_200: u8 = 0x88;
const STATUS_LITERAL: u8 = 0x08;
const CONTENT_TYPE_ADDED: u8 = 0x5f;
const CONTENT_TYPE_LITERAL: &[u8] = b"\x0f\x10";
/// The encoded index of the newest dynamic table entry. Older entries have consecutively higher indices.
const DYNAMIC: u8 = 0x80 | 62;
const TABLE_SIZE_0: u8 = 0x20;

const GRPC: &[u8] = b"\x10application/grpc";
const GRPC_STATUS: &[u8] = b"\x0bgrpc-status";
const GRPC_MESSAGE: &[u8] = b"\x0cgrpc-message";

/// The response header fields that the server has added to the client's dynamic table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Table {
    #[default]
    Empty,
    /// The table contains only `content-type`.
    ContentType,
    /// The table contains an empty `grpc-message`, `grpc-status: 0` and `content-type`, from newest to oldest.
    Success,
    /// The client has advertised a small table, so the next header block must set the table size to 0.
    Refused,
    /// The server does not use the dynamic table.
    Unused,
}

/// The HPACK encoder for a connection's response headers.
#[derive(Debug, Default)]
pub(super) struct HeaderEncoder(Table);

impl HeaderEncoder {
    /// Applies the client's `SETTINGS_HEADER_TABLE_SIZE`. If the size is below 4096 bytes, the server stops using the
    /// dynamic table.
    pub fn limit_table(&mut self, bytes: u32) {
        if bytes < 4096 && self.0 != Table::Unused {
            self.0 = Table::Refused;
        }
    }

    /// Writes the response headers that precede the first message.
    pub fn write_headers(&mut self, out: &mut Vec<u8>, stream: u32) {
        self.write(out, stream, 0, |out, table| {
            out.push(STATUS_200);
            write_content_type(out, table);
        });
    }

    /// Writes the trailers that follow the last message.
    pub fn write_trailers(&mut self, out: &mut Vec<u8>, stream: u32, status: &Status) {
        self.write(out, stream, flag::END_STREAM, |out, table| {
            write_status(out, table, status, LONGEST_MESSAGE);
        });
    }

    /// Writes a gRPC Trailers-Only response, which has no message. `grpc-message` is truncated to approximately `limit`
    /// bytes.
    pub fn write_trailers_only(
        &mut self,
        out: &mut Vec<u8>,
        stream: u32,
        status: &Status,
        limit: usize,
    ) {
        self.write(out, stream, flag::END_STREAM, |out, table| {
            out.push(STATUS_200);
            write_content_type(out, table);
            write_status(out, table, status, limit);
        });
    }

    /// Writes the headers of a plain HTTP response.
    pub fn write_http<'a>(
        &mut self,
        out: &mut Vec<u8>,
        stream: u32,
        is_end: bool,
        status: [u8; 3],
        fields: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) {
        let flags = if is_end { flag::END_STREAM } else { 0 };
        self.write(out, stream, flags, |out, _| {
            out.extend_from_slice(&[STATUS_LITERAL, 3]);
            out.extend_from_slice(&status);
            for (name, value) in fields {
                out.push(0);
                write_string(out, &name.to_ascii_lowercase());
                write_string(out, value);
            }
        });
    }

    fn write(
        &mut self,
        out: &mut Vec<u8>,
        stream: u32,
        flags: u8,
        write: impl FnOnce(&mut Vec<u8>, &mut Table),
    ) {
        let start = out.len();
        write_frame_header(out, 0, kind::HEADERS, flags | flag::END_HEADERS, stream);
        if self.0 == Table::Refused {
            out.push(TABLE_SIZE_0);
            self.0 = Table::Unused;
        }
        write(out, &mut self.0);
        // For gRPC responses, `LONGEST_MESSAGE` keeps the length below the maximum frame size.
        let length = out.len() - start - HEADER_BYTES;
        out[start + 1..start + 3].copy_from_slice(&(length as u16).to_be_bytes());
    }
}

fn write_content_type(out: &mut Vec<u8>, table: &mut Table) {
    match table {
        Table::ContentType => out.push(DYNAMIC),
        Table::Success => out.push(DYNAMIC + 2),
        Table::Empty => {
            out.push(CONTENT_TYPE_ADDED);
            out.extend_from_slice(GRPC);
            *table = Table::ContentType;
        }
        Table::Refused | Table::Unused => {
            out.extend_from_slice(CONTENT_TYPE_LITERAL);
            out.extend_from_slice(GRPC);
        }
    }
}

/// Writes `grpc-status` and `grpc-message`. Like etcd, the server sends `grpc-message` even if it is empty, because the
/// Erlang client requires it.
fn write_status(out: &mut Vec<u8>, table: &mut Table, status: &Status, limit: usize) {
    let is_success = status.code == 0 && status.text.is_empty();
    if is_success && *table == Table::Success {
        out.extend_from_slice(&[DYNAMIC + 1, DYNAMIC]);
        return;
    }
    let pattern = if is_success && *table == Table::ContentType {
        *table = Table::Success;
        0x40
    } else {
        0
    };
    out.push(pattern);
    out.extend_from_slice(GRPC_STATUS);
    write_string(out, status.code.to_string().as_bytes());
    out.push(pattern);
    out.extend_from_slice(GRPC_MESSAGE);
    write_string(out, &status.encoded(limit));
}

/// Writes a string without Huffman coding.
fn write_string(out: &mut Vec<u8>, text: &[u8]) {
    if text.len() < 0x7f {
        out.push(text.len() as u8);
    } else {
        out.push(0x7f);
        let mut rest = text.len() - 0x7f;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }
    out.extend_from_slice(text);
}

#[cfg(test)]
mod tests {
    use super::super::frame::{HEADER_BYTES, setting};
    use super::super::hpack::{Decoder, Name};
    use super::*;

    fn fields(decoder: &mut Decoder, frame: &[u8]) -> Vec<(Name, Vec<u8>)> {
        let mut found = Vec::new();
        decoder
            .read(&frame[HEADER_BYTES..], |name, value| {
                found.push((name, value.to_vec()));
            })
            .unwrap();
        found
    }

    #[test]
    fn every_success_ends_with_a_status_and_an_empty_message() {
        for table_bytes in [4096, 0] {
            let (mut encoder, mut decoder) = (HeaderEncoder::default(), Decoder::default());
            encoder.limit_table(table_bytes);
            for round in 0..3 {
                let mut out = Vec::new();
                encoder.write_headers(&mut out, 1);
                let content_type = (Name::ContentType, b"application/grpc".to_vec());
                let status = (Name::HttpStatus, b"200".to_vec());
                assert_eq!(fields(&mut decoder, &out), [status, content_type]);
                let mut out = Vec::new();
                encoder.write_trailers(&mut out, 1, &Status::OK);
                let expected = [(Name::Status, b"0".to_vec()), (Name::Message, Vec::new())];
                let about = format!("round {round}, setting {}", setting::HEADER_TABLE_SIZE);
                assert_eq!(fields(&mut decoder, &out), expected, "{about}");
            }
        }
    }
}
