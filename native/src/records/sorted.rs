//! Iterates over sorted records, either from memory or by merging the sorted chunks in the spill file.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io::Result;

use super::sort_entry::{FACTS, Facts, Order};
use super::spill::{Frame, Spill};

/// A source of records in sorted order.
pub enum Sorted {
    /// All records fit in memory. They are stored in reverse order so that the next one can be popped from the end.
    Held {
        /// The concatenated record values.
        values: Vec<u8>,
        /// The value offset and metadata of each remaining record.
        left: Vec<(usize, Facts)>,
    },
    /// The records are merged from the spill file.
    Merged(Box<Merged>),
}

impl Sorted {
    /// Passes the next record to `take`. Returns `false` if no records remain.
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

/// A sorted chunk of the spill file, with one frame loaded in memory.
struct Part {
    /// The unread frames in reverse order.
    frames: Vec<Frame>,
    content: Vec<u8>,
    at: usize,
}

/// The sort key of a chunk's next record, consisting of the key (empty when sorting by revision), main revision,
/// sub-revision and chunk index.
type Place = (Vec<u8>, u64, u64, usize);

/// A k-way merge of the sorted chunks in the spill file.
pub struct Merged {
    order: Order,
    spill: Spill,
    parts: Vec<Part>,
    places: BinaryHeap<Reverse<Place>>,
}

impl Merged {
    /// Starts merging the sorted chunks in `parts`, each of which lists its frames in order.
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

/// Returns the sort key of the next record in `part`, or `None` if the chunk is exhausted. Reuses the allocation of
/// `key`.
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
