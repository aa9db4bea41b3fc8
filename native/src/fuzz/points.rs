//! Fuzz tests for merging the data files of a backup. The result must follow the rules in `docs/formats/repository.md`,
//! regardless of how the records are distributed across the files. Corrupt files must either be read to the end or be
//! rejected so that the Python implementation can handle them.

use std::collections::{BTreeMap, HashSet, VecDeque};

use super::files::{damage, value};
use super::{Chance, nameless_file, repeat};
use crate::dual_sha256::TwoDigests;
use crate::records::digests::{self, DigestSum};
use crate::records::external_sort::Sorter;
use crate::records::merge::{Merger, Rules};
use crate::records::rows::{Row, RowWriter};
use crate::records::sort_entry::Order;

/// Test records indexed by key and revision. Each value is stored in two parts. A tombstone has only the first part,
/// which contains its key.
type Records = BTreeMap<(Vec<u8>, u64), (Vec<u8>, Vec<u8>)>;
/// The frames of a backup data file, each with its record count.
type Run = VecDeque<(Vec<u8>, usize)>;

const LAST: usize = 60;

fn history(chance: &mut Chance) -> Records {
    let mut records = Records::new();
    for main in 1..=LAST as u64 {
        let key = vec![b'a' + chance.below(6) as u8; 1 + chance.below(2)];
        let lease = chance.below(2) as u8;
        let size = chance.below(2) * (200 + chance.below(300));
        let (head, mut rest) = value(&key, [1, main as u8, 1], size, lease);
        if chance.is_one_in(4) {
            rest.clear();
        }
        records.insert((key, main), (head, rest));
    }
    records
}

fn write(records: &Records, chance: &mut Chance) -> Run {
    let (mut run, mut writer) = (Run::new(), RowWriter::default());
    for ((key, main), (head, rest)) in records {
        writer.add(&Row {
            key,
            main: *main,
            sub: 0,
            is_tombstone: rest.is_empty(),
            head,
            rest,
        });
        if chance.is_one_in(9) {
            run.push_back((writer.content().to_vec(), writer.items));
            writer = RowWriter::default();
        }
    }
    if writer.items > 0 {
        run.push_back((writer.content().to_vec(), writer.items));
    }
    run
}

/// Returns the subset of `records` that the merge rules retain. This reference implementation is written from the
/// specification, independently of `Merger`, so that it can detect bugs in `Merger`.
fn kept(records: &Records, rules: &Rules) -> Records {
    let newest_compacted: BTreeMap<_, _> = records
        .keys()
        .filter(|(_, main)| *main <= rules.compact)
        .map(|(key, main)| (key.clone(), *main))
        .collect();
    let mut kept = records.clone();
    kept.retain(|(key, main), (_, rest)| {
        let is_tombstone = rest.is_empty();
        let is_left = newest_compacted.get(key) == Some(main)
            && (!is_tombstone || rules.tombstones_at == Some(*main))
            && (is_tombstone || !rules.vanished.contains(&(*main, 0)));
        *main > rules.compact || is_left
    });
    kept
}

#[test]
fn runs_are_merged_by_the_rules() {
    let count = repeat(2000, |seed| {
        let mut chance = Chance(seed | 1);
        let (records, compact) = (history(&mut chance), chance.below(LAST) as u64);
        let rules = Rules {
            compact,
            tombstones_at: chance.is_one_in(2).then_some(compact),
            vanished: (0..chance.below(3))
                .map(|_| (chance.below(LAST) as u64, 0))
                .collect(),
            until: 1 + chance.below(LAST) as u64,
            digests_tombstones: Some(chance.is_one_in(2)),
        };
        let proven = kept(&records, &rules);
        let mut sum = DigestSum::default();
        for ((_, main), (head, rest)) in &proven {
            if !rest.is_empty() || rules.digests_tombstones == Some(true) {
                sum.add(&digests::of_record(
                    *main,
                    0,
                    rest.is_empty(),
                    &[head, rest],
                ));
            }
        }
        let mut wanted: Vec<_> = proven.keys().map(|(_, main)| *main).collect();
        wanted.retain(|main| *main <= rules.until);
        wanted.sort_unstable();

        // Put each record in one or two randomly chosen data files.
        let mut parts = vec![Records::new(); 1 + chance.below(4)];
        for (place, record) in &records {
            let (one, other) = (chance.below(parts.len()), chance.below(parts.len()));
            for part in HashSet::from([one, other]) {
                parts[part].insert(place.clone(), record.clone());
            }
        }
        let mut runs: Vec<_> = parts.iter().map(|part| write(part, &mut chance)).collect();
        let is_sound = !chance.is_one_in(3);
        if !is_sound {
            let run = chance.below(runs.len());
            runs[run]
                .iter_mut()
                .for_each(|(content, _)| damage(&mut chance, content));
        }
        let limit = chance.below(9000);
        let sorter = Sorter::new(Order::Revision, nameless_file(), &[7; 32], limit).unwrap();
        let mut merger = Merger::new(runs.len(), rules, sorter);
        let merged = loop {
            match merger.merge() {
                Ok(None) => break true,
                Ok(Some(run)) => {
                    let frame = runs[run].pop_front();
                    if merger
                        .give(frame.map(|(content, items)| (content.into(), items)))
                        .is_err()
                    {
                        break false;
                    }
                }
                Err(_) => break false,
            }
        };
        if !is_sound {
            return;
        }
        assert!(merged && merger.sum == sum);
        assert_eq!(merger.sorter.count, wanted.len() as u64);
        let (mut sorted, mut found) = (merger.sorter.finish().unwrap(), Vec::new());
        while sorted.next(&mut |facts, _| found.push(facts.main)).unwrap() {}
        assert_eq!(found, wanted);
    });
    println!("{count} points");
}

#[test]
fn both_digests_of_any_file_are_right() {
    let count = repeat(2000, |seed| {
        let mut chance = Chance(seed | 1);
        let mut file = chance.bytes(20_000);
        file.truncate(file.len() / 64 * 64);
        let (first, mut rest) = file.split_at(chance.below(file.len() / 64 + 1) * 64);
        let (mut digests, turned) = (TwoDigests::new(first.to_vec()), [rest, first].concat());
        while !rest.is_empty() {
            let piece;
            (piece, rest) = rest.split_at(chance.below(rest.len() / 64 + 1) * 64);
            digests.update(piece);
        }
        assert_eq!(digests.finish(), [digests::of(&file), digests::of(&turned)]);
    });
    println!("{count} files");
}
