//! Indexes the file location of the latest record of each key. The Python implementation is in
//! `sources/offset_tables.py`.
//!
//! Keys are read from the file on demand instead of being copied, so each entry takes only 16 bytes. Storing the
//! millions of keys of a large database as Python objects would dominate memory usage.

use std::hash::{BuildHasher, RandomState};
use std::ptr;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::record;
use super::survey::spread;
use crate::bbolt::Unusual;
use crate::bbolt::tree::{Pages, Tree};

/// The location of a record's value in the database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The offset of the first byte.
    pub at: u64,
    /// The size of the value in bytes.
    pub size: u32,
    /// The low 32 bits of the key's hash.
    tag: u32,
}

impl Place {
    /// Returns the bytes at this location, or an empty slice if the file is too short.
    pub fn bytes(self, file: &[u8]) -> &[u8] {
        let start = self.at as usize;
        file.get(start..start + self.size as usize)
            .unwrap_or_default()
    }

    /// Returns the user key of the record at this location.
    pub fn key(self, file: &[u8]) -> &[u8] {
        record::split_key(self.bytes(file)).map_or(b"", |(key, _)| key)
    }
}

/// The state of a traversal of the `key` bucket.
pub struct Walk {
    /// The pages that remain to be visited.
    pub tree: Tree,
    /// The pages visited so far.
    pub pages: Pages,
}

/// An index of the latest record of each key in a database file. The file must be passed to each call.
#[derive(Default)]
pub struct Newest {
    places: HashTable<Place>,
    hasher: RandomState,
}

impl Newest {
    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Returns `true` if the index contains no keys.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Reads approximately `budget` more bytes and indexes the records up to revision `at` whose keys start with
    /// `prefix`. Returns the number of bytes read, or 0 when finished.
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
                    // Skip the placeholder record, without a key, that a restore writes when it bumps the revision.
                    continue;
                }
                let (key, _) = record::split_key(value)?;
                if revision.main == 0 || !key.starts_with(prefix) {
                    continue;
                }
                if revision.is_tombstone {
                    self.remove(file, key);
                } else {
                    let size = value.len() as u32; // The length of a bbolt leaf value always fits in 32 bits.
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

    /// Stores the location of the latest record of `key`.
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

    /// Removes a deleted key from the index.
    pub fn remove(&mut self, file: &[u8], key: &[u8]) {
        let tag = self.tag(key);
        let found = self
            .places
            .find_entry(spread(tag), |each| each.tag == tag && each.key(file) == key);
        if let Ok(known) = found {
            known.remove();
        }
    }

    /// Returns the location of the latest record of `key`.
    pub fn get(&self, file: &[u8], key: &[u8]) -> Option<Place> {
        let tag = self.tag(key);
        let is_same = |each: &Place| each.tag == tag && each.key(file) == key;
        self.places.find(spread(tag), is_same).copied()
    }

    fn tag(&self, key: &[u8]) -> u32 {
        self.hasher.hash_one(key) as u32
    }

    /// Returns all record locations in file order, which is the fastest order to read them in.
    fn in_file_order(&self) -> Vec<Place> {
        let mut places: Vec<Place> = self.places.iter().copied().collect();
        places.sort_unstable_by_key(|place| place.at);
        places
    }

    /// Returns all record locations sorted by key.
    pub fn in_order(&self, file: &[u8]) -> Vec<Place> {
        let mut places = self.in_file_order();
        // Copy the keys into a contiguous buffer, where comparing them is faster than in the file.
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

    /// Returns the sorted keys whose record differs in `others` or that exist in only one of the two indexes.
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

    /// Builds a test file of concatenated record values and returns it with the location of each value.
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
