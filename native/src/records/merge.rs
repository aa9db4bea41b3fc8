//! Reconstructs the records of a backup from its data files by merging the rows, applying compaction and computing the
//! digest.
//!
//! The Python implementations in `repository/points/merge.py`, `repository/points/reader.py` and
//! `backups/restore/rebuild.py` also explain the rules.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet};

use bytes::Bytes;

use super::digests::{self, DigestSum};
use super::external_sort::Sorter;
use super::record;
use super::rows::{Row, RowReader};
use crate::bbolt::Unusual;

/// A sorter flag indicating that the record is superseded by a newer record for the same key.
pub const REPLACED: u8 = 2;

/// The rules that determine which records are retained in a merge.
pub struct Rules {
    /// The compact revision. At or below this revision, only the latest record of each key is retained.
    pub compact: u64,
    /// The revision whose tombstones are retained despite compaction, if any.
    pub tombstones_at: Option<u64>,
    /// The (main, sub) revisions of puts that have disappeared from the source database without being overwritten or
    /// deleted by a later record.
    pub vanished: HashSet<(u64, u64)>,
    /// The highest revision to include in the result. Newer records are omitted, but still contribute to the digest. If
    /// this is 0, the result is empty and the merger collects the records' revisions in `Merger::revisions` instead.
    pub until: u64,
    /// Whether the digest includes tombstones, or `None` if no digest is needed.
    pub digests_tombstones: Option<bool>,
}

/// An error that stops a merge.
#[derive(Debug)]
pub enum Problem {
    /// The data has an unexpected format and must be read by the Python implementation.
    Unusual,
    /// An I/O error on the temporary file.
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

/// A key-value record that owns its data.
pub struct Copied {
    /// The user key.
    pub key: Vec<u8>,
    /// The main revision, which identifies the transaction.
    pub main: u64,
    /// The sub-revision, which orders changes within the transaction.
    pub sub: u64,
    /// Whether the record deletes its key.
    pub is_tombstone: bool,
    /// The encoded value as stored in the `key` bucket.
    pub value: Vec<u8>,
}

/// The sort key of a data file's next row, consisting of the key, main revision, sub-revision and file index.
type Place = (Vec<u8>, u64, u64, usize);

/// Checks that the live records can be read from the full backup and its increments alone. Merging the backup's other
/// data files must not change which records are live.
#[derive(Default)]
struct StateCheck {
    /// The number of data files that make up the full backup and its incremental backups. They come first in the list
    /// of files.
    chain: usize,
    /// Whether the last record in the sorter came from the full backup or one of its increments.
    is_from_chain: bool,
    /// Whether the current key would exist if only the full backup and its increments were merged.
    is_live_in_chain: bool,
}

impl StateCheck {
    /// Processes the next record of a key and returns whether it is the key's live record.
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

/// Merges backup data files and feeds the resulting records to a sorter.
pub struct Merger {
    runs: Vec<RowReader>,
    places: BinaryHeap<Reverse<Place>>,
    /// The indices of the data files that must supply another frame before merging can continue.
    waiting: Vec<usize>,
    rules: Rules,
    /// Whether the last record in the sorter may still be dropped. This depends on the next row, so `settle` decides
    /// once that row is known.
    is_pending: bool,
    /// The records merged so far.
    pub sorter: Sorter,
    /// The combined digest of the merged records.
    pub sum: DigestSum,
    /// The combined digest of the live records. Valid only if `check_state` was called.
    pub state_sum: DigestSum,
    state_check: Option<StateCheck>,
    /// The number of live keys.
    pub live: u64,
    /// The lease IDs of the live keys.
    pub leases: HashSet<i64>,
    /// The distinct revisions of the records newer than the compact revision. They are collected only if `Rules::until`
    /// is zero, because otherwise the caller can count them in the merged records.
    pub revisions: HashSet<u64>,
    /// If set, receives a copy of each record of the backup in key order.
    pub stream: Option<Vec<Copied>>,
}

impl Merger {
    /// Creates a merger for `runs` data files.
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

    /// Enables a check that the full backup and its increments, which are the first `chain` data files, contain all of
    /// the backup's live records. If the check fails, merging returns `Problem::Unusual`.
    pub fn check_state(&mut self, chain: usize) {
        self.state_check = Some(StateCheck {
            chain,
            ..StateCheck::default()
        });
    }

    /// Supplies the next frame of the requested data file, or `None` if the file has no more frames.
    pub fn give(&mut self, frame: Option<(Bytes, usize)>) -> Result<(), Unusual> {
        let number = self.waiting.pop().ok_or(Unusual)?;
        if let Some((content, items)) = frame {
            self.runs[number].begin(content, items);
            self.advance(number, Vec::new())?;
        }
        Ok(())
    }

    /// Merges until another frame is needed, and returns the index of the data file that must supply it. Returns `None`
    /// when merging is complete.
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
            return Err(Problem::Unusual); // etcd does not write values that omit their key.
        }
        if let Some((facts, value)) = self.sorter.last().filter(|_| self.is_pending) {
            let last = facts.row(value);
            if (last.main, last.sub) == (row.main, row.sub) && last.key == row.key {
                // Identical duplicates across data files are allowed. Conflicting duplicates are left to the Python
                // implementation to report.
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

    /// Decides whether to retain the previous record now that the `next` row is known.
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
