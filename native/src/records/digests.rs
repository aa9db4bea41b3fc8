//! Computes the SHA-256 digests of key-value records. The digest of a set of records is the sum of their digests. The
//! Python implementation is in `repository/records.py`.

use ring::digest::{Context, SHA256};

/// Returns the SHA-256 of a record as stored in the `key` bucket, which is its encoded revision followed by the parts
/// of `value`.
pub fn of_record(main: u64, sub: u64, is_tombstone: bool, value: &[&[u8]]) -> [u8; 32] {
    let mut digest = Context::new(&SHA256);
    let (revision, size) = revision_key(main, sub, is_tombstone);
    digest.update(&revision[..size]);
    value.iter().for_each(|piece| digest.update(piece));
    bytes(digest)
}

/// Returns the SHA-256 of `data`.
pub fn of(data: &[u8]) -> [u8; 32] {
    let mut digest = Context::new(&SHA256);
    digest.update(data);
    bytes(digest)
}

fn bytes(digest: Context) -> [u8; 32] {
    let found = digest.finish();
    std::array::from_fn(|place| found.as_ref()[place])
}

/// Encodes a revision as a key in the `key` bucket. Returns the buffer and the number of bytes used.
pub fn revision_key(main: u64, sub: u64, is_tombstone: bool) -> ([u8; 18], usize) {
    let mut key = [b't'; 18];
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[8] = b'_';
    key[9..17].copy_from_slice(&sub.to_be_bytes());
    (key, 17 + usize::from(is_tombstone))
}

/// An order-independent sum of digests, modulo 2^256.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DigestSum([u64; 4]);

impl DigestSum {
    /// Adds a record's digest to the sum.
    pub fn add(&mut self, digest: &[u8; 32]) {
        let mut carry = false;
        for (place, limb) in self.0.iter_mut().enumerate() {
            let at = 24 - place * 8;
            let more = u64::from_be_bytes(std::array::from_fn(|byte| digest[at + byte]));
            let (sum, is_over) = limb.overflowing_add(more);
            let (sum, is_over_again) = sum.overflowing_add(carry.into());
            (*limb, carry) = (sum, is_over || is_over_again);
        }
    }

    /// Formats the sum as 64 hexadecimal digits.
    pub fn text(&self) -> String {
        self.0
            .iter()
            .rev()
            .map(|limb| format!("{limb:016x}"))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::DigestSum;

    #[test]
    fn a_sum_carries_through_all_limbs() {
        let (mut sum, mut one) = (DigestSum::default(), [0; 32]);
        sum.add(&[0xFF; 32]);
        assert_eq!(sum.text(), "f".repeat(64));
        one[31] = 2;
        sum.add(&one);
        assert_eq!(sum.text(), format!("{:064x}", 1));
    }
}
