//! The records in bucket `key`: parsing one, surveying all of them, and hashing them.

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

/// The bytes that contain the records: a file, followed by the records that are only in the log. Positions continue from one
/// to the other.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// The database.
    pub file: &'a [u8],
    /// The keys and values of the additional records.
    pub tail: &'a [u8],
}

impl<'a> Source<'a> {
    /// All bytes from `start` on, up to the end of the file or the tail.
    pub fn from(&self, start: usize) -> &'a [u8] {
        let (part, start) = match start.checked_sub(self.file.len()) {
            None => (self.file, start),
            Some(start) => (self.tail, start),
        };
        part.get(start..).unwrap_or_default()
    }

    /// The bytes from `start` to `end`; empty if they do not exist.
    pub fn piece(&self, start: usize, end: usize) -> &'a [u8] {
        end.checked_sub(start)
            .and_then(|size| self.from(start).get(..size))
            .unwrap_or_default()
    }
}
