//! The record metadata used for sorting, and its encoding in the spill file.

use super::rows::Row;

/// The order in which records are sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Sort by key and then by revision, as in backup data files.
    Key,
    /// Sort by revision, as in etcd's `key` bucket.
    Revision,
}

/// The metadata of a key-value record, excluding its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The main revision, which identifies the transaction.
    pub main: u64,
    /// The sub-revision, which orders changes within the transaction.
    pub sub: u64,
    /// Caller-defined flags. The lowest bit marks a tombstone.
    pub flags: u8,
    /// The size in bytes of the key field at the start of the encoded value, including its tag and length.
    pub(super) head: u32,
    /// The length of the key in bytes.
    pub(super) key: u32,
    /// The size of the encoded value in bytes.
    pub size: u32,
}

/// The size of an encoded `Facts` struct in bytes.
pub const FACTS: usize = 8 + 8 + 1 + 4 + 4 + 4;

impl Facts {
    /// Returns the user key from the start of the encoded `value`.
    pub fn key(self, value: &[u8]) -> &[u8] {
        &value[(self.head - self.key) as usize..self.head as usize]
    }

    /// Builds a `Row` from this metadata and the encoded `value`.
    pub fn row(self, value: &[u8]) -> Row<'_> {
        let (head, rest) = value.split_at(self.head as usize);
        Row {
            key: self.key(value),
            main: self.main,
            sub: self.sub,
            is_tombstone: self.flags & 1 != 0,
            head,
            rest,
        }
    }

    pub(super) fn write(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.main.to_le_bytes());
        into.extend_from_slice(&self.sub.to_le_bytes());
        into.push(self.flags);
        for size in [self.head, self.key, self.size] {
            into.extend_from_slice(&size.to_le_bytes());
        }
    }

    /// Decodes metadata that was encoded by `write`.
    pub fn read(from: &[u8]) -> Self {
        let long = |at: usize| u64::from_le_bytes(std::array::from_fn(|place| from[at + place]));
        let short = |at: usize| u32::from_le_bytes(std::array::from_fn(|place| from[at + place]));
        Self {
            main: long(0),
            sub: long(8),
            flags: from[16],
            head: short(17),
            key: short(21),
            size: short(25),
        }
    }
}
