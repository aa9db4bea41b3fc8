//! The last change of each key in the batches of an archive. A day has millions of records, but few keys.
//!
//! The Python twin is the merge of all batches in `repository/points/merge.py`, which compares every record with its neighbours.

use std::collections::HashMap;
use std::collections::hash_map::IntoIter;

use bytes::Bytes;

use super::rows::{Row, RowReader, RowWriter, key_head};
use crate::bbolt::Unusual;

/// The memory of an entry without its key and value.
const ENTRY_BYTES: usize = 128;

/// The last record of a key.
#[derive(Default)]
pub struct LastChange {
    main: u64,
    sub: u64,
    is_tombstone: bool,
    rest: Vec<u8>,
    /// The last revision that has deleted the key; 0 if none has.
    pub deleted_at: u64,
}

/// Collects the last change of each key.
pub struct LastChanges {
    room: usize,
    run: RowReader,
    changes: HashMap<Box<[u8]>, LastChange>,
}

impl LastChanges {
    /// Gives up beyond about `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            room: limit,
            run: RowReader::default(),
            changes: HashMap::new(),
        }
    }

    /// The next frame belongs to another run. With the newest run first, few values are copied.
    pub fn begin_run(&mut self) {
        self.run = RowReader::default();
    }

    /// Takes the next frame of the run. Its records must be newer than the revision `after`, and not newer than `end`.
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
            // Runs with separate revisions cannot contradict each other. etcd writes no value without its key.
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

    /// All keys with their last changes, in any order.
    pub fn into_changes(self) -> IntoIter<Box<[u8]>, LastChange> {
        self.changes.into_iter()
    }
}

impl LastChange {
    /// Adds the record to a frame.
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
