//! Finds the most recent change to each key in a series of archive batches. A day of changes can contain millions of
//! records but relatively few distinct keys.
//!
//! The Python implementation in `repository/points/merge.py` instead merges all batches and compares adjacent records.

use std::collections::HashMap;
use std::collections::hash_map::IntoIter;

use bytes::Bytes;

use super::rows::{Row, RowReader, RowWriter, key_head};
use crate::bbolt::Unusual;

/// The memory overhead of an entry in bytes, excluding its key and value.
const ENTRY_BYTES: usize = 128;

/// The most recent record of a key.
#[derive(Default)]
pub struct LastChange {
    main: u64,
    sub: u64,
    is_tombstone: bool,
    rest: Vec<u8>,
    /// The revision at which the key was last deleted, or 0 if it has not been deleted.
    pub deleted_at: u64,
}

/// Collects the most recent change to each key.
pub struct LastChanges {
    room: usize,
    run: RowReader,
    changes: HashMap<Box<[u8]>, LastChange>,
}

impl LastChanges {
    /// Creates a collector that gives up if it needs more than approximately `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            room: limit,
            run: RowReader::default(),
            changes: HashMap::new(),
        }
    }

    /// Starts reading the next data file. Callers should process the newest file first, which minimises the number of
    /// values that are copied.
    pub fn begin_run(&mut self) {
        self.run = RowReader::default();
    }

    /// Adds the next frame of the current data file. Its records must have revisions greater than `after` and no
    /// greater than `end`.
    pub fn add(
        &mut self,
        content: Bytes,
        items: usize,
        after: u64,
        end: u64,
    ) -> Result<(), Unusual> {
        let mut run = std::mem::take(&mut self.run);
        run.begin(content, items);
        while run.advance()? {
            let row = run.row();
            // Require disjoint revision ranges so that the data files cannot conflict. Also reject values without a
            // key, which etcd does not write.
            if row.main <= after || row.main > end || row.head.is_empty() {
                return Err(Unusual);
            }
            self.see(&row)?;
        }
        self.run = run;
        Ok(())
    }

    fn see(&mut self, row: &Row<'_>) -> Result<(), Unusual> {
        let change = match self.changes.get_mut(row.key) {
            Some(change) => change,
            None => {
                self.room = self
                    .room
                    .checked_sub(ENTRY_BYTES + row.key.len())
                    .ok_or(Unusual)?;
                self.changes.entry(row.key.into()).or_default()
            }
        };
        if row.is_tombstone {
            change.deleted_at = change.deleted_at.max(row.main);
        }
        if (row.main, row.sub) > (change.main, change.sub) {
            self.room = (self.room + change.rest.len())
                .checked_sub(row.rest.len())
                .ok_or(Unusual)?;
            (change.main, change.sub, change.is_tombstone) = (row.main, row.sub, row.is_tombstone);
            change.rest = row.rest.to_vec();
        }
        Ok(())
    }

    /// Returns each key with its most recent change, in arbitrary order.
    pub fn into_changes(self) -> IntoIter<Box<[u8]>, LastChange> {
        self.changes.into_iter()
    }
}

impl LastChange {
    /// Appends the record to `frame`.
    pub fn write(&self, key: &[u8], frame: &mut RowWriter) {
        let mut head = Vec::new();
        key_head(&mut head, key);
        frame.add(&Row {
            key,
            main: self.main,
            sub: self.sub,
            is_tombstone: self.is_tombstone,
            head: &head,
            rest: &self.rest,
        });
    }
}
