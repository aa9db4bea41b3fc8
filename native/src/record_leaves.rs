//! Encodes key-value records as leaf pages of the `key` bucket in a bbolt file.
//!
//! The Python implementations in `src/backstay/formats/bbolt/page_writer.py` and `formats/mvcc.py` also specify the
//! byte layout.

use crate::key_value::KeyValue;
use crate::leaf_heads::{ELEMENT, HEADER, LEAF, REVISION};
use crate::packed_revision::unpack;

/// The maximum number of elements in a page.
const MOST: usize = 65_534;

/// A key-value record to be written to a leaf page.
pub struct Record<'a> {
    main: u64,
    sub: u64,
    is_tombstone: bool,
    item: KeyValue<'a>,
}

impl<'a> Record<'a> {
    /// Creates a record. `packed` is its revision in the format described in `store/key_index.py`.
    pub fn new(packed: u128, item: KeyValue<'a>) -> Self {
        let (main, sub, is_tombstone) = unpack(packed);
        let name_alone = KeyValue {
            key: item.key,
            ..KeyValue::default()
        };
        Self {
            main,
            sub,
            is_tombstone,
            item: if is_tombstone { name_alone } else { item },
        }
    }

    /// Returns the length of the encoded revision, which is the record's key in the bucket.
    fn key_length(&self) -> usize {
        REVISION + usize::from(self.is_tombstone)
    }

    /// Writes the revision and value in the format of the `key` bucket, and returns the length of the encoded revision.
    pub fn write(&self, to: &mut Vec<u8>) -> usize {
        self.write_key(to);
        self.item.write(to);
        self.key_length()
    }

    fn write_key(&self, to: &mut Vec<u8>) {
        to.extend_from_slice(&self.main.to_be_bytes());
        to.push(b'_');
        to.extend_from_slice(&self.sub.to_be_bytes());
        if self.is_tombstone {
            to.push(b't');
        }
    }
}

/// A builder that fills leaf pages sequentially.
pub struct Leaves<'a> {
    page_size: usize,
    next_page: u64,
    group: Vec<(Record<'a>, usize)>,
    size: usize,
    /// The completed pages.
    pub pages: Vec<u8>,
    /// The first revision and page number of each leaf.
    pub places: Vec<(Vec<u8>, u64)>,
}

impl<'a> Leaves<'a> {
    /// Creates an empty builder whose first leaf will have page number `next_page`.
    pub fn new(next_page: u64, page_size: usize) -> Self {
        Self {
            page_size,
            next_page,
            group: Vec::new(),
            size: HEADER,
            pages: Vec::new(),
            places: Vec::new(),
        }
    }

    /// Adds a record, which must be newer than all previous records. Returns the number of records that have not yet
    /// been written to `pages`.
    pub fn add(&mut self, record: Record<'a>) -> usize {
        let length = record.item.length();
        let grown = ELEMENT + record.key_length() + length;
        let is_full = self.size + grown > self.page_size || self.group.len() >= MOST;
        if !self.group.is_empty() && is_full {
            self.finish();
        }
        self.group.push((record, length));
        self.size += grown;
        self.group.len()
    }

    /// Writes the current leaf to `pages`. Full leaves are written automatically by `add`, but this must be called
    /// after the last record.
    pub fn finish(&mut self) {
        let Some((first, _)) = self.group.first() else {
            return;
        };
        let mut name = Vec::with_capacity(18);
        first.write_key(&mut name);
        self.places.push((name, self.next_page));

        let pages = self.size.div_ceil(self.page_size);
        let end = self.pages.len() + pages * self.page_size;
        let to = &mut self.pages;
        to.reserve(pages * self.page_size);
        to.extend_from_slice(&self.next_page.to_le_bytes());
        to.extend_from_slice(&LEAF.to_le_bytes());
        to.extend_from_slice(&(self.group.len() as u16).to_le_bytes());
        to.extend_from_slice(&(pages as u32 - 1).to_le_bytes());
        let mut position = self.group.len() * ELEMENT;
        for (record, length) in &self.group {
            for field in [0, position, record.key_length(), *length] {
                to.extend_from_slice(&(field as u32).to_le_bytes());
            }
            position += record.key_length() + length - ELEMENT;
        }
        for (record, _) in self.group.drain(..) {
            record.write(to);
        }
        to.resize(end, 0);
        self.next_page += pages as u64;
        self.size = HEADER;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packed_revision::pack;

    fn record(main: u64, value: &[u8]) -> Record<'_> {
        let item = KeyValue {
            key: b"k",
            create: 1,
            modified: main as i64,
            version: 1,
            value,
            lease: 0,
        };
        Record::new(pack(main, 0, false).unwrap(), item)
    }

    #[test]
    fn a_leaf_ends_where_the_next_record_does_not_fit() {
        let mut leaves = Leaves::new(7, 1024);
        assert_eq!(leaves.add(record(1, &[1; 400])), 1);
        assert_eq!(leaves.add(record(2, &[1; 400])), 2);
        assert_eq!(leaves.add(record(3, &[1; 3000])), 1);
        leaves.finish();
        leaves.finish();
        let numbers: Vec<_> = leaves.places.iter().map(|(_, number)| *number).collect();
        assert_eq!((numbers, leaves.pages.len()), (vec![7, 8], (1 + 3) * 1024));
    }
}
