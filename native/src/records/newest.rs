//! Finds the newest record of every key, and stores its place in the file. The Python twin is `sources/offset_tables.py`.
//!
//! Keys are not copied but read from the file when they are needed, so each takes only 16 bytes. As Python objects, the
//! millions of keys of a large store would take more memory than everything else.

use std::hash::{BuildHasher, RandomState};
use std::ptr;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::record;
use super::survey::spread;
use crate::bbolt::Unusual;
use crate::bbolt::tree::{Pages, Tree};

/// The position of a record's value in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its first byte.
    pub at: u64,
    /// Its size in bytes.
    pub size: u32,
    /// Some bits of the hash of its key.
    tag: u32,
}

impl Place {
    /// The bytes at this place; empty if the file is shorter.
    pub fn bytes(self, file: &[u8]) -> &[u8] {
        let start = self.at as usize;
        file.get(start..start + self.size as usize)
            .unwrap_or_default()
    }

    /// The key at the beginning of these bytes.
    pub fn key(self, file: &[u8]) -> &[u8] {
        record::split_key(self.bytes(file)).map_or(b"", |(key, _)| key)
    }
}

/// The walk through the bucket with the records of a file.
pub struct Walk {
    /// The next pages.
    pub tree: Tree,
    /// The pages that were visited.
    pub pages: Pages,
}

/// The newest records of one file. Each call gets the file again.
#[derive(Default)]
pub struct Newest {
    places: HashTable<Place>,
    hasher: RandomState,
}

impl Newest {
    /// The number of keys.
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Reads about `budget` further bytes, and adds the records up to revision `at` whose keys begin with `prefix`. Returns how
    /// many bytes it read; 0 at the end.
    pub fn read(
        &mut self,
        file: &[u8],
        walk: &mut Walk,
        prefix: &[u8],
        at: i64,
        budget: usize,
    ) -> Result<usize, Unusual> {
        let (mut elements, mut done) = (Vec::new(), 0);
        while done < budget
            && walk
                .tree
                .next_leaf(file, &mut walk.pages, 0, &mut elements)?
        {
            for element in &elements {
                let revision = record::read_revision(&file[element.key..element.value])?;
                if revision.main > at {
                    walk.tree = Tree::default();
                    return Ok(0);
                }
                let value = &file[element.value..element.end];
                if value.is_empty() && !revision.is_tombstone {
                    continue; // a restore with a revision bump leaves a record without a key
                }
                let (key, _) = record::split_key(value)?;
                if revision.main == 0 || !key.starts_with(prefix) {
                    continue;
                }
                if revision.is_tombstone {
                    self.remove(file, key);
                } else {
                    let size = value.len() as u32; // no value in a leaf is longer
                    self.put(file, key, element.value as u64, size);
                }
            }
            done += walk
                .pages
                .page_size
                .max(match (elements.first(), elements.last()) {
                    (Some(first), Some(last)) => last.end - first.key,
                    _ => 0,
                });
        }
        Ok(done)
    }

    /// Records the place of the newest record of `key`.
    pub fn put(&mut self, file: &[u8], key: &[u8], at: u64, size: u32) {
        let tag = self.tag(key);
        let place = Place { at, size, tag };
        let is_same = |each: &Place| each.tag == tag && each.key(file) == key;
        match self
            .places
            .entry(spread(tag), is_same, |each| spread(each.tag))
        {
            Entry::Occupied(mut known) => *known.get_mut() = place,
            Entry::Vacant(room) => {
                room.insert(place);
            }
        }
    }

    /// Removes `key`, because it was deleted.
    pub fn remove(&mut self, file: &[u8], key: &[u8]) {
        let tag = self.tag(key);
        let found = self
            .places
            .find_entry(spread(tag), |each| each.tag == tag && each.key(file) == key);
        if let Ok(known) = found {
            known.remove();
        }
    }

    /// The place of the newest record of `key`.
    pub fn get(&self, file: &[u8], key: &[u8]) -> Option<Place> {
        let tag = self.tag(key);
        let is_same = |each: &Place| each.tag == tag && each.key(file) == key;
        self.places.find(spread(tag), is_same).copied()
    }

    fn tag(&self, key: &[u8]) -> u32 {
        self.hasher.hash_one(key) as u32
    }

    /// All places in the order of the file, which is the fastest order for reading.
    fn in_file_order(&self) -> Vec<Place> {
        let mut places: Vec<Place> = self.places.iter().copied().collect();
        places.sort_unstable_by_key(|place| place.at);
        places
    }

    /// All places, sorted by key.
    pub fn in_order(&self, file: &[u8]) -> Vec<Place> {
        let mut places = self.in_file_order();
        // The keys are copied side by side, because comparing them there is faster than in the file.
        let mut keys = Vec::new();
        let mut order = Vec::with_capacity(places.len());
        for (number, place) in places.iter().enumerate() {
            let start = keys.len();
            keys.extend_from_slice(place.key(file));
            order.push((start, keys.len(), number as u32));
        }
        order.sort_unstable_by(|one, other| keys[one.0..one.1].cmp(&keys[other.0..other.1]));
        drop(keys);
        let unsorted = places.clone();
        for (place, (_, _, number)) in places.iter_mut().zip(order) {
            *place = unsorted[number as usize];
        }
        places
    }

    /// The keys that have a different record in `others`, or exist on one side only, sorted.
    pub fn differing<'a>(
        &self,
        file: &'a [u8],
        others: &Self,
        other_file: &'a [u8],
    ) -> Vec<&'a [u8]> {
        let mut found = Vec::new();
        for mine in self.in_file_order() {
            let (key, bytes) = (mine.key(file), mine.bytes(file));
            let other = others
                .get(other_file, key)
                .map(|place| place.bytes(other_file));
            if !other.is_some_and(|other| ptr::eq(other, bytes) || other == bytes) {
                found.push(key);
            }
        }
        for other in others.in_file_order() {
            let key = other.key(other_file);
            if self.get(file, key).is_none() {
                found.push(key);
            }
        }
        found.sort_unstable();
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values of records one after the other, and the place of each.
    fn file(values: &[&str]) -> (Vec<u8>, Vec<(u64, u32)>) {
        let (mut file, mut places) = (Vec::new(), Vec::new());
        for value in values {
            let (key, rest) = value.split_at(1);
            let start = file.len();
            file.extend_from_slice(&[0x0A, 1]);
            file.extend_from_slice(key.as_bytes());
            file.extend_from_slice(rest.as_bytes());
            places.push((start as u64, (file.len() - start) as u32));
        }
        (file, places)
    }

    fn newest(values: &[&str]) -> (Vec<u8>, Newest) {
        let (file, places) = file(values);
        let mut newest = Newest::default();
        for (value, (at, size)) in values.iter().zip(places) {
            newest.put(&file, &value.as_bytes()[..1], at, size);
        }
        (file, newest)
    }

    #[test]
    fn the_last_record_of_a_key_is_its_newest_and_keys_come_in_order() {
        let (file, mut newest) = newest(&["c1", "a1", "b1", "a2"]);
        let texts = |newest: &Newest| -> Vec<Vec<u8>> {
            let places = newest.in_order(&file);
            places
                .iter()
                .map(|place| place.bytes(&file)[2..].to_vec())
                .collect()
        };
        assert_eq!(texts(&newest), [b"a2", b"b1", b"c1"]);
        newest.remove(&file, b"b");
        newest.remove(&file, b"x");
        assert_eq!(texts(&newest), [b"a2", b"c1"]);
        assert_eq!((newest.len(), newest.get(&file, b"b")), (2, None));
    }

    #[test]
    fn what_differs_between_two_files_is_found_from_both_sides() {
        let (one, before) = newest(&["a1", "b1", "c1", "d1"]);
        let (other, after) = newest(&["e1", "d1", "c2", "a1"]);
        assert_eq!(before.differing(&one, &after, &other), [b"b", b"c", b"e"]);
        assert!(before.differing(&one, &before, &one).is_empty());
    }
}
