//! One pass over all records: counts them, and checks whether each one follows from the record before it. The Python twin is
//! `formats/record_scan.py`.
//!
//! For each user key it stores only the place of its newest record in 16 bytes, so that millions of keys take little memory.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::Source;
use super::classification::{DOOMED, NEWEST, PUT};
use super::record::{self, Revision};
use crate::bbolt::Unusual;
use crate::bbolt::page::Element;

/// The flags of a put that is the newest record of its key.
const LIVE: u8 = NEWEST | PUT;

/// The newest record of a key.
#[derive(Clone, Copy)]
struct NewestRecord {
    /// The position of its value, times 8, plus flags.
    place: u64,
    /// Some bits of the hash of its key.
    tag: u32,
    /// Its index among all records.
    position: u32,
}

const IS_PUT: u64 = 1;
const IS_LEASED: u64 = 2;
/// The record of a revision bump: a put with an empty key and an empty value.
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

/// The results for all records so far.
pub struct Survey {
    compact: i64,
    until: i64,
    previous: (i64, i64),
    newest: HashTable<NewestRecord>,
    hasher: RandomState,
    /// The flags of each record for a backup.
    pub flags: Vec<u8>,
    leases: HashMap<i64, u64>,
    /// The number of records.
    pub records: u64,
    /// The number of tombstones.
    pub tombstones: u64,
    /// The number of user keys that exist.
    pub live: u64,
    /// Whether the empty key is among them: the record with which a restore raises the revision.
    pub has_empty_key: bool,
}

impl Survey {
    /// For records that were compacted at `compact` (-1: never), without those newer than `until`.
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

    /// Adds the next record.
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

    /// Checks that no revision is missing above the compact revision: no main revision, and no sub
    /// revision of a main revision.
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

    /// Makes this the newest record of `key`, if it follows from the previous record of that key.
    /// `numbers` is set for an ordinary put.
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
        // If there is too little memory, the Python twin reports that.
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
            return Err(Unusual); // it deletes a key that did not exist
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

    /// The main revision of the last record; 0 if there is none.
    pub fn last_revision(&self) -> i64 {
        self.previous.0
    }

    /// The leases that have keys.
    pub fn leases(&self) -> impl Iterator<Item = i64> {
        self.leases.keys().copied()
    }

    /// For HashKV: 1 for each compacted record that counts. If no key exists, every record that the compaction keeps counts.
    pub fn counting(&self) -> Vec<u8> {
        let left = u8::from(self.live == 0);
        let counts = |flags: &u8| match *flags {
            LIVE => 1,
            PUT => left, // only a record newer than the compaction has replaced it
            _ => 0,
        };
        self.flags.iter().map(counts).collect()
    }

    /// Frees the memory for the keys. No records may follow.
    pub fn end(&mut self) {
        self.newest = HashTable::new();
    }
}

/// Checks that a put continues the put before it, begins again after a deletion, or is the first one that a compaction has
/// left. The Python twin tells a version gap from damage.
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

/// Expands the stored 32 bits of a hash to a full hash.
pub(super) fn spread(tag: u32) -> u64 {
    u64::from(tag).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}
