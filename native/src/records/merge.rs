//! Turns a point's runs into its records: merges the rows, applies the compaction, and computes the digest.
//!
//! The Python twins are in `repository/points/merge.py`, `repository/points/reader.py` and `backups/restore/rebuild.py`, which
//! also explain the rules.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet};

use bytes::Bytes;

use super::digests::{self, DigestSum};
use super::external_sort::Sorter;
use super::record;
use super::rows::{Row, RowReader};
use crate::bbolt::Unusual;

/// A flag of a record in the sorter: a newer record of the same key follows.
pub const REPLACED: u8 = 2;

/// The rules that decide which records are kept.
pub struct Rules {
    /// Up to this revision, only the newest record of each key is kept.
    pub compact: u64,
    /// The revision at which an old tombstone is kept.
    pub tombstones_at: Option<u64>,
    /// The main and sub revisions of puts that were missing in the source although no record explains it.
    pub vanished: HashSet<(u64, u64)>,
    /// Records newer than this revision are included in the digest, but not in the result. With 0,
    /// the result has no records, and `revisions` is filled.
    pub until: u64,
    /// Whether the digest includes tombstones; None if no digest was requested.
    pub digests_tombstones: Option<bool>,
}

/// A problem: something that the Python twin has to read, or an error of the temporary file.
#[derive(Debug)]
pub enum Problem {
    /// See `Unusual`.
    Unusual,
    /// An error of the disk.
    File(std::io::Error),
}

impl From<Unusual> for Problem {
    fn from(_: Unusual) -> Self {
        Self::Unusual
    }
}

impl From<std::io::Error> for Problem {
    fn from(problem: std::io::Error) -> Self {
        Self::File(problem)
    }
}

/// A record with its own copy of its bytes.
pub struct Copied {
    /// The user key.
    pub key: Vec<u8>,
    /// The revision of its transaction.
    pub main: u64,
    /// Its number within the transaction.
    pub sub: u64,
    /// Whether it deletes its key.
    pub is_tombstone: bool,
    /// The value of its element in bucket `key`.
    pub value: Vec<u8>,
}

/// The sort key of a run's next row: its key, its revision, and the index of the run.
type Place = (Vec<u8>, u64, u64, usize);

/// Checks that the runs of the chain alone have the same live records as all runs together.
#[derive(Default)]
struct StateCheck {
    /// The number of runs in the chain, which come first.
    chain: usize,
    /// Whether the last record in the sorter is from the chain.
    is_from_chain: bool,
    /// Whether the current key exists, according to the chain alone.
    is_live_in_chain: bool,
}

impl StateCheck {
    /// Takes the next record of a key; returns whether it is the key's live record.
    fn see(&mut self, row: &Row<'_>, is_newest: bool, rules: &Rules) -> Result<bool, Unusual> {
        let has_vanished = rules.vanished.contains(&(row.main, row.sub));
        if self.is_from_chain {
            self.is_live_in_chain = !row.is_tombstone && !has_vanished;
        }
        if !is_newest {
            return Ok(false);
        }
        let is_live = !row.is_tombstone && (row.main > rules.compact || !has_vanished);
        let agrees = std::mem::take(&mut self.is_live_in_chain) == is_live;
        if agrees && (self.is_from_chain || !is_live) {
            Ok(is_live)
        } else {
            Err(Unusual)
        }
    }
}

/// Merges runs into a sorter.
pub struct Merger {
    runs: Vec<RowReader>,
    places: BinaryHeap<Reverse<Place>>,
    /// The runs that need their next frame before the merging can continue.
    waiting: Vec<usize>,
    rules: Rules,
    /// Whether `settle` must still decide if the last record in the sorter is kept.
    is_pending: bool,
    /// The records of the point so far.
    pub sorter: Sorter,
    /// Their digest.
    pub sum: DigestSum,
    /// The digest of the live records; only after `check_state`.
    pub state_sum: DigestSum,
    state_check: Option<StateCheck>,
    /// The number of keys that exist.
    pub live: u64,
    /// The leases of these keys.
    pub leases: HashSet<i64>,
    /// The revisions above the compact revision that have a record. Only filled if no record is kept; otherwise they can be
    /// counted from the records.
    pub revisions: HashSet<u64>,
    /// If there is a list, each record of the point is added to it, in the order of keys.
    pub stream: Option<Vec<Copied>>,
}

impl Merger {
    /// Merges `runs` runs.
    pub fn new(runs: usize, rules: Rules, sorter: Sorter) -> Self {
        Self {
            runs: (0..runs).map(|_| RowReader::default()).collect(),
            places: BinaryHeap::new(),
            waiting: (0..runs).rev().collect(),
            rules,
            is_pending: false,
            sorter,
            sum: DigestSum::default(),
            state_sum: DigestSum::default(),
            state_check: None,
            live: 0,
            leases: HashSet::new(),
            revisions: HashSet::new(),
            stream: None,
        }
    }

    /// From now on, a point is unusual unless its first `chain` runs alone have its state.
    pub fn check_state(&mut self, chain: usize) {
        self.state_check = Some(StateCheck {
            chain,
            ..StateCheck::default()
        });
    }

    /// Adds the next frame of the requested run; None after its last frame.
    pub fn give(&mut self, frame: Option<(Bytes, usize)>) -> Result<(), Unusual> {
        let number = self.waiting.pop().ok_or(Unusual)?;
        if let Some((content, items)) = frame {
            self.runs[number].begin(content, items);
            self.advance(number, Vec::new())?;
        }
        Ok(())
    }

    /// Merges until it needs the next frame of a run. Returns the index of that run, or None if everything is done.
    pub fn merge(&mut self) -> Result<Option<usize>, Problem> {
        while self.waiting.is_empty() {
            let Some(Reverse((key, _, _, number))) = self.places.pop() else {
                self.settle(None)?;
                return Ok(None);
            };
            let run = std::mem::take(&mut self.runs[number]);
            let added = self.add(&run.row(), number);
            self.runs[number] = run;
            added?;
            self.advance(number, key)?;
        }
        Ok(self.waiting.last().copied())
    }

    fn advance(&mut self, number: usize, mut key: Vec<u8>) -> Result<(), Unusual> {
        let run = &mut self.runs[number];
        if run.advance()? {
            let row = run.row();
            key.clear();
            key.extend_from_slice(row.key);
            self.places.push(Reverse((key, row.main, row.sub, number)));
        } else {
            self.waiting.push(number);
        }
        Ok(())
    }

    fn add(&mut self, row: &Row<'_>, run: usize) -> Result<(), Problem> {
        if row.head.is_empty() && !row.key.is_empty() {
            return Err(Problem::Unusual); // etcd writes no such value
        }
        if let Some((facts, value)) = self.sorter.last().filter(|_| self.is_pending) {
            let last = facts.row(value);
            if (last.main, last.sub) == (row.main, row.sub) && last.key == row.key {
                // Two runs may contain the same record; the Python twin reports contradicting ones.
                let is_same = last.is_tombstone == row.is_tombstone
                    && last.head == row.head
                    && last.rest == row.rest;
                return if is_same {
                    Ok(())
                } else {
                    Err(Problem::Unusual)
                };
            }
        }
        self.settle(Some(row))?;
        self.is_pending = true;
        if let Some(check) = &mut self.state_check {
            check.is_from_chain = run < check.chain;
        }
        Ok(self.sorter.add(row, 0)?)
    }

    /// Decides whether the previous record is kept, now that the `next` row is known.
    fn settle(&mut self, next: Option<&Row<'_>>) -> Result<(), Problem> {
        let is_pending = std::mem::take(&mut self.is_pending);
        let Some((facts, value)) = self.sorter.last().filter(|_| is_pending) else {
            return Ok(());
        };
        let (row, rules) = (facts.row(value), &self.rules);
        let next = next
            .filter(|next| next.key == row.key)
            .map(|next| next.main);
        let is_state = match &mut self.state_check {
            Some(check) => check.see(&row, next.is_none(), rules)?,
            None => false,
        };
        if row.main <= rules.compact {
            let is_superseded = next.is_some_and(|main| main <= rules.compact);
            let stays = if row.is_tombstone {
                rules.tombstones_at == Some(row.main)
            } else {
                !rules.vanished.contains(&(row.main, row.sub))
            };
            if is_superseded || !stays {
                self.sorter.drop_last();
                return Ok(());
            }
        }
        let is_digested = |with_tombstones| with_tombstones || !row.is_tombstone;
        if rules.digests_tombstones.is_some_and(is_digested) {
            let value = [row.head, row.rest];
            let digest = digests::of_record(row.main, row.sub, row.is_tombstone, &value);
            self.sum.add(&digest);
            if is_state {
                self.state_sum.add(&digest);
            }
        }
        if let Some(stream) = &mut self.stream {
            stream.push(Copied {
                key: row.key.to_vec(),
                main: row.main,
                sub: row.sub,
                is_tombstone: row.is_tombstone,
                value: [row.head, row.rest].concat(),
            });
        }
        if row.main > rules.until {
            if rules.until == 0 && row.main > rules.compact.max(1) {
                self.revisions.insert(row.main);
            }
            self.sorter.drop_last();
        } else if next.is_some_and(|main| main <= rules.until) {
            facts.flags |= REPLACED;
        } else if !row.is_tombstone {
            self.live += 1;
            if !row.rest.is_empty() {
                let (_, rest) = record::read_numbers(row.rest)?;
                self.leases.insert(record::read_lease(rest)?);
            }
        }
        Ok(())
    }
}
