//! Computes etcd's HashKV, the CRC-32C of the bucket name `key` followed by each included record. The Python
//! implementation in `formats/hashkv.py` defines which records are included.

use super::Source;
use super::record;
use crate::bbolt::Unusual;
use crate::bbolt::page::Element;
use crate::checksum;

/// An incremental HashKV computation.
pub struct HashKv {
    at: i64,
    compact: i64,
    /// Whether each record at or below the compact revision is included in the hash.
    counting: Vec<u8>,
    /// Whether to exclude a tombstone at exactly the compact revision, as etcd does since 3.4.34, 3.5.16 and 3.6.0.
    skips_tombstone: bool,
    position: usize,
    checksum: u32,
}

impl HashKv {
    /// Starts computing HashKV at revision `at` for a database with compact revision `compact`.
    pub fn new(at: i64, compact: i64, counting: Vec<u8>, skips_tombstone: bool) -> Self {
        Self {
            at,
            compact,
            counting,
            skips_tombstone,
            position: 0,
            checksum: checksum::extend(0, b"key"),
        }
    }

    /// Adds the next records, which must be contiguous in the file. `sum` is their combined checksum, if already known.
    pub fn feed(
        &mut self,
        source: Source<'_>,
        elements: &[Element],
        sum: Option<u32>,
    ) -> Result<(), Unusual> {
        let mut wanted = (0, 0);
        for element in elements {
            if !self.counts(source.piece(element.key, element.value))? {
                continue;
            }
            if element.key != wanted.1 {
                self.extend(source, wanted);
                wanted.0 = element.key;
            }
            wanted.1 = element.end;
        }
        match (elements, sum) {
            ([first, .., last] | [first @ last], Some(sum)) if wanted == (first.key, last.end) => {
                self.checksum = checksum::join(self.checksum, sum, last.end - first.key);
            }
            _ => self.extend(source, wanted),
        }
        Ok(())
    }

    fn counts(&mut self, key: &[u8]) -> Result<bool, Unusual> {
        let revision = record::read_revision(key)?;
        if revision.main > self.compact {
            return Ok(revision.main <= self.at);
        }
        let counts = self.counting.get(self.position).ok_or(Unusual)?;
        self.position += 1;
        let is_skipped =
            self.skips_tombstone && revision.is_tombstone && revision.main == self.compact;
        Ok(*counts == 1 && revision.main <= self.at && !is_skipped)
    }

    fn extend(&mut self, source: Source<'_>, (start, end): (usize, usize)) {
        self.checksum = checksum::extend(self.checksum, source.piece(start, end));
    }

    /// Returns the hash of the records added so far.
    pub fn result(&self) -> u32 {
        self.checksum
    }
}
