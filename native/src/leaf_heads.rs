//! Reads the revision and key of each key-value record in the leaf pages of the `key` bucket. Values are located but
//! not read.
//!
//! The Python implementation in `src/backstay/store/base.py` handles any page that this module rejects.

use crate::packed_revision::pack;
use crate::records::record;

pub(crate) const HEADER: usize = 16;
pub(crate) const ELEMENT: usize = 16;
pub(crate) const LEAF: u16 = 2;
pub(crate) const REVISION: usize = 17;
const TOMBSTONE: usize = 18;
/// The protobuf tag of the user key in a stored record. It is followed by a one- or two-byte length.
const KEY_TAG: u8 = 0x0A;

/// The revision and key of a key-value record in a leaf page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head<'a> {
    /// The packed revision of the record.
    pub packed: u128,
    /// The user key.
    pub key: &'a [u8],
    /// The raw key and value of the bbolt element that stores the record.
    pub element: (&'a [u8], &'a [u8]),
}

impl Head<'_> {
    /// Returns the record's lease ID, or 0 if it has no lease. Returns `None` if the record has an unexpected format.
    pub fn lease(&self) -> Option<i64> {
        if self.packed & 1 == 1 {
            return Some(0);
        }
        let (_, lease, _) = record::read_head(self.element.1).ok()?;
        Some(lease)
    }
}

/// Returns the revision and key of each record in a leaf page, or `None` if the page has an unexpected format. `page`
/// must start at the beginning of the page, and `number` is the expected page number.
pub fn read(page: &[u8], number: u64, page_size: usize) -> Option<Vec<Head<'_>>> {
    let count = u16::from_le_bytes(array(page, 10)?);
    let overflow = u32::from_le_bytes(array(page, 12)?) as usize;
    let is_leaf = u16::from_le_bytes(array(page, 8)?) == LEAF;
    if !is_leaf || u64::from_le_bytes(array(page, 0)?) != number {
        return None;
    }
    let page = page.get(..overflow.checked_add(1)?.checked_mul(page_size)?)?;
    let mut heads = Vec::with_capacity(count.into());
    for element in (0..usize::from(count)).map(|each| HEADER + each * ELEMENT) {
        let field = |at| Some(u32::from_le_bytes(array(page, element + at)?) as usize);
        let (position, key_size, value_size) = (field(4)?, field(8)?, field(12)?);
        let revision = page.get(element.checked_add(position)?..)?;
        let (revision, rest) = revision.split_at_checked(key_size)?;
        let value = rest.get(..value_size)?;
        let is_tombstone = match (key_size, revision.get(REVISION)) {
            (REVISION, None) => false,
            (TOMBSTONE, Some(b't')) => true,
            _ => return None,
        };
        let main = u64::from_be_bytes(array(revision, 0)?);
        let sub = u64::from_be_bytes(array(revision, 9)?);
        if revision[8] != b'_' || main == 0 || main >> 63 != 0 {
            return None;
        }
        let (&[tag, low, high], long_key) = value.split_first_chunk()?;
        let (length, key) = match (low, high) {
            (..0x80, _) => (low.into(), value.get(2..)?),
            (_, ..0x80) => (usize::from(low & 0x7F) | usize::from(high) << 7, long_key),
            _ => return None,
        };
        if tag != KEY_TAG {
            return None;
        }
        heads.push(Head {
            packed: pack(main, sub, is_tombstone)?,
            key: key.get(..length)?,
            element: (revision, value),
        });
    }
    Some(heads)
}

/// Returns the `N` bytes at offset `at`, or `None` if they are out of bounds.
pub(crate) fn array<const N: usize>(data: &[u8], at: usize) -> Option<[u8; N]> {
    data.get(at..)?.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn whatever_a_page_holds_it_is_read_or_left() {
        let mut page = vec![0; 64];
        page[0] = 7;
        page[8] = 2;
        assert_eq!(read(&page, 7, 64), Some(vec![]));
        for at in 0..64 {
            for byte in [1, 0x7f, 0xff] {
                let mut damaged = page.clone();
                damaged[at] = byte;
                let _ = read(&damaged, 7, 64); // Arbitrary input must not cause a panic.
            }
        }
        assert_eq!(read(&page[..20], 7, 64), None);
    }
}
