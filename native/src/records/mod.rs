//! Parsing, statistics and hashing for the key-value records in etcd's `key` bucket.

pub mod classification;
pub mod digests;
pub mod external_sort;
pub mod hash_kv;
pub mod last_changes;
pub mod merge;
pub mod newest;
pub mod record;
pub mod rows;
pub mod sort_entry;
pub mod sorted;
pub mod spill;
pub mod survey;

/// The bytes that contain the key-value records: a database file followed by the records that exist only in the WAL.
/// Offsets treat the two parts as one contiguous buffer.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// The contents of the database file.
    pub file: &'a [u8],
    /// The keys and values of the records that exist only in the WAL.
    pub tail: &'a [u8],
}

impl<'a> Source<'a> {
    /// Returns the bytes from offset `start` onwards. Offsets cover `file` followed by `tail`, but the result stops at
    /// the end of the buffer that contains `start`.
    pub fn from(&self, start: usize) -> &'a [u8] {
        let (part, start) = match start.checked_sub(self.file.len()) {
            None => (self.file, start),
            Some(start) => (self.tail, start),
        };
        part.get(start..).unwrap_or_default()
    }

    /// Returns the bytes from `start` to `end`, or an empty slice if the range does not lie entirely within `file` or
    /// entirely within `tail`.
    pub fn piece(&self, start: usize, end: usize) -> &'a [u8] {
        end.checked_sub(start)
            .and_then(|size| self.from(start).get(..size))
            .unwrap_or_default()
    }
}
