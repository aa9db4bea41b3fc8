//! The fields by which records are sorted, and their form in the temporary file.

use super::rows::Row;

/// The sort order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// By key, then by revision, as in runs.
    Key,
    /// By revision, as in bucket `key`.
    Revision,
}

/// The fields of a record except its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The revision of its transaction.
    pub main: u64,
    /// Its number within the transaction.
    pub sub: u64,
    /// Flags of the caller; the lowest bit means that the record is a tombstone.
    pub flags: u8,
    /// How many bytes of the value are its key with tag and length.
    pub(super) head: u32,
    /// How many of these bytes are the key itself.
    pub(super) key: u32,
    /// The size of the value.
    pub size: u32,
}

/// The size of these fields in a frame.
pub const FACTS: usize = 8 + 8 + 1 + 4 + 4 + 4;

impl Facts {
    /// The key at the beginning of `value`.
    pub fn key(self, value: &[u8]) -> &[u8] {
        &value[(self.head - self.key) as usize..self.head as usize]
    }

    /// The record with these fields and this value.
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

    /// Reads the fields that `write` wrote.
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
