//! Python bindings for `inspection`. Every method returns None or False if a file is unusual: then the Python twin has to read
//! it.

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};

use super::buffers::{bytes_of, copied};
use super::leaves::read_row;
use super::replies::read_pair;
use crate::bbolt::tree::Pages;
use crate::inspection::Inspection;
use crate::record_leaves::Record;
use crate::records::survey::Survey;

type Span = (u32, usize, usize, usize);
type Classified<'py> = (
    Bound<'py, PyBytes>,
    Vec<Bound<'py, PyBytes>>,
    bool,
    String,
    String,
);

/// A pass over a database. Each call gets the database again, because no reference to it is kept between calls.
#[pyclass]
pub struct StorePass {
    inspection: Inspection,
}

#[pymethods]
impl StorePass {
    /// Begins with a file whose root bucket is at page `root`. Its records were compacted at `compact`; records newer than
    /// `until` are left out. `is_hashed` requests the `hash`.
    #[staticmethod]
    #[allow(clippy::too_many_arguments)] // a list of numbers with a single caller
    fn begin(
        py: Python<'_>,
        data: PyBuffer<u8>,
        page_size: usize,
        high_water: u64,
        root: u64,
        compact: i64,
        until: i64,
        is_hashed: bool,
    ) -> Option<Self> {
        let file = bytes_of(&data);
        py.detach(|| {
            let pages = Pages::new(file.len(), page_size, high_water);
            Inspection::new(file, pages, root, Survey::new(compact, until), is_hashed).ok()
        })
        .map(|inspection| Self { inspection })
    }

    /// Reads about `budget` further bytes; returns how many it read, 0 at the end.
    fn read(&mut self, py: Python<'_>, data: PyBuffer<u8>, budget: usize) -> Option<usize> {
        let file = bytes_of(&data);
        py.detach(|| self.inspection.read(file, budget).ok())
    }

    /// Adds records that are only in the log. `spans` are their positions in `page`.
    fn add(&mut self, data: PyBuffer<u8>, page: PyBuffer<u8>, spans: Vec<Span>) -> bool {
        let (file, page) = (bytes_of(&data), bytes_of(&page));
        spans.into_iter().all(|(_, key, value, end)| {
            match (page.get(key..value), page.get(value..end)) {
                (Some(key), Some(value)) => self.inspection.add(file, key, value).is_ok(),
                _ => false,
            }
        })
    }

    /// Adds records that a store has in memory, from `rows[start]` on, until they have at least `enough` bytes. Returns the
    /// index of the next row. A row is (packed revision, `KeyValue`).
    fn add_rows(
        &mut self,
        data: PyBuffer<u8>,
        rows: &Bound<'_, PyList>,
        start: usize,
        enough: usize,
    ) -> PyResult<Option<usize>> {
        let file = bytes_of(&data);
        let (mut next, mut size, mut bytes) = (start, 0, Vec::new());
        while next < rows.len() && size < enough {
            let (packed, item) = read_row(&rows.get_item(next)?)?;
            bytes.clear();
            let value = Record::new(packed, read_pair(&item)?).write(&mut bytes);
            let (key, value) = bytes.split_at(value);
            if self.inspection.add(file, key, value).is_err() {
                return Ok(None);
            }
            size += bytes.len();
            next += 1;
        }
        Ok(Some(next))
    }

    /// Begins a second pass, which computes HashKV at revision `at`. With `classifies`, it also collects the data for
    /// `classification`.
    fn begin_hash(
        &mut self,
        py: Python<'_>,
        data: PyBuffer<u8>,
        at: i64,
        compact: i64,
        skips_tombstone: bool,
        classifies: bool,
    ) -> bool {
        let file = bytes_of(&data);
        let inspection = &mut self.inspection;
        py.detach(|| inspection.begin_hash(file, at, compact, skips_tombstone, classifies))
            .is_ok()
    }

    /// Hashes about `budget` further bytes; returns how many it read, 0 at the end.
    fn read_hash(&mut self, py: Python<'_>, data: PyBuffer<u8>, budget: usize) -> Option<usize> {
        let file = bytes_of(&data);
        py.detach(|| self.inspection.read_hash(file, budget).ok())
    }

    /// The data about the records that a backup needs; it can be taken only once. These are the
    /// fields of `Classification`: `flags`, `numbers`, `keeps_tombstones`, `state`, `everything`.
    fn classification<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Classified<'py>>> {
        let Some(found) = self.inspection.take_classification() else {
            return Ok(None);
        };
        let numbers = found.numbers.into_iter();
        Ok(Some((
            copied(py, &found.flags)?,
            numbers
                .map(|each| copied(py, &each))
                .collect::<PyResult<_>>()?, // each is freed after it was copied, because they are large
            found.keeps_tombstones,
            found.state.text(),
            found.everything.text(),
        )))
    }

    #[getter]
    fn hash(&self) -> Option<u32> {
        self.inspection.hash
    }

    /// The number of bytes that elements take up in leaf pages.
    #[getter]
    fn size(&self) -> usize {
        self.inspection.size
    }

    #[getter]
    fn hash_kv(&self) -> Option<u32> {
        self.inspection.hash_kv()
    }

    /// The name and the number of elements of each bucket.
    #[getter]
    fn buckets<'py>(&self, py: Python<'py>) -> Vec<(Bound<'py, PyBytes>, usize)> {
        self.inspection
            .buckets
            .iter()
            .map(|(name, count)| (PyBytes::new(py, name), *count))
            .collect()
    }

    /// One byte per page, 1 if it is in use; and the number of pages in use. Read it before a second pass.
    #[getter]
    fn pages<'py>(&self, py: Python<'py>) -> (Bound<'py, PyBytes>, usize) {
        let pages = &self.inspection.pages;
        (PyBytes::new(py, &pages.in_use), pages.reachable)
    }

    /// The number of records, tombstones and live keys, the newest revision, and whether the empty key is live.
    #[getter]
    fn totals(&self) -> (u64, u64, u64, i64, bool) {
        let survey = &self.inspection.survey;
        (
            survey.records,
            survey.tombstones,
            survey.live,
            survey.last_revision(),
            survey.has_empty_key,
        )
    }

    /// The leases that have keys.
    #[getter]
    fn leases(&self) -> Vec<i64> {
        self.inspection.survey.leases().collect()
    }
}
