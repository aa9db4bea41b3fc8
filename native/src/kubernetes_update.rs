//! Recognises the etcd transaction that Kubernetes uses to update an object. The Python implementation in
//! `src/backstay/formats/requests/kubernetes_update.py` also documents the byte layout.

/// A compare-and-swap transaction that puts `value` if the mod revision of `key` equals `mod_revision`. Otherwise, it
/// either reads the key or does nothing.
#[derive(Debug, PartialEq, Eq)]
pub struct Update<'a> {
    /// The key to update.
    pub key: &'a [u8],
    /// The expected mod revision of the key.
    pub mod_revision: u64,
    /// The new value of the key.
    pub value: &'a [u8],
    /// Whether the transaction reads the key if the revision does not match.
    pub reads: bool,
}

/// Parses `body` as a Kubernetes update transaction in the standard encoding used by clients. Returns `None` for any
/// other input, even if it is a valid request.
pub fn recognise(body: &[u8]) -> Option<Update<'_>> {
    let mut body = Rest(body);
    let mut compare = body.field(0x0a)?;
    let mut operation = body.field(0x12)?;
    let mut put = operation.field(0x12)?;
    let key = put.field(0x0a)?.0;
    let value = put.field(0x12)?.0;
    compare.0 = compare.0.strip_prefix(&[0x10, 2])?;
    let is_same = compare.field(0x1a)?.0 == key;
    compare.0 = compare.0.strip_prefix(&[0x30])?;
    let mod_revision = compare.number()?;
    let reads = !body.0.is_empty();
    if reads {
        let mut otherwise = body.field(0x1a)?;
        let mut read = otherwise.field(0x0a)?;
        if read.field(0x0a)?.0 != key || !read.0.is_empty() || !otherwise.0.is_empty() {
            return None;
        }
    }
    let is_all = [&body, &compare, &operation, &put]
        .iter()
        .all(|each| each.0.is_empty());
    (is_same && is_all && !key.is_empty() && !value.is_empty()).then_some(Update {
        key,
        mod_revision,
        value,
        reads,
    })
}

/// The remaining unparsed input.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    /// Reads the next field and returns its content, or `None` if the field does not start with `tag`.
    fn field(&mut self, tag: u8) -> Option<Rest<'a>> {
        self.0 = self.0.strip_prefix(&[tag])?;
        let length = usize::try_from(self.number()?).ok()?;
        let (content, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(Rest(content))
    }

    /// Reads a varint, which must be minimally encoded.
    fn number(&mut self) -> Option<u64> {
        let length = self.0.iter().take(9).position(|byte| *byte < 0x80)? + 1;
        let (bytes, rest) = self.0.split_at(length);
        if length > 1 && bytes[length - 1] == 0 {
            return None;
        }
        self.0 = rest;
        Some(
            bytes
                .iter()
                .rev()
                .fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{Update, recognise};

    const BODY: &[u8] = b"\x0a\x07\x10\x02\x1a\x01k\x30\x05\x12\x08\x12\x06\x0a\x01k\x12\x01v\x1a\x05\x0a\x03\x0a\x01k";

    #[test]
    fn one_shape_is_recognised_and_nothing_else() {
        let update = Update {
            key: b"k",
            mod_revision: 5,
            value: b"v",
            reads: true,
        };
        assert_eq!(recognise(BODY), Some(update));
        for at in 0..BODY.len() {
            let mut other = BODY.to_vec();
            other[at] ^= 0x81;
            let found = recognise(&other);
            assert!(at == 18 || found.is_none(), "byte {at}: {found:?}");
        }
    }
}
