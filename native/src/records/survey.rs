//! Counts all key-value records in a single pass and checks that each record is consistent with the preceding ones. The
//! Python implementation is in `formats/record_scan.py`.
//!
//! Only a 16-byte entry that locates the latest record is stored for each key, which keeps memory usage low even with
//! millions of keys.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::Source;
use super::classification::{DOOMED, NEWEST, PUT};
use super::record::{self, Revision};
use crate::bbolt::Unusual;
use crate::bbolt::page::Element;

/// The flags of a live record, which is a put that is the latest record of its key.
const LIVE: u8 = NEWEST | PUT;

/// An index entry for the latest record of a key.
#[derive(Clone, Copy)]
struct NewestRecord {
    /// The offset of the record's value shifted left by three bits, with flags in the low bits.
    place: u64,
    /// The high 32 bits of the key's hash.
    tag: u32,
    /// The index of the record among all records.
    position: u32,
}

const IS_PUT: u64 = 1;
const IS_LEASED: u64 = 2;
/// Flag for the record written by a revision bump, which is a put with an empty key and value.
const IS_EMPTY: u64 = 4;
const BITS: u32 = 3;

impl NewestRecord {
    fn is(self, what: u64) -> bool {
        self.place & what != 0
    }

    fn value(self, source: Source<'_>) -> &[u8] {
        source.from((self.place >> BITS) as usize)
    }

    fn key(self, source: Source<'_>) -> &[u8] {
        if self.is(IS_EMPTY) {
            b""
        } else {
            record::split_key(self.value(source)).map_or(b"", |(key, _)| key)
        }
    }
}

/// Statistics and consistency-check state for the key-value records read so far.
pub struct Survey {
    compact: i64,
    until: i64,
    previous: (i64, i64),
    newest: HashTable<NewestRecord>,
    hasher: RandomState,
    /// The per-record flags used when taking a backup.
    pub flags: Vec<u8>,
    leases: HashMap<i64, u64>,
    /// The number of records.
    pub records: u64,
    /// The number of tombstones.
    pub tombstones: u64,
    /// The number of live keys, including the empty key if `has_empty_key` is set.
    pub live: u64,
    /// Whether the live keys include the empty key, which a restore writes to bump the revision.
    pub has_empty_key: bool,
}

impl Survey {
    /// Creates a scan for a database with compact revision `compact` (-1 if it has never been compacted). Records newer
    /// than revision `until` are ignored.
    pub fn new(compact: i64, until: i64) -> Self {
        Self {
            compact,
            until,
            previous: (0, 0),
            newest: HashTable::new(),
            hasher: RandomState::new(),
            flags: Vec::new(),
            leases: HashMap::new(),
            records: 0,
            tombstones: 0,
            live: 0,
            has_empty_key: false,
        }
    }

    /// Validates and counts the next record.
    pub fn feed(&mut self, source: Source<'_>, element: &Element) -> Result<(), Unusual> {
        let revision = record::read_revision(source.piece(element.key, element.value))?;
        if revision.main > self.until {
            return Ok(());
        }
        self.follows(&revision)?;
        self.previous = (revision.main, revision.sub);
        self.records += 1;
        let value = source.piece(element.value, element.end);
        let place = (element.value as u64) << BITS;
        if value.is_empty() {
            let is_bump = !revision.is_tombstone && element.value == element.end;
            return if is_bump {
                self.remember(source, &revision, b"", place | IS_PUT | IS_EMPTY, None)
            } else {
                Err(Unusual)
            };
        }
        let (key, rest) = record::split_key(value)?;
        if revision.is_tombstone {
            self.tombstones += 1;
            return if rest.is_empty() {
                self.remember(source, &revision, key, place, None)
            } else {
                Err(Unusual)
            };
        }
        let (numbers, rest) = record::read_numbers(rest)?;
        let lease = record::read_lease(rest)?;
        if numbers.modified != revision.main {
            return Err(Unusual);
        }
        let place = place | IS_PUT | if lease == 0 { 0 } else { IS_LEASED };
        self.remember(source, &revision, key, place, Some(numbers))?;
        if lease != 0 {
            *self.leases.entry(lease).or_default() += 1;
        }
        Ok(())
    }

    /// Checks that there are no gaps in the main revisions or sub-revisions after the compact revision.
    fn follows(&self, revision: &Revision) -> Result<(), Unusual> {
        let (floor, (main, sub)) = (self.compact.max(1), self.previous);
        let is_next = if revision.main <= floor {
            true
        } else if revision.main == main {
            revision.sub == sub + 1
        } else {
            revision.main <= main.max(floor) + 1 && revision.sub == 0
        };
        if is_next { Ok(()) } else { Err(Unusual) }
    }

    /// Checks a record against the previous record of the same key, and then stores it as that key's latest record. For
    /// an ordinary put, `numbers` contains the create revision, mod revision and version. Otherwise, it is `None`.
    fn remember(
        &mut self,
        source: Source<'_>,
        revision: &Revision,
        key: &[u8],
        place: u64,
        numbers: Option<record::Numbers>,
    ) -> Result<(), Unusual> {
        let is_compacted = revision.main <= self.compact;
        let tag = (self.hasher.hash_one(key) >> 32) as u32;
        let life = NewestRecord {
            place,
            tag,
            position: u32::try_from(self.flags.len()).or(Err(Unusual))?,
        };
        let is_it = |other: &NewestRecord| other.tag == tag && other.key(source) == key;
        // If allocation fails, fall back to the Python implementation, which reports the error.
        let room = self.newest.try_reserve(1, |life| spread(life.tag));
        room.or(Err(Unusual))?;
        self.flags.try_reserve(1).or(Err(Unusual))?;
        let found = self
            .newest
            .entry(spread(tag), is_it, |life| spread(life.tag));
        let before = match &found {
            Entry::Occupied(entry) => Some(*entry.get()),
            Entry::Vacant(_) => None,
        };
        if let Some(numbers) = numbers {
            continues(source, self.compact, revision.main, numbers, before)?;
        } else if revision.is_tombstone && !before.map_or(is_compacted, |before| before.is(IS_PUT))
        {
            return Err(Unusual); // The tombstone deletes a key that does not exist.
        }
        found.insert(life);
        self.live += place & IS_PUT;
        if key.is_empty() {
            self.has_empty_key = life.is(IS_PUT);
        }
        if let Some(before) = before {
            self.live -= before.place & IS_PUT;
            let flags = &mut self.flags[before.position as usize];
            *flags &= !NEWEST;
            if is_compacted {
                *flags |= DOOMED;
            }
            if before.is(IS_LEASED) {
                self.leave_lease(source, before)?;
            }
        }
        self.flags.push(if life.is(IS_PUT) {
            LIVE
        } else if revision.main < self.compact {
            NEWEST | DOOMED
        } else {
            NEWEST
        });
        Ok(())
    }

    fn leave_lease(&mut self, source: Source<'_>, before: NewestRecord) -> Result<(), Unusual> {
        let (_, rest) = record::split_key(before.value(source))?;
        let (_, rest) = record::read_numbers(rest)?;
        let lease = record::read_known_lease(rest)?;
        match self.leases.get_mut(&lease) {
            Some(1) => drop(self.leases.remove(&lease)),
            Some(count) => *count -= 1,
            None => return Err(Unusual),
        }
        Ok(())
    }

    /// Returns the main revision of the last record, or 0 if there are no records.
    pub fn last_revision(&self) -> i64 {
        self.previous.0
    }

    /// Returns the IDs of the leases that have keys attached.
    pub fn leases(&self) -> impl Iterator<Item = i64> {
        self.leases.keys().copied()
    }

    /// Returns one byte per record: 1 if HashKV includes the record, or 0 if it does not. The result is only relevant
    /// for records at or below the compact revision.
    ///
    /// Of these records, HashKV normally includes only the latest put of each key that still exists. If no keys exist,
    /// it includes every put that survives compaction.
    pub fn counting(&self) -> Vec<u8> {
        let left = u8::from(self.live == 0);
        let counts = |flags: &u8| match *flags {
            LIVE => 1,
            PUT => left, // The put was superseded only after the compact revision.
            _ => 0,
        };
        self.flags.iter().map(counts).collect()
    }

    /// Frees the key index. No more records may be added afterwards.
    pub fn end(&mut self) {
        self.newest = HashTable::new();
    }
}

/// Checks that a put's create revision and version are consistent with the key's previous record. The put must update
/// the previous put, create or recreate the key, or be the oldest put left after a compaction.
///
/// Any other put is left to the Python implementation, which decides whether it is a gap in the versions or corruption.
fn continues(
    source: Source<'_>,
    compact: i64,
    main: i64,
    numbers: record::Numbers,
    before: Option<NewestRecord>,
) -> Result<(), Unusual> {
    let record::Numbers {
        create, version, ..
    } = numbers;
    let begins = create == main && version == 1;
    let is_plausible = create <= main && (version == 1) == (create == main);
    let is_right = match before {
        None if compact > 1 => is_plausible,
        None => begins,
        Some(before) if before.is(IS_EMPTY) => false,
        Some(before) if before.is(IS_PUT) => {
            let (_, rest) = record::split_key(before.value(source))?;
            let (old, _) = record::read_numbers(rest)?;
            create == old.create && version == old.version + 1
        }
        Some(_) => begins,
    };
    if is_right { Ok(()) } else { Err(Unusual) }
}

/// Expands a stored 32-bit hash to the 64-bit hash that the table requires.
pub(super) fn spread(tag: u32) -> u64 {
    u64::from(tag).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}
