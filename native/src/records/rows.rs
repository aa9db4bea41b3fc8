//! The compact row encoding used in the frames of a backup data file, where records are sorted by key. The Python
//! implementation is in `repository/run/rows.py`.

use bytes::Bytes;

use crate::bbolt::Unusual;

const TOMBSTONE: u8 = 1;
const SUB: u8 = 2;
const MAIN: u8 = 4;
const SAME_KEY: u8 = 8;
const KEY_ALONE: u8 = 16;
const WHOLE: u8 = 32;
const KNOWN: u8 = 63;

/// The protobuf tag of the user key in a record's encoded value.
const KEY_TAG: u8 = 0x0A;

/// A key-value record. Its encoded value is `head` (the key with its protobuf tag and length) followed by `rest`. If
/// the value does not start with the key, `head` is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    /// The user key.
    pub key: &'a [u8],
    /// The main revision, which identifies the transaction.
    pub main: u64,
    /// The sub-revision, which orders changes within the transaction.
    pub sub: u64,
    /// Whether the record deletes its key.
    pub is_tombstone: bool,
    /// The leading part of the encoded value, which contains the key field.
    pub head: &'a [u8],
    /// The remainder of the encoded value after `head`.
    pub rest: &'a [u8],
}

/// Reads the rows of a backup data file one frame at a time.
#[derive(Default)]
pub struct RowReader {
    content: Bytes,
    at: usize,
    /// The number of rows remaining in the current frame.
    items: usize,
    /// The key and revision of the last row in the previous frame. The first row of the current frame must sort after
    /// that row.
    last: Option<(Vec<u8>, u64, u64)>,
    flags: u8,
    main: u64,
    sub: u64,
    key: Vec<u8>,
    head: Vec<u8>,
    rest: (usize, usize),
}

impl RowReader {
    /// Starts reading the next frame, which contains `items` rows. The previous frame must have been read completely.
    pub fn begin(&mut self, content: Bytes, items: usize) {
        (self.content, self.at, self.items) = (content, 0, items);
        self.last = Some((std::mem::take(&mut self.key), self.main, self.sub));
        self.set_head();
    }

    /// Advances to the next row. Returns `false` at the end of the frame.
    pub fn advance(&mut self) -> Result<bool, Unusual> {
        if self.at == self.content.len() {
            return if self.items == 0 {
                Ok(false)
            } else {
                Err(Unusual)
            };
        }
        self.items = self.items.checked_sub(1).ok_or(Unusual)?;
        let before = (self.main, self.sub);
        self.flags = self.content[self.at];
        self.at += 1;
        if self.flags > KNOWN {
            return Err(Unusual);
        }
        let main = if self.flags & MAIN == 0 {
            None
        } else {
            Some(self.number()?)
        };
        self.sub = if self.flags & SUB == 0 {
            0
        } else {
            self.number()?
        };
        if self.flags & SAME_KEY == 0 {
            self.next_key()?;
        }
        self.rest = (self.at, self.at);
        if self.flags & KEY_ALONE == 0 {
            let size = self.number()? as usize;
            self.rest = (self.at, self.at.checked_add(size).ok_or(Unusual)?);
            self.at = self.rest.1;
        }
        let rest = self.content.get(self.rest.0..self.rest.1).ok_or(Unusual)?;
        self.main = main.or_else(|| implied_main(rest)).ok_or(Unusual)?;
        // Records in a data file must be unique, and the records of each key must be in revision order.
        let is_next = match self.last.take() {
            Some((key, main, sub)) => (&self.key, self.main, self.sub) > (&key, main, sub),
            None => self.flags & SAME_KEY == 0 || (self.main, self.sub) > before,
        };
        if is_next { Ok(true) } else { Err(Unusual) }
    }

    fn next_key(&mut self) -> Result<(), Unusual> {
        let (shared, added) = (self.number()? as usize, self.number()? as usize);
        let end = self.at.checked_add(added).ok_or(Unusual)?;
        let added = self.content.get(self.at..end).ok_or(Unusual)?;
        let replaced = self.key.get(shared..).ok_or(Unusual)?;
        if replaced >= added && !self.key.is_empty() {
            return Err(Unusual); // Keys must be in ascending order.
        }
        self.key.truncate(shared);
        self.key.extend_from_slice(added);
        self.at = end;
        self.set_head();
        Ok(())
    }

    fn set_head(&mut self) {
        key_head(&mut self.head, &self.key);
    }

    /// Returns the current row. Must be called after `advance`.
    pub fn row(&self) -> Row<'_> {
        Row {
            key: &self.key,
            main: self.main,
            sub: self.sub,
            is_tombstone: self.flags & TOMBSTONE != 0,
            head: if self.flags & WHOLE == 0 {
                &self.head
            } else {
                &[]
            },
            rest: &self.content[self.rest.0..self.rest.1],
        }
    }

    fn number(&mut self) -> Result<u64, Unusual> {
        let mut number = 0;
        for place in 0..9 {
            let byte = *self.content.get(self.at).ok_or(Unusual)?;
            self.at += 1;
            number |= u64::from(byte & 0x7F) << (7 * place);
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Unusual)
    }
}

/// Sets `head` to the encoded key field (tag, length and `key`) with which a record's value starts.
pub fn key_head(head: &mut Vec<u8>, key: &[u8]) {
    head.clear();
    head.push(KEY_TAG);
    put_number(head, key.len() as u64);
    head.extend_from_slice(key);
}

/// Encodes rows into a single frame.
#[derive(Default)]
pub struct RowWriter {
    content: Vec<u8>,
    key: Vec<u8>,
    /// The number of rows in the frame.
    pub items: usize,
    /// The lowest and highest main revision in the frame.
    pub mains: (u64, u64),
    /// The first key in the frame.
    pub first: Vec<u8>,
}

impl RowWriter {
    /// Appends a record. Records must be added in key and revision order.
    pub fn add(&mut self, row: &Row<'_>) {
        let mut flags = if row.is_tombstone { TOMBSTONE } else { 0 };
        if row.head.is_empty() {
            flags |= WHOLE;
        } else if row.rest.is_empty() {
            flags |= KEY_ALONE;
        }
        if implied_main(row.rest) != Some(row.main) {
            flags |= MAIN;
        }
        if row.sub != 0 {
            flags |= SUB;
        }
        // `self.key` holds the previous row's key. It starts out empty, so a first row with an empty key also gets the
        // `SAME_KEY` flag.
        if row.key == self.key {
            flags |= SAME_KEY;
        }
        self.content.push(flags);
        if flags & MAIN != 0 {
            put_number(&mut self.content, row.main);
        }
        if row.sub != 0 {
            put_number(&mut self.content, row.sub);
        }
        if flags & SAME_KEY == 0 {
            let shared = self
                .key
                .iter()
                .zip(row.key)
                .take_while(|(old, new)| old == new)
                .count();
            put_number(&mut self.content, shared as u64);
            put_number(&mut self.content, (row.key.len() - shared) as u64);
            self.content.extend_from_slice(&row.key[shared..]);
            self.key.truncate(shared);
            self.key.extend_from_slice(&row.key[shared..]);
        }
        if flags & KEY_ALONE == 0 {
            put_number(&mut self.content, row.rest.len() as u64);
            self.content.extend_from_slice(row.rest);
        }
        if self.items == 0 {
            (self.mains, self.first) = ((row.main, row.main), row.key.to_vec());
        }
        self.items += 1;
        self.mains = (self.mains.0.min(row.main), self.mains.1.max(row.main));
    }

    /// Returns the encoded frame.
    pub fn content(&self) -> &[u8] {
        &self.content
    }
}

/// Extracts the mod revision from an encoded value whose key field has been removed.
fn implied_main(rest: &[u8]) -> Option<u64> {
    let (&0x10, rest) = rest.split_first()? else {
        return None;
    };
    let create = rest.iter().take(10).position(|byte| *byte < 0x80)?;
    let (&0x18, rest) = rest[create + 1..].split_first()? else {
        return None;
    };
    let size = rest.iter().take(9).position(|byte| *byte < 0x80)?;
    Some(
        rest[..=size]
            .iter()
            .rev()
            .fold(0, |number, byte| number << 7 | u64::from(byte & 0x7F)),
    )
}

fn put_number(into: &mut Vec<u8>, mut number: u64) {
    while number > 0x7F {
        into.push(number as u8 | 0x80);
        number >>= 7;
    }
    into.push(number as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    // The example from `docs/formats/repository.md`.
    const RUN: &[u8] = b"\x00\x00\x01a\x09\x10\x02\x18\x02\x20\x01\x2a\x011\x1d\x05";

    #[test]
    fn what_was_written_is_read() {
        let mut reader = RowReader::default();
        reader.begin(Bytes::from_static(RUN), 2);
        let mut writer = RowWriter::default();
        while reader.advance().unwrap() {
            writer.add(&reader.row());
        }
        assert_eq!(
            (writer.content(), writer.items, writer.mains),
            (RUN, 2, (2, 5))
        );
    }

    #[test]
    fn damage_is_refused() {
        for at in 0..RUN.len() {
            for size in [at, RUN.len()] {
                for bit in 0..8 {
                    let mut content = RUN.to_vec();
                    content[at] ^= 1 << bit;
                    content.truncate(size);
                    let mut reader = RowReader::default();
                    reader.begin(content.into(), 2);
                    while reader.advance() == Ok(true) {
                        reader.row();
                    }
                }
            }
        }
    }
}
