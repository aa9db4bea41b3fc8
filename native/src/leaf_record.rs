//! Looks up a key-value record by revision in the leaf pages of the `key` bucket.
//!
//! The Python implementation in `src/backstay/store/record_lookup.py` also handles corrupt pages and unknown fields.

use crate::key_value::KeyValue;
use crate::leaf_heads::{ELEMENT, HEADER, LEAF, REVISION, array};
use crate::protobuf::{Fields, Value};
use std::cmp::Ordering;

/// Finds the put record with revision `main` and sub-revision `sub` in the database file `data`. Returns `None` if the
/// record is missing or the data has an unexpected format.
///
/// `leaves` contains the numbers of the leaf pages to search, in order. There can be several because a transaction's
/// records may span pages.
pub fn find<'a>(
    data: &'a [u8],
    leaves: &[u64],
    page_size: usize,
    main: u64,
    sub: u64,
) -> Option<KeyValue<'a>> {
    let mut wanted = [b'_'; REVISION];
    wanted[..8].copy_from_slice(&main.to_be_bytes());
    wanted[9..].copy_from_slice(&sub.to_be_bytes());
    let (last, others) = leaves.split_last()?;
    let mut number = *last;
    if !others.is_empty() {
        let begins_later = |number: &u64| {
            let first = Leaf::at(data, *number, page_size).and_then(|leaf| leaf.element(0));
            first.is_none_or(|(key, _)| key > &wanted[..])
        };
        let place = leaves.partition_point(|number| !begins_later(number));
        number = *leaves.get(place.checked_sub(1)?)?;
    }
    let leaf = Leaf::at(data, number, page_size)?;
    let (mut low, mut high) = (0, leaf.count);
    while low < high {
        let middle = (low + high) / 2;
        let (key, value) = leaf.element(middle)?;
        match key.cmp(&wanted[..]) {
            Ordering::Less => low = middle + 1,
            Ordering::Greater => high = middle,
            Ordering::Equal => return read(value),
        }
    }
    None
}

/// A leaf page with its overflow pages.
struct Leaf<'a> {
    page: &'a [u8],
    count: usize,
}

impl<'a> Leaf<'a> {
    fn at(data: &'a [u8], number: u64, page_size: usize) -> Option<Self> {
        let page = data.get(usize::try_from(number).ok()?.checked_mul(page_size)?..)?;
        let is_leaf = u16::from_le_bytes(array(page, 8)?) == LEAF;
        if !is_leaf || u64::from_le_bytes(array(page, 0)?) != number {
            return None;
        }
        let overflow = u32::from_le_bytes(array(page, 12)?) as usize;
        Some(Self {
            page: page.get(..overflow.checked_add(1)?.checked_mul(page_size)?)?,
            count: u16::from_le_bytes(array(page, 10)?).into(),
        })
    }

    /// Returns the key and value of the element at index `place`.
    fn element(&self, place: usize) -> Option<(&'a [u8], &'a [u8])> {
        let element = HEADER + place * ELEMENT;
        let field = |at| Some(u32::from_le_bytes(array(self.page, element + at)?) as usize);
        let key = self.page.get(element.checked_add(field(4)?)?..)?;
        let (key, rest) = key.split_at_checked(field(8)?)?;
        Some((key, rest.get(..field(12)?)?))
    }
}

/// Decodes a stored `KeyValue` message. Returns `None` if it has unknown fields or its fields are not in the order that
/// etcd writes them.
pub(crate) fn read(value: &[u8]) -> Option<KeyValue<'_>> {
    let (mut item, mut newest) = (KeyValue::default(), 0);
    let mut fields = Fields::of(value);
    while let Some((number, field)) = fields.next_field().ok()? {
        if number <= newest {
            return None;
        }
        newest = number;
        match (number, field) {
            (1, Value::Bytes(key)) => item.key = key,
            (2, Value::Varint(number)) => item.create = number as i64,
            (3, Value::Varint(number)) => item.modified = number as i64,
            (4, Value::Varint(number)) => item.version = number as i64,
            (5, Value::Bytes(value)) => item.value = value,
            (6, Value::Varint(number)) => item.lease = number as i64,
            _ => return None,
        }
    }
    Some(item)
}

#[cfg(test)]
mod tests {
    use super::find;
    use crate::key_value::KeyValue;
    use crate::packed_revision::pack;
    use crate::record_leaves::{Leaves, Record};

    #[test]
    fn what_was_written_is_found_and_damage_is_left_to_others() {
        let mut leaves = Leaves::new(0, 4096);
        for main in 1..=20 {
            let item = KeyValue {
                key: b"k",
                modified: main as i64,
                ..KeyValue::default()
            };
            leaves.add(Record::new(pack(main, 0, main == 7).unwrap(), item));
        }
        leaves.finish();
        for main in 1..=20 {
            let found = find(&leaves.pages, &[0], 4096, main, 0).map(|item| item.modified);
            assert_eq!(found, (main != 7).then_some(main as i64));
        }
        assert!(find(&leaves.pages, &[0], 4096, 21, 0).is_none());
        for at in 0..leaves.pages.len() {
            let mut damaged = leaves.pages.clone();
            damaged[at] ^= 0xff;
            let _ = find(&damaged, &[0], 4096, 11, 0); // Arbitrary input must not cause a panic.
        }
        assert!(find(&leaves.pages[..100], &[0], 4096, 11, 0).is_none());
    }
    #[test]
    fn a_transaction_may_fill_several_leaves() {
        let mut leaves = Leaves::new(0, 4096);
        for sub in 0..500 {
            let item = KeyValue {
                key: b"k",
                version: sub as i64,
                value: &[7; 100],
                ..KeyValue::default()
            };
            leaves.add(Record::new(pack(9, sub, false).unwrap(), item));
        }
        leaves.finish();
        let numbers: Vec<_> = leaves.places.iter().map(|(_, number)| *number).collect();
        assert!(numbers.len() > 9);
        for sub in 0..500 {
            let found = find(&leaves.pages, &numbers, 4096, 9, sub);
            assert_eq!(found.map(|item| item.version), Some(sub as i64));
        }
        assert!(find(&leaves.pages, &numbers, 4096, 9, 500).is_none());
        assert!(find(&leaves.pages, &numbers, 4096, 8, 0).is_none());
        assert!(find(&leaves.pages, &[], 4096, 8, 0).is_none());
    }
}
