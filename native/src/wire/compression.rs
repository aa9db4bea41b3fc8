//! Decompresses gzip-encoded request messages, which etcd has accepted since 3.5. Responses are sent uncompressed, as
//! gRPC permits.

use super::status::Unreadable;
use bytes::Bytes;
use flate2::bufread::GzDecoder;
use std::io::Read;

/// The only supported `grpc-encoding` other than `identity`.
pub const GZIP: &[u8] = b"gzip";

/// Decompresses a message. Fails if the result exceeds `limit` bytes.
pub fn decompress(mut compressed: &[u8], limit: usize) -> Result<Bytes, Unreadable> {
    let mut found = Vec::new();
    let read = GzDecoder::new(&mut compressed)
        .take(limit as u64 + 1)
        .read_to_end(&mut found);
    if found.len() > limit {
        return Err(Unreadable::DecompressesTooLarge);
    }
    if read.is_err() || !compressed.is_empty() {
        return Err(Unreadable::Damaged);
    }
    Ok(found.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::bufread::GzEncoder;

    fn compressed(body: &[u8]) -> Vec<u8> {
        let mut found = Vec::new();
        let mut encoder = GzEncoder::new(body, Compression::fast());
        encoder.read_to_end(&mut found).unwrap();
        found
    }

    #[test]
    fn messages_are_decompressed_up_to_the_limit() {
        let body = [7; 1000];
        assert_eq!(decompress(&compressed(&body), 1000).unwrap(), &body[..]);
        assert_eq!(decompress(&compressed(b""), 0).unwrap(), &b""[..]);
        let found = decompress(&compressed(&body), 999);
        assert_eq!(found, Err(Unreadable::DecompressesTooLarge));
    }

    #[test]
    fn anything_else_is_damaged() {
        let whole = compressed(b"message");
        for length in 0..whole.len() {
            let found = decompress(&whole[..length], 1000);
            assert_eq!(found, Err(Unreadable::Damaged), "{length} bytes");
        }
        let more = [&whole[..], b"x"].concat();
        assert_eq!(decompress(&more, 1000), Err(Unreadable::Damaged));
    }
}
