//! Returns sorted records one after the other: from memory, or merged from the sorted parts in the temporary file.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io::Result;

use super::sort_entry::{FACTS, Facts, Order};
use super::spill::{Frame, Spill};

/// Sorted records.
pub enum Sorted {
    /// All records fit into memory; the next one is the last in the list.
    Held {
        /// Their values.
        values: Vec<u8>,
        /// The remaining records: the position of the value, and the other fields.
        left: Vec<(usize, Facts)>,
    },
    /// The records come from the temporary file.
    Merged(Box<Merged>),
}

impl Sorted {
    /// Passes the next record to `take`; returns false if there is none.
    pub fn next(&mut self, take: &mut impl FnMut(Facts, &[u8])) -> Result<bool> {
        match self {
            Self::Held { values, left } => {
                let Some((at, facts)) = left.pop() else {
                    return Ok(false);
                };
                take(facts, &values[at..at + facts.size as usize]);
                Ok(true)
            }
            Self::Merged(merged) => merged.next(take),
        }
    }
}

/// A sorted part, with one frame in memory.
struct Part {
    /// The frames that were not read yet; the next one is last.
    frames: Vec<Frame>,
    content: Vec<u8>,
    at: usize,
}

/// The sort key of a part's next record: its key (empty if records are sorted by revision), its
/// revision, and the index of the part.
type Place = (Vec<u8>, u64, u64, usize);

/// Merges sorted parts.
pub struct Merged {
    order: Order,
    spill: Spill,
    parts: Vec<Part>,
    places: BinaryHeap<Reverse<Place>>,
}

impl Merged {
    /// Begins to merge `parts`. Each part has its frames in order.
    pub fn new(order: Order, spill: Spill, parts: Vec<Vec<Frame>>) -> Result<Self> {
        let mut merged = Self {
            order,
            spill,
            parts: Vec::new(),
            places: BinaryHeap::new(),
        };
        for (number, mut frames) in parts.into_iter().enumerate() {
            frames.reverse();
            let mut part = Part {
                frames,
                content: Vec::new(),
                at: 0,
            };
            if let Some(place) = place(order, &merged.spill, &mut part, number, Vec::new())? {
                merged.places.push(Reverse(place));
            }
            merged.parts.push(part);
        }
        Ok(merged)
    }

    fn next(&mut self, take: &mut impl FnMut(Facts, &[u8])) -> Result<bool> {
        let Some(mut least) = self.places.peek_mut() else {
            return Ok(false);
        };
        let number = least.0.3;
        let part = &mut self.parts[number];
        let facts = Facts::read(&part.content[part.at..]);
        let value = part.at + FACTS;
        part.at = value + facts.size as usize;
        take(facts, &part.content[value..part.at]);
        let key = std::mem::take(&mut least.0.0);
        match place(self.order, &self.spill, part, number, key)? {
            Some(place) => least.0 = place,
            None => drop(PeekMut::pop(least)),
        }
        Ok(true)
    }
}

/// The sort key of the next record of `part`; None at the end of the part. The memory of `key` is reused.
fn place(
    order: Order,
    spill: &Spill,
    part: &mut Part,
    number: usize,
    mut key: Vec<u8>,
) -> Result<Option<Place>> {
    if part.at == part.content.len() {
        let Some(frame) = part.frames.pop() else {
            return Ok(None);
        };
        part.at = spill.take(frame, &mut part.content)?;
    }
    let facts = Facts::read(&part.content[part.at..]);
    key.clear();
    if order == Order::Key {
        key.extend_from_slice(facts.key(&part.content[part.at + FACTS..]));
    }
    Ok(Some((key, facts.main, facts.sub, number)))
}
