//! An in-memory table of the `create_revision` and `version` of each key-value record in a database file, so that keys
//! can be listed without reading the file.
//!
//! Records that create a key are not stored, because both numbers can be derived from their revision. If this table is
//! unavailable, `src/backstay/store/state.py` reads the numbers from the records instead.

use crate::leaf_heads::{self, Head};
use crate::leaf_record;
use crate::packed_revision::unpack;
use std::sync::Arc;

/// A put that updated an existing key.
#[derive(Debug)]
struct Update {
    packed: u128,
    create: i64,
    version: i64,
}

/// A table of the puts that updated an existing key in one database file, in revision order. When the file grows, an
/// extended table is created that shares the existing data with this one instead of copying it.
#[derive(Clone, Debug, Default)]
pub struct KeyVersions {
    /// The updates, stored in non-empty chunks.
    runs: Vec<Arc<Vec<Update>>>,
}

impl KeyVersions {
    /// Returns a copy of this table extended with the records from additional leaf pages of `file`.
    ///
    /// Returns `None` if the updates are not in revision order or a record has an unexpected format. Skipping such a
    /// record would be wrong, because lookups assume that any record missing from the table created its key.
    pub fn extended(&self, file: &[u8], page_size: usize, leaves: &[u64]) -> Option<Self> {
        let mut run = Vec::new();
        for &number in leaves {
            let start = usize::try_from(number).ok()?.checked_mul(page_size)?;
            for head in leaf_heads::read(file.get(start..)?, number, page_size)? {
                run.extend(update_of(&head)?);
            }
        }
        let mut runs = self.runs.clone();
        let known = runs.last().and_then(|last| last.last());
        if !known
            .into_iter()
            .chain(&run)
            .is_sorted_by_key(|each| each.packed)
        {
            return None;
        }
        if !run.is_empty() {
            run.shrink_to_fit();
            runs.push(Arc::new(run));
        }
        Some(Self { runs })
    }

    /// Returns the `create_revision` and `version` of the put with the given packed revision, which must exist in the
    /// file.
    pub fn of(&self, packed: u128) -> (i64, i64) {
        let later = self.runs.partition_point(|run| run[0].packed <= packed);
        let update = self.runs[..later].last().and_then(|run| {
            let place = run.binary_search_by_key(&packed, |each| each.packed).ok()?;
            Some((run[place].create, run[place].version))
        });
        update.unwrap_or((unpack(packed).0 as i64, 1))
    }
}

/// Extracts the update from a record. Returns `Some(None)` if the record creates or deletes a key, and `None` if it has
/// an unexpected format.
fn update_of(head: &Head<'_>) -> Option<Option<Update>> {
    let (main, _, is_tombstone) = unpack(head.packed);
    if is_tombstone {
        return Some(None);
    }
    let item = leaf_record::read(head.element.1).filter(|item| item.modified == main as i64)?;
    let is_creation = (item.create, item.version) == (item.modified, 1);
    Some((!is_creation).then_some(Update {
        packed: head.packed,
        create: item.create,
        version: item.version,
    }))
}

#[cfg(test)]
mod tests {
    use super::KeyVersions;
    use crate::key_value::KeyValue;
    use crate::packed_revision::pack;
    use crate::record_leaves::{Leaves, Record};

    /// Returns the create revision and version of a test record. Every third record is a key creation.
    fn numbers(main: i64) -> (i64, i64) {
        (main - main % 3, main % 3 + 1)
    }

    #[test]
    fn a_table_that_grows_knows_every_put_and_refuses_what_is_unusual() {
        let mut leaves = Leaves::new(0, 4096);
        for main in 3..300 {
            let (create, version) = numbers(main);
            let item = KeyValue {
                key: b"k",
                create,
                modified: main,
                version,
                value: &[7; 100],
                lease: 0,
            };
            leaves.add(Record::new(pack(main as u64, 0, false).unwrap(), item));
        }
        leaves.finish();
        let pages: Vec<_> = leaves.places.iter().map(|(_, number)| *number).collect();
        let mut table = KeyVersions::default();
        for some in pages.chunks(2) {
            table = table.extended(&leaves.pages, 4096, some).unwrap();
        }
        for main in 3..300 {
            assert_eq!(
                table.of(pack(main as u64, 0, false).unwrap()),
                numbers(main)
            );
        }
        assert!(table.extended(&leaves.pages, 4096, &pages[..1]).is_none());
        assert!(table.extended(&leaves.pages, 4096, &[1000]).is_none());
    }
}
