//! Collects the information that a backup needs about each record: its digest, and flags that show whether it is
//! retained.
//!
//! The `survey` module determines the flags. This module hashes the records during the HashKV pass, which has to read
//! them anyway. The Python implementation is in `repository/points/source.py`.

use super::digests::{self, DigestSum};
use super::record;
use crate::bbolt::Unusual;

/// Flag indicating that the record is the latest one for its key.
pub const NEWEST: u8 = 1;
/// Flag indicating that the record is a put rather than a tombstone.
pub const PUT: u8 = 2;
/// Flag indicating that an unfinished compaction will remove the record.
pub const DOOMED: u8 = 4;

/// The flags and digests of the records processed so far.
pub struct Classification {
    compact: i64,
    position: usize,
    /// The flags of each record.
    pub flags: Vec<u8>,
    /// Four arrays with one native-endian 64-bit integer per record:
    ///
    /// * the main revision
    /// * the sub-revision times 2, plus 1 for a tombstone
    /// * the first 64 bits of the record's digest
    /// * the first 64 bits of the key's digest
    pub numbers: [Vec<u8>; 4],
    /// Whether there is a tombstone at the compact revision.
    pub keeps_tombstones: bool,
    /// The combined digest of the latest record of each key that exists at the final revision.
    pub state: DigestSum,
    /// The combined digest of all retained records.
    pub everything: DigestSum,
}

impl Classification {
    /// Creates a classification for a database with compact revision `compact` and the given per-record `flags`.
    pub fn new(compact: i64, flags: Vec<u8>) -> Result<Self, Unusual> {
        let mut numbers: [Vec<u8>; 4] = Default::default();
        for each in &mut numbers {
            let size = flags.len() * size_of::<u64>();
            // If allocation fails, fall back to the Python implementation, which reports the error.
            each.try_reserve_exact(size).or(Err(Unusual))?;
        }
        Ok(Self {
            compact,
            position: 0,
            flags,
            numbers,
            keeps_tombstones: false,
            state: DigestSum::default(),
            everything: DigestSum::default(),
        })
    }

    /// Adds the next record.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), Unusual> {
        let revision = record::read_revision(key)?;
        let flags = *self.flags.get(self.position).ok_or(Unusual)?;
        self.position += 1;
        let user_key = if value.is_empty() {
            value
        } else {
            record::split_key(value)?.0
        };
        let (main, sub) = (revision.main as u64, revision.sub as u64);
        let digest = digests::of_record(main, sub, revision.is_tombstone, &[value]);
        let mark = sub << 1 | u64::from(revision.is_tombstone);
        let found = [main, mark, first(&digest), first(&digests::of(user_key))];
        for (numbers, number) in self.numbers.iter_mut().zip(found) {
            numbers.extend_from_slice(&number.to_ne_bytes());
        }
        self.keeps_tombstones |= revision.is_tombstone && revision.main == self.compact;
        if flags < DOOMED {
            self.everything.add(&digest);
        }
        if flags == NEWEST | PUT {
            self.state.add(&digest);
        }
        Ok(())
    }
}

fn first(digest: &[u8; 32]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|place| digest[place]))
}
