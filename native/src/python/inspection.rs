//! Python bindings for `inspection`. If a file has an unexpected format, the methods return `None` or `False`, and the
//! caller must fall back to the Python implementation.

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

/// An incremental scan of a database file. The file is passed to each call because no reference to it is kept between
/// calls.
#[pyclass]
pub struct StorePass {
    inspection: Inspection,
}

#[pymethods]
impl StorePass {
    /// Starts scanning a file whose root bucket is at page `root` and whose compact revision is `compact`. Records
    /// newer than revision `until` are skipped. If `is_hashed` is set, `hash` is computed as well.
    #[staticmethod]
    #[allow(clippy::too_many_arguments)] // The arguments are mostly plain numbers, and there are few callers.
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

    /// Reads approximately `budget` more bytes of the database. Returns the number of bytes read, or 0 when the pass is
    /// complete.
    fn read(&mut self, py: Python<'_>, data: PyBuffer<u8>, budget: usize) -> Option<usize> {
        let file = bytes_of(&data);
        py.detach(|| self.inspection.read(file, budget).ok())
    }

    /// Adds key-value records that exist only in the WAL. `spans` gives their offsets in `page`.
    fn add(&mut self, data: PyBuffer<u8>, page: PyBuffer<u8>, spans: Vec<Span>) -> bool {
        let (file, page) = (bytes_of(&data), bytes_of(&page));
        spans.into_iter().all(|(_, key, value, end)| {
            match (page.get(key..value), page.get(value..end)) {
                (Some(key), Some(value)) => self.inspection.add(file, key, value).is_ok(),
                _ => false,
            }
        })
    }

    /// Adds a batch of the embedded server's in-memory records to the scan, and returns the index of the next row.
    ///
    /// Each row is a (packed revision, `KeyValue`) tuple. The batch starts at `rows[start]` and ends once it totals
    /// `enough` bytes or no rows remain.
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

    /// Starts a second pass that computes HashKV at revision `at`. If `classifies` is set, the pass also collects the
    /// data returned by `classification`.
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

    /// Hashes approximately `budget` more bytes. Returns the number of bytes read, or 0 when the pass is complete.
    fn read_hash(&mut self, py: Python<'_>, data: PyBuffer<u8>, budget: usize) -> Option<usize> {
        let file = bytes_of(&data);
        py.detach(|| self.inspection.read_hash(file, budget).ok())
    }

    /// Returns the flags, revisions and digests of the records, which are needed to take a backup. They can be
    /// retrieved only once, so later calls return `None`.
    ///
    /// The result is a tuple of the public fields of `Classification`, in the order in which they are declared.
    fn classification<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Classified<'py>>> {
        let Some(found) = self.inspection.take_classification() else {
            return Ok(None);
        };
        let numbers = found.numbers.into_iter();
        Ok(Some((
            copied(py, &found.flags)?,
            numbers
                .map(|each| copied(py, &each))
                .collect::<PyResult<_>>()?, // The arrays are large, so each one is freed as soon as it has been copied.
            found.keeps_tombstones,
            found.state.text(),
            found.everything.text(),
        )))
    }

    #[getter]
    fn hash(&self) -> Option<u32> {
        self.inspection.hash
    }

    /// The total size of the elements in leaf pages, in bytes.
    #[getter]
    fn size(&self) -> usize {
        self.inspection.size
    }

    #[getter]
    fn hash_kv(&self) -> Option<u32> {
        self.inspection.hash_kv()
    }

    /// The name and element count of each bucket.
    #[getter]
    fn buckets<'py>(&self, py: Python<'py>) -> Vec<(Bound<'py, PyBytes>, usize)> {
        self.inspection
            .buckets
            .iter()
            .map(|(name, count)| (PyBytes::new(py, name), *count))
            .collect()
    }

    /// The page usage map (one byte per page, 1 if the page is in use) and the number of pages in use. Read this before
    /// starting the second pass, which resets it.
    #[getter]
    fn pages<'py>(&self, py: Python<'py>) -> (Bound<'py, PyBytes>, usize) {
        let pages = &self.inspection.pages;
        (PyBytes::new(py, &pages.in_use), pages.reachable)
    }

    /// The counts of records, tombstones and live keys, the latest revision, and whether the empty key exists.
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

    /// The IDs of the leases that have keys attached.
    #[getter]
    fn leases(&self) -> Vec<i64> {
        self.inspection.survey.leases().collect()
    }
}
