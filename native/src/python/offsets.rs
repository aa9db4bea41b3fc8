//! Python bindings for locating data in a file: the latest record of each key, and occurrences of given byte strings.

use std::collections::HashMap;

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyTuple};

use super::buffers::bytes_of;
use super::descriptors;
use crate::bbolt::Unusual;
use crate::bbolt::tree::{Pages, Tree};
use crate::kubernetes;
use crate::records::newest::{Newest, Place, Walk};
use crate::records::record;
use crate::search;

/// An index of the latest record of each key in a database file. The file is passed to each call because a mapped file
/// cannot be closed while a reference to it exists.
///
/// Record locations are returned to Python as a single integer, `offset << 32 | length`.
#[pyclass]
#[derive(Default)]
pub struct NewestRecords {
    newest: Newest,
    walk: Option<Walk>,
    /// The record locations sorted by key, computed on first use.
    order: Option<Vec<Place>>,
}

/// The number of leading bytes of a value that are passed to the filter, matching `sources/prefilter.py`.
const HEAD: usize = 256;

fn number(place: Place) -> u128 {
    u128::from(place.at) << 32 | u128::from(place.size)
}

#[pymethods]
impl NewestRecords {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    fn __len__(&self) -> usize {
        self.newest.len()
    }

    /// Starts reading the bucket whose root page is `root`.
    fn begin(&mut self, data: PyBuffer<u8>, page_size: usize, high_water: u64, root: u64) {
        let pages = Pages::new(bytes_of(&data).len(), page_size, high_water);
        let tree = Tree::new(root);
        self.walk = Some(Walk { tree, pages });
    }

    /// Reads approximately `budget` more bytes and indexes the records up to revision `at` whose keys start with
    /// `prefix`. Returns the number of bytes read, 0 when finished, or `None` if the data has an unexpected format.
    fn read(
        &mut self,
        py: Python<'_>,
        data: PyBuffer<u8>,
        prefix: &[u8],
        at: i64,
        budget: usize,
    ) -> Option<usize> {
        self.order = None;
        let (file, newest, walk) = (bytes_of(&data), &mut self.newest, self.walk.as_mut()?);
        py.detach(|| newest.read(file, walk, prefix, at, budget).ok())
    }

    fn remove(&mut self, data: PyBuffer<u8>, key: &[u8]) {
        self.order = None;
        self.newest.remove(bytes_of(&data), key);
    }

    fn get(&self, data: PyBuffer<u8>, key: &[u8]) -> Option<u128> {
        self.newest.get(bytes_of(&data), key).map(number)
    }

    /// Returns up to `count` keys with their record locations, in key order, starting at index `first`.
    fn in_order<'py>(
        &mut self,
        py: Python<'py>,
        data: PyBuffer<u8>,
        first: usize,
        count: usize,
    ) -> Vec<(Bound<'py, PyBytes>, u128)> {
        let file = bytes_of(&data);
        let some = self.some(py, file, first, count);
        some.map(|place| (PyBytes::new(py, place.key(file)), number(place)))
            .collect()
    }

    /// Returns the same keys as `in_order`, each with its create revision, mod revision, version, lease and value size.
    /// If a record has an unexpected format, its location is returned instead of these fields.
    fn entries<'py>(
        &mut self,
        py: Python<'py>,
        data: PyBuffer<u8>,
        first: usize,
        count: usize,
    ) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        let file = bytes_of(&data);
        let some = self.some(py, file, first, count);
        some.map(|place| {
            let key = PyBytes::new(py, place.key(file));
            match record::read_head(place.bytes(file)) {
                Ok((numbers, lease, size)) => {
                    let row = (
                        key,
                        numbers.create,
                        numbers.modified,
                        numbers.version,
                        lease,
                        size,
                    );
                    row.into_pyobject(py)
                }
                Err(Unusual) => (key, number(place)).into_pyobject(py),
            }
        })
        .collect()
    }

    /// Narrows the table down to the keys that may match a search.
    ///
    /// A key is kept if its record contains a search hit, if the predicate `lets_through` accepts its value, or if its
    /// record has an unexpected format. `hits` contains the file offsets of the hits and must be sorted.
    ///
    /// The predicate receives the first bytes of a value. It is called only once per Kubernetes object type, but for
    /// every value that has no type header.
    fn sifted(
        &mut self,
        py: Python<'_>,
        data: PyBuffer<u8>,
        hits: Vec<u64>,
        lets_through: &Bound<'_, PyAny>,
    ) -> PyResult<Self> {
        let file = bytes_of(&data);
        let (mut known, mut sifted) = (HashMap::new(), Vec::new());
        for place in self.some(py, file, 0, usize::MAX) {
            let end = place.at + u64::from(place.size);
            let hit = hits.partition_point(|hit| *hit < place.at);
            let is_hit = hits.get(hit).is_some_and(|hit| *hit < end);
            let Some(value) = value_of(place.bytes(file)).filter(|_| !is_hit) else {
                sifted.push(place);
                continue;
            };
            let ask = || {
                let head = PyBytes::new(py, &value[..value.len().min(HEAD)]);
                lets_through.call1((head,))?.is_truthy()
            };
            let is_let_through = match kubernetes::type_head(value) {
                Some(kind) => match known.get(kind) {
                    Some(decided) => *decided,
                    None => {
                        let decided = ask()?;
                        known.insert(kind, decided);
                        decided
                    }
                },
                None => ask()?,
            };
            if is_let_through {
                sifted.push(place);
            }
        }
        Ok(Self {
            order: Some(sifted),
            ..Self::default()
        })
    }

    /// Returns the sorted keys whose record differs in `other` by any byte, and the keys that exist in only one of the
    /// two indexes.
    fn differing<'py>(
        &self,
        py: Python<'py>,
        data: PyBuffer<u8>,
        other: &Self,
        other_data: PyBuffer<u8>,
    ) -> Vec<Bound<'py, PyBytes>> {
        let (file, other_file) = (bytes_of(&data), bytes_of(&other_data));
        let (mine, others) = (&self.newest, &other.newest);
        let found = py.detach(|| mine.differing(file, others, other_file));
        found.iter().map(|key| PyBytes::new(py, key)).collect()
    }
}

impl NewestRecords {
    fn some(
        &mut self,
        py: Python<'_>,
        file: &[u8],
        first: usize,
        count: usize,
    ) -> impl Iterator<Item = Place> {
        let newest = &self.newest;
        let order = self
            .order
            .get_or_insert_with(|| py.detach(|| newest.in_order(file)));
        order.iter().skip(first).take(count).copied()
    }
}

/// Extracts the user value from a stored record, or returns `None` if the record has an unexpected format.
fn value_of(record: &[u8]) -> Option<&[u8]> {
    let (_, rest) = record::split_key(record).ok()?;
    let (_, rest) = record::read_numbers(rest).ok()?;
    record::value(rest).ok()
}

/// Searches the first `size` bytes of the file `descriptor` for any of the `wanted` byte strings and returns the first
/// `limit` offsets. Raises `OSError` on I/O errors.
#[pyfunction]
pub fn find_all(
    py: Python<'_>,
    descriptor: i32,
    size: u64,
    wanted: Vec<PyBackedBytes>,
    limit: usize,
) -> PyResult<Vec<u64>> {
    let wanted: Vec<&[u8]> = wanted.iter().map(|each| &**each).collect();
    let file = descriptors::file(descriptor)?;
    Ok(py.detach(|| search::places(&file, size, &wanted, limit))?)
}
