//! An external merge sort for records that do not fit in memory. Sorted chunks are written to a temporary file (see
//! `spill`) and merged on reading (see `sorted`). The Python implementation is in `repository/external_sort.py`.

use std::fs::File;
use std::io::{Error, ErrorKind, Result};

use super::rows::Row;
use super::sort_entry::{Facts, Order};
use super::sorted::{Merged, Sorted};
use super::spill::{Frame, Spill};

const FRAME: usize = 256 << 10;

/// An external sorter that accepts records in any order and returns them sorted from `finish`.
pub struct Sorter {
    order: Order,
    spill: Spill,
    limit: usize,
    values: Vec<u8>,
    held: Vec<(usize, Facts)>,
    parts: Vec<Vec<Frame>>,
    /// The number of records added.
    pub count: u64,
}

impl Sorter {
    /// Creates a sorter that keeps approximately `limit` bytes in memory and spills the rest to `file`, encrypted with
    /// `key`.
    pub fn new(order: Order, file: File, key: &[u8; 32], limit: usize) -> Result<Self> {
        Ok(Self {
            order,
            spill: Spill::new(file, key)?,
            limit,
            values: Vec::new(),
            held: Vec::new(),
            parts: Vec::new(),
            count: 0,
        })
    }

    /// Adds a record with the given `flags`. The lowest flag bit is set automatically for tombstones.
    pub fn add(&mut self, row: &Row<'_>, flags: u8) -> Result<()> {
        if self.values.len() + self.held.len() * size_of::<(usize, Facts)>() >= self.limit {
            self.write_part()?;
        }
        let size = row.head.len() + row.rest.len();
        let facts = Facts {
            main: row.main,
            sub: row.sub,
            flags: flags | u8::from(row.is_tombstone),
            head: row.head.len() as u32,
            key: if row.head.is_empty() {
                0
            } else {
                row.key.len() as u32
            },
            size: u32::try_from(size).map_err(Error::other)?,
        };
        let room = self.values.try_reserve(size);
        room.and_then(|()| self.held.try_reserve(1))
            .or(Err(Error::from(ErrorKind::OutOfMemory)))?;
        self.held.push((self.values.len(), facts));
        self.values.extend_from_slice(row.head);
        self.values.extend_from_slice(row.rest);
        self.count += 1;
        Ok(())
    }

    /// Returns the most recently added record.
    pub fn last(&mut self) -> Option<(&mut Facts, &[u8])> {
        let (at, facts) = self.held.last_mut()?;
        Some((facts, &self.values[*at..]))
    }

    /// Removes the most recently added record.
    pub fn drop_last(&mut self) {
        if let Some((at, _)) = self.held.pop() {
            self.values.truncate(at);
            self.count -= 1;
        }
    }

    fn sort(&mut self) {
        let value = |(at, facts): &(usize, Facts)| &self.values[*at..*at + facts.size as usize];
        match self.order {
            Order::Revision => self
                .held
                .sort_unstable_by_key(|(_, facts)| (facts.main, facts.sub)),
            Order::Key => self.held.sort_unstable_by(|one, other| {
                let (first, second) = (one.1.key(value(one)), other.1.key(value(other)));
                first
                    .cmp(second)
                    .then((one.1.main, one.1.sub).cmp(&(other.1.main, other.1.sub)))
            }),
        }
    }

    fn write_part(&mut self) -> Result<()> {
        self.sort();
        let (mut part, mut frame) = (Vec::new(), Vec::with_capacity(FRAME * 2));
        for (at, facts) in &self.held {
            facts.write(&mut frame);
            frame.extend_from_slice(&self.values[*at..*at + facts.size as usize]);
            if frame.len() >= FRAME {
                part.push(self.spill.write(&mut frame)?);
            }
        }
        if !frame.is_empty() {
            part.push(self.spill.write(&mut frame)?);
        }
        self.parts.push(part);
        self.held.clear();
        self.values.clear();
        Ok(())
    }

    /// Consumes the sorter and returns its records in sorted order.
    pub fn finish(mut self) -> Result<Sorted> {
        if self.parts.is_empty() {
            self.sort();
            self.held.reverse();
            return Ok(Sorted::Held {
                values: self.values,
                left: self.held,
            });
        }
        if !self.held.is_empty() {
            self.write_part()?;
        }
        (self.values, self.held) = (Vec::new(), Vec::new());
        let merged = Merged::new(self.order, self.spill, self.parts)?;
        Ok(Sorted::Merged(Box::new(merged)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::nameless_file;

    fn sorted(order: Order, limit: usize) -> Vec<(Vec<u8>, u64)> {
        let file = nameless_file();
        let mut sorter = Sorter::new(order, file, &[7; 32], limit).unwrap();
        for number in 0..5000_u64 {
            let main = number * 7919 % 5000;
            let key = (main % 97).to_string();
            let head = [&[0x0A, key.len() as u8], key.as_bytes()].concat();
            let rest = vec![b'r'; 200];
            let row = Row {
                key: key.as_bytes(),
                main,
                sub: 0,
                is_tombstone: false,
                head: &head,
                rest: &rest,
            };
            sorter.add(&row, 0).unwrap();
        }
        let (mut sorted, mut found) = (sorter.finish().unwrap(), Vec::new());
        while sorted
            .next(&mut |facts, value| found.push((facts.row(value).key.to_vec(), facts.main)))
            .unwrap()
        {}
        found
    }

    #[test]
    fn parts_are_merged_into_the_order_of_the_whole() {
        for order in [Order::Key, Order::Revision] {
            let found = sorted(order, 100_000);
            assert_eq!(found, sorted(order, usize::MAX));
            assert_eq!(found.len(), 5000);
            match order {
                Order::Key => assert!(found.is_sorted()),
                Order::Revision => assert!(found.is_sorted_by_key(|each| each.1)),
            }
        }
    }
}
