//! An HPACK (RFC 7541) decoder for header blocks. Most fields are encoded as indices into a table of previously seen
//! fields.
//!
//! ```text
//! 1xxxxxxx      indexed field                    01xxxxxx  literal, added to the dynamic table
//! 001xxxxx      dynamic table size update        000?xxxx  literal, not added
//! ```

use super::huffman;
use bytes::Bytes;
use memchr::memchr3;
use std::collections::VecDeque;

/// The maximum dynamic table size. This is the protocol default because the server does not send
/// `SETTINGS_HEADER_TABLE_SIZE`.
const TABLE_BYTES: usize = 4096;
/// The per-entry overhead in bytes, added to the lengths of the name and value (RFC 7541, section 4.1).
const ENTRY_BYTES: usize = 32;
/// The maximum bit shift when decoding a multi-byte integer, which limits its length.
const LARGEST_SHIFT: u32 = 28;

/// The header field names that this crate recognises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// The `:method` pseudo-header.
    Method,
    /// The `:scheme` pseudo-header.
    Scheme,
    /// The `:path` pseudo-header.
    Path,
    /// The `:authority` pseudo-header.
    Authority,
    /// The `:status` pseudo-header of a response.
    HttpStatus,
    /// The `content-type` header.
    ContentType,
    /// The `content-length` header.
    ContentLength,
    /// The `te` header.
    Te,
    /// The `token` header, which carries etcd's auth token.
    Token,
    /// The `authorization` header.
    Authorization,
    /// The `client-api-version` header.
    Version,
    /// The `grpc-timeout` header.
    Timeout,
    /// The `grpc-encoding` header.
    Encoding,
    /// The `grpc-status` field of a response.
    Status,
    /// The `grpc-message` field of a response.
    Message,
    /// The `origin` header.
    Origin,
    /// The `grpc-metadata-token` header, which carries the auth token for the JSON gateway.
    GatewayToken,
    /// An HTTP/1.1 connection-specific header, such as `transfer-encoding`, which HTTP/2 forbids (RFC 9113, section
    /// 8.2.2).
    ConnectionSpecific,
    /// A field whose name or value is invalid in HTTP/2 (RFC 9113, section 8.2.1).
    Malformed,
    /// Any other header field.
    Other,
}

impl Name {
    fn of(name: &[u8]) -> Self {
        match name {
            b":method" => Name::Method,
            b":scheme" => Name::Scheme,
            b":path" => Name::Path,
            b":authority" => Name::Authority,
            b":status" => Name::HttpStatus,
            b"content-type" => Name::ContentType,
            b"content-length" => Name::ContentLength,
            b"te" => Name::Te,
            b"token" => Name::Token,
            b"authorization" => Name::Authorization,
            b"client-api-version" => Name::Version,
            b"grpc-timeout" => Name::Timeout,
            b"grpc-encoding" => Name::Encoding,
            b"grpc-status" => Name::Status,
            b"grpc-message" => Name::Message,
            b"origin" => Name::Origin,
            b"grpc-metadata-token" => Name::GatewayToken,
            b"connection" | b"proxy-connection" | b"keep-alive" | b"transfer-encoding"
            | b"upgrade" => Name::ConnectionSpecific,
            _ if name.is_empty() || !name.iter().copied().all(is_allowed_in_names) => {
                Name::Malformed
            }
            _ => Name::Other,
        }
    }
}

/// Checks whether `byte` is valid in a field name. Colons are rejected because `Name::of` has already matched all valid
/// pseudo-headers.
fn is_allowed_in_names(byte: u8) -> bool {
    matches!(byte, b'!'..=b'~') && !byte.is_ascii_uppercase() && byte != b':'
}

/// The HPACK static table (RFC 7541, appendix A). Each entry stores the length of its name, and also the name and value
/// if this crate uses them.
const STATIC_TABLE: [(u8, Name, &[u8]); 61] = {
    const fn other(length: u8) -> (u8, Name, &'static [u8]) {
        (length, Name::Other, b"")
    }
    [
        (10, Name::Authority, b""),
        (7, Name::Method, b"GET"),
        (7, Name::Method, b"POST"),
        (5, Name::Path, b"/"),
        (5, Name::Path, b"/index.html"),
        (7, Name::Scheme, b"http"),
        (7, Name::Scheme, b"https"),
        (7, Name::HttpStatus, b"200"),
        (7, Name::HttpStatus, b"204"),
        (7, Name::HttpStatus, b"206"),
        (7, Name::HttpStatus, b"304"),
        (7, Name::HttpStatus, b"400"),
        (7, Name::HttpStatus, b"404"),
        (7, Name::HttpStatus, b"500"),
        other(14), // accept-charset
        other(15), // accept-encoding
        other(15), // accept-language
        other(13), // accept-ranges
        other(6),  // accept
        other(27), // access-control-allow-origin
        other(3),  // age
        other(5),  // allow
        (13, Name::Authorization, b""),
        other(13), // cache-control
        other(19), // content-disposition
        other(16), // content-encoding
        other(16), // content-language
        (14, Name::ContentLength, b""),
        other(16), // content-location
        other(13), // content-range
        (12, Name::ContentType, b""),
        other(6),                            // cookie
        other(4),                            // date
        other(4),                            // etag
        other(6),                            // expect
        other(7),                            // expires
        other(4),                            // from
        other(4),                            // host
        other(8),                            // if-match
        other(17),                           // if-modified-since
        other(13),                           // if-none-match
        other(8),                            // if-range
        other(19),                           // if-unmodified-since
        other(13),                           // last-modified
        other(4),                            // link
        other(8),                            // location
        other(12),                           // max-forwards
        other(18),                           // proxy-authenticate
        other(19),                           // proxy-authorization
        other(5),                            // range
        other(7),                            // referer
        other(7),                            // refresh
        other(11),                           // retry-after
        other(6),                            // server
        other(10),                           // set-cookie
        other(25),                           // strict-transport-security
        (17, Name::ConnectionSpecific, b""), // transfer-encoding
        other(10),                           // user-agent
        other(4),                            // vary
        other(3),                            // via
        other(16),                           // www-authenticate
    ]
};

/// An error decoding a header block. The connection must be closed because later blocks depend on the decoder's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompressionError;

#[derive(Debug)]
struct Field {
    name: Name,
    name_length: usize,
    /// The field value, which is left empty for names that this crate does not use.
    value: Bytes,
    /// The entry size as defined in RFC 7541, section 4.1.
    size: usize,
}

/// An HPACK decoder, which holds the dynamic table of one connection.
#[derive(Debug)]
pub struct Decoder {
    table: VecDeque<Field>,
    size: usize,
    limit: usize,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            table: VecDeque::new(),
            size: 0,
            limit: TABLE_BYTES,
        }
    }
}

impl Decoder {
    /// Decodes a header block and passes its fields to `take`, although fields that this crate does not use may be
    /// skipped. Returns the size of the header list (RFC 9113, section 10.5.1).
    pub fn read(
        &mut self,
        block: &[u8],
        mut take: impl FnMut(Name, &Bytes),
    ) -> Result<usize, CompressionError> {
        let mut rest = block;
        let mut size = 0;
        while let Some(&first) = rest.first() {
            if first & 0x80 != 0 {
                let index = integer(&mut rest, 0x7f)?;
                size += self.indexed(index, &mut take)?;
            } else if first & 0xe0 == 0x20 {
                self.limit = integer(&mut rest, 0x1f)?;
                if self.limit > TABLE_BYTES || size > 0 {
                    // A table size update must precede the first field and must not exceed the maximum size.
                    return Err(CompressionError);
                }
                self.evict(0);
            } else {
                let is_added = first & 0x40 != 0;
                let field = self.literal(&mut rest, if is_added { 0x3f } else { 0x0f })?;
                size += field.size;
                take(field.name, &field.value);
                if is_added {
                    self.add(field);
                }
            }
        }
        Ok(size)
    }

    fn indexed(
        &self,
        index: usize,
        take: &mut impl FnMut(Name, &Bytes),
    ) -> Result<usize, CompressionError> {
        let place = index.checked_sub(1).ok_or(CompressionError)?;
        if let Some((length, name, value)) = STATIC_TABLE.get(place) {
            if *name != Name::Other {
                take(*name, &Bytes::from_static(value));
            }
            return Ok(usize::from(*length) + value.len() + ENTRY_BYTES);
        }
        let field = self.dynamic(place)?;
        take(field.name, &field.value);
        Ok(field.size)
    }

    fn dynamic(&self, place: usize) -> Result<&Field, CompressionError> {
        self.table
            .get(place - STATIC_TABLE.len())
            .ok_or(CompressionError)
    }

    fn literal(&self, rest: &mut &[u8], mask: u8) -> Result<Field, CompressionError> {
        let index = integer(rest, mask)?;
        let (mut name, name_length) = match index.checked_sub(1) {
            None => string(rest, |name| (Name::of(name), name.len()))?,
            Some(place) => match STATIC_TABLE.get(place) {
                Some((length, name, _)) => (*name, usize::from(*length)),
                None => {
                    let field = self.dynamic(place)?;
                    (field.name, field.name_length)
                }
            },
        };
        let (value, value_length) = string(rest, |value| {
            if memchr3(b'\0', b'\r', b'\n', value).is_some() {
                name = Name::Malformed;
            }
            let is_used = !matches!(name, Name::Other | Name::Malformed);
            let copy = if is_used {
                Bytes::copy_from_slice(value)
            } else {
                Bytes::new()
            };
            (copy, value.len())
        })?;
        Ok(Field {
            name,
            name_length,
            value,
            size: name_length + value_length + ENTRY_BYTES,
        })
    }

    fn add(&mut self, field: Field) {
        self.evict(field.size);
        if field.size <= self.limit {
            self.size += field.size;
            self.table.push_front(field);
        }
    }

    /// Evicts the oldest entries until there is space for `more` bytes.
    fn evict(&mut self, more: usize) {
        while self.size + more > self.limit {
            let Some(oldest) = self.table.pop_back() else {
                return;
            };
            self.size -= oldest.size;
        }
    }
}

fn integer(rest: &mut &[u8], mask: u8) -> Result<usize, CompressionError> {
    let (first, mut after) = rest.split_first().ok_or(CompressionError)?;
    let mut value = usize::from(first & mask);
    if value == usize::from(mask) {
        let mut shift = 0;
        loop {
            let (byte, more) = after.split_first().ok_or(CompressionError)?;
            after = more;
            value += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                break;
            }
            shift += 7;
            if shift > LARGEST_SHIFT {
                return Err(CompressionError);
            }
        }
    }
    *rest = after;
    Ok(value)
}

fn string<T>(rest: &mut &[u8], read: impl FnOnce(&[u8]) -> T) -> Result<T, CompressionError> {
    let is_coded = rest.first().is_some_and(|first| first & 0x80 != 0);
    let length = integer(rest, 0x7f)?;
    let (text, after) = rest.split_at_checked(length).ok_or(CompressionError)?;
    *rest = after;
    if !is_coded {
        return Ok(read(text));
    }
    let mut decoded = Vec::with_capacity(2 * text.len());
    huffman::decode(text, &mut decoded).ok_or(CompressionError)?;
    Ok(read(&decoded))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(decoder: &mut Decoder, block: &[u8]) -> Vec<(Name, Vec<u8>)> {
        let mut found = Vec::new();
        decoder
            .read(block, |name, value| found.push((name, value.to_vec())))
            .unwrap();
        found
    }

    #[test]
    fn earlier_fields_are_found_by_index() {
        let mut decoder = Decoder::default();
        let first = read(
            &mut decoder,
            b"\x83\x44\x02/a\x40\x05token\x01t\x0f\x10\x10application/grpc",
        );
        let token = (Name::Token, b"t".to_vec());
        let kind = (Name::ContentType, b"application/grpc".to_vec());
        assert_eq!(
            first,
            [
                (Name::Method, b"POST".to_vec()),
                (Name::Path, b"/a".to_vec()),
                token.clone(),
                kind
            ]
        );
        assert_eq!(
            read(&mut decoder, b"\xbe\xbf"),
            [token, (Name::Path, b"/a".to_vec())]
        );
        assert_eq!(read(&mut decoder, b"\x20"), [], "the table is emptied");
        assert_eq!(decoder.read(b"\xbe", |_, _| ()), Err(CompressionError));
    }

    #[test]
    fn the_oldest_entry_is_evicted_when_the_table_is_full() {
        let mut decoder = Decoder::default();
        for name in 0..200_u8 {
            let field = [
                &b"\x40\x05tok"[..],
                &[b'a' + name / 16, b'a' + name % 16],
                b"\x01t",
            ]
            .concat();
            decoder.read(&field, |_, _| ()).unwrap();
        }
        assert_eq!(decoder.table.len(), TABLE_BYTES / (5 + 1 + ENTRY_BYTES));
        let large = [&b"\x40\x05token\x7f\x81\x1f"[..], &[b'x'; 4096]].concat();
        assert_eq!(read(&mut decoder, &large)[0].1.len(), 4096);
        assert_eq!(
            (decoder.table.len(), decoder.size),
            (0, 0),
            "one that is larger than the table empties it"
        );
    }

    #[test]
    fn broken_blocks_are_refused() {
        for block in [
            &b"\x80"[..],
            b"\xbe",
            b"\x7f",
            b"\x40\x05abc",
            b"\x3f\xff\xff\xff\xff\xff\xff",
            b"\x3f\xe2\x1f",
            b"\x83\x20",
        ] {
            assert_eq!(
                Decoder::default().read(block, |_, _| ()),
                Err(CompressionError),
                "{block:?}"
            );
        }
    }

    #[test]
    fn fields_that_http2_does_not_allow_are_malformed_also_by_index() {
        for field in [
            &b"\x40\x01A\x01b"[..],
            b"\x40\x02:x\x01b",
            b"\x40\x00\x01b",
            b"\x44\x03a\r\n",
        ] {
            let mut decoder = Decoder::default();
            let malformed = [(Name::Malformed, Vec::new())];
            assert_eq!(read(&mut decoder, field), malformed);
            assert_eq!(read(&mut decoder, b"\xbe"), malformed);
        }
    }
}
