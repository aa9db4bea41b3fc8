//! Parses request headers and validates them according to RFC 9113, sections 8.2 and 8.3.
//!
//! `:authority` is not validated, because etcd 3.5 clients send `#initially=[...]` and clients on Unix sockets send a
//! path.

use super::hpack::Name;
use crate::wire::compression::GZIP;
use bytes::Bytes;
use std::time::Duration;

/// The request headers that the server uses.
#[derive(Debug, Default)]
pub struct RequestHead {
    /// The `:method` pseudo-header.
    pub method: Bytes,
    /// The `:path` pseudo-header.
    pub path: Bytes,
    /// The `:authority` pseudo-header.
    pub authority: Bytes,
    /// The `content-type` header.
    pub content_type: Bytes,
    /// The `content-length` header, if the client sent one.
    pub content_length: Option<u64>,
    /// The `authorization` header.
    pub authorization: Option<Bytes>,
    /// The `client-api-version` header.
    pub version: Option<Bytes>,
    /// The parsed `grpc-timeout` header.
    pub timeout: Option<Duration>,
    /// Whether the request messages may be gzip-compressed.
    pub has_gzip: bool,
    /// The value of `grpc-encoding`, if it is an unsupported encoding.
    pub unknown_encoding: Option<Bytes>,
    /// The `origin` header.
    pub origin: Option<Bytes>,
    /// The `grpc-metadata-token` header.
    pub gateway_token: Option<Bytes>,
    token: Option<Bytes>,
    has_scheme: bool,
    has_regular_field: bool,
    is_malformed: bool,
}

impl RequestHead {
    /// Validates and stores a header field.
    pub fn add(&mut self, name: Name, value: &Bytes) {
        let is_pseudo = matches!(
            name,
            Name::Method | Name::Scheme | Name::Path | Name::Authority
        );
        self.is_malformed |= is_pseudo && self.has_regular_field;
        self.has_regular_field |= !is_pseudo;
        match name {
            Name::Method => self.set_once(|head| &mut head.method, value),
            Name::Path => self.set_once(|head| &mut head.path, value),
            Name::Scheme => {
                let is_first = !std::mem::replace(&mut self.has_scheme, true);
                self.is_malformed |= !is_first || value.is_empty();
            }
            Name::Authority => self.authority = value.clone(),
            Name::ContentType => self.content_type = value.clone(),
            Name::ContentLength => {
                self.content_length = std::str::from_utf8(value).ok().and_then(|n| n.parse().ok());
                self.is_malformed |= self.content_length.is_none();
            }
            Name::Te => self.is_malformed |= value != "trailers",
            Name::Token if self.token.is_none() => self.token = Some(value.clone()),
            Name::Authorization if self.authorization.is_none() => {
                self.authorization = Some(value.clone());
            }
            Name::Version => self.version = Some(value.clone()),
            Name::Timeout => self.timeout = timeout(value),
            Name::Encoding if value == GZIP => self.has_gzip = true,
            Name::Encoding if !value.is_empty() && value != "identity" => {
                self.unknown_encoding = Some(value.clone());
            }
            Name::Origin => self.origin = Some(value.clone()),
            Name::GatewayToken => self.gateway_token = Some(value.clone()),
            Name::ConnectionSpecific | Name::Malformed | Name::HttpStatus => {
                self.is_malformed = true;
            }
            _ => {}
        }
    }

    fn set_once(&mut self, field: impl FnOnce(&mut Self) -> &mut Bytes, value: &Bytes) {
        let field = field(self);
        let is_valid = field.is_empty() && !value.is_empty();
        *field = value.clone();
        self.is_malformed |= !is_valid;
    }

    /// Returns `true` if the fields form valid request headers.
    pub fn is_valid_request(&self) -> bool {
        !self.is_malformed && self.has_scheme && !self.method.is_empty() && !self.path.is_empty()
    }

    /// Returns `true` if the fields form valid trailers, which must not contain pseudo-headers.
    pub fn is_valid_trailer(&self) -> bool {
        let has_pseudo = self.has_scheme
            || !(self.method.is_empty() && self.path.is_empty() && self.authority.is_empty());
        !self.is_malformed && !has_pseudo
    }

    /// Returns `true` if the request has a gRPC content type.
    pub fn is_grpc(&self) -> bool {
        self.content_type.starts_with(b"application/grpc")
    }

    /// Returns the etcd auth token from the first `token` header, falling back to the first `authorization` header.
    pub fn auth_token(&self) -> Option<&Bytes> {
        self.token.as_ref().or(self.authorization.as_ref())
    }
}

/// Parses a `grpc-timeout` value, which consists of up to eight digits and a unit. For example, `100m` is 100
/// milliseconds.
fn timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    if digits.is_empty() || digits.len() > 8 {
        return None;
    }
    let number = digits.iter().try_fold(0_u64, |number, digit| {
        digit
            .is_ascii_digit()
            .then(|| number * 10 + u64::from(digit - b'0'))
    })?;
    Some(match unit {
        b'H' => Duration::from_secs(number * 3600),
        b'M' => Duration::from_secs(number * 60),
        b'S' => Duration::from_secs(number),
        b'm' => Duration::from_millis(number),
        b'u' => Duration::from_micros(number),
        b'n' => Duration::from_nanos(number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: [(Name, &str); 3] = [
        (Name::Method, "POST"),
        (Name::Scheme, "http"),
        (Name::Path, "/a"),
    ];

    fn head(fields: &[(Name, &'static str)]) -> RequestHead {
        let mut head = RequestHead::default();
        for (name, value) in fields {
            head.add(*name, &Bytes::from_static(value.as_bytes()));
        }
        head
    }

    #[test]
    fn the_field_token_comes_before_authorization() {
        for order in [
            [(Name::Token, "a"), (Name::Authorization, "b")],
            [(Name::Authorization, "b"), (Name::Token, "a")],
        ] {
            assert_eq!(head(&order).auth_token().unwrap(), "a");
        }
        let only = head(&[(Name::Authorization, "Bearer b")]);
        assert_eq!(only.auth_token().unwrap(), "Bearer b");
    }

    #[test]
    fn malformed_requests_are_recognised() {
        assert!(head(&CALL).is_valid_request());
        for left_out in 0..CALL.len() {
            let mut fields = CALL.to_vec();
            fields.remove(left_out);
            assert!(!head(&fields).is_valid_request(), "{fields:?}");
        }
        for more in [
            (Name::Method, "POST"),
            (Name::Path, "/b"),
            (Name::Scheme, "http"),
            (Name::HttpStatus, "200"),
            (Name::ConnectionSpecific, "close"),
            (Name::Malformed, ""),
            (Name::Te, "gzip"),
            (Name::ContentLength, "-1"),
        ] {
            let fields = [&CALL[..], &[more]].concat();
            assert!(!head(&fields).is_valid_request(), "{more:?}");
        }
        let late = [&[(Name::Other, "")], &CALL[..]].concat();
        assert!(
            !head(&late).is_valid_request(),
            "a late pseudo-header field"
        );
        assert!(!head(&[CALL[0], CALL[1], (Name::Path, "")]).is_valid_request());
    }

    #[test]
    fn names_that_clients_of_etcd_send_as_authority_are_accepted() {
        for authority in ["#initially=[127.0.0.1:2379]", "/run/etcd.sock", ""] {
            let fields = [&CALL[..], &[(Name::Authority, authority)]].concat();
            assert!(head(&fields).is_valid_request());
        }
    }

    #[test]
    fn trailers_have_no_pseudo_header_fields() {
        assert!(head(&[(Name::Other, "")]).is_valid_trailer());
        assert!(!head(&[(Name::Method, "GET")]).is_valid_trailer());
    }

    #[test]
    fn timeouts_have_units() {
        assert_eq!(timeout(b"100m"), Some(Duration::from_millis(100)));
        assert_eq!(
            timeout(b"99999999H"),
            Some(Duration::from_secs(99_999_999 * 3600))
        );
        for wrong in [&b""[..], b"S", b"1", b"1x", b"-1S", b"999999999S", b"\xffS"] {
            assert_eq!(timeout(wrong), None);
        }
    }
}
