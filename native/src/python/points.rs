//! Python bindings for `records::merge`, which merges the data files of a backup and returns its key-value records in
//! revision order.

use bytes::Bytes;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyList};

use super::buffers::copied;
use super::sorters;
use crate::checksum;
use crate::records::digests::revision_key;
use crate::records::merge::{Copied, Merger, Problem, REPLACED, Rules};
use crate::records::record::{self, Numbers};
use crate::records::sort_entry::{Facts, Order};
use crate::records::sorted::Sorted;

/// Merges the data files of a backup.
#[pyclass]
pub struct PointMerger {
    merger: Option<Merger>,
    is_unusual: bool,
}

#[pymethods]
impl PointMerger {
    /// Creates a merger for `runs` data files. `spill` is the descriptor of a temporary file whose contents are
    /// encrypted with `key`. See `Rules` for the remaining arguments.
    #[new]
    #[pyo3(signature = (runs, spill, key, limit, *, compact, tombstones_at, vanished, until, digests_tombstones))]
    #[allow(clippy::too_many_arguments)]
    fn new(
        runs: usize,
        spill: i32,
        key: [u8; 32],
        limit: usize,
        compact: u64,
        tombstones_at: Option<u64>,
        vanished: Vec<(u64, u64)>,
        until: u64,
        digests_tombstones: Option<bool>,
    ) -> PyResult<Self> {
        let sorter = sorters::sorter(Order::Revision, spill, key, limit)?;
        let vanished = vanished.into_iter().collect();
        let rules = Rules {
            compact,
            tombstones_at,
            vanished,
            until,
            digests_tombstones,
        };
        Ok(Self {
            merger: Some(Merger::new(runs, rules, sorter)),
            is_unusual: false,
        })
    }

    /// Merges until another frame is needed, and returns the index of the data file that must supply it. Returns `None`
    /// when merging is complete or `is_unusual` has been set. Raises `OSError` on I/O errors.
    fn merge(&mut self, py: Python<'_>) -> PyResult<Option<usize>> {
        match py.detach(|| {
            self.merger
                .as_mut()
                .map_or(Err(Problem::Unusual), Merger::merge)
        }) {
            Ok(wanted) => Ok(wanted),
            Err(Problem::File(problem)) => Err(sorters::problem(problem)),
            Err(Problem::Unusual) => {
                self.is_unusual = true;
                Ok(None)
            }
        }
    }

    /// Supplies the requested frame and its record count. Pass `None` if the data file has no more frames.
    #[pyo3(signature = (content, items=0))]
    fn give(&mut self, content: Option<PyBackedBytes>, items: usize) {
        let frame = content.map(|content| (Bytes::from_owner(content), items));
        let given = self.merger.as_mut().map(|merger| merger.give(frame));
        self.is_unusual |= !matches!(given, Some(Ok(())));
    }

    /// Enables a check that the full backup and its increments contain all of the backup's current keys and values,
    /// without relying on the other data files. They are the first `chain` data files. If the check fails, `is_unusual`
    /// is set.
    fn check_state(&mut self, chain: usize) {
        if let Some(merger) = &mut self.merger {
            merger.check_state(chain);
        }
    }

    /// Starts collecting the merged records for `take_records` and `take_fields`.
    fn start_stream(&mut self) {
        if let Some(merger) = &mut self.merger {
            merger.stream = Some(Vec::new());
        }
    }

    /// Returns the records merged since the last call as (key, main, sub, tombstone, value) tuples. Raises
    /// `MemoryError` if allocation fails.
    fn take_records<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let found = PyList::empty(py);
        for each in self.take_stream() {
            let (key, value) = (PyBytes::new(py, &each.key), copied(py, &each.value)?);
            found.append((key, each.main, each.sub, each.is_tombstone, value))?;
        }
        Ok(found)
    }

    /// Works like `take_records`, but returns the records as `RecordFields` tuples (see `repository/records.py`) and
    /// skips records without a key. At the first record with unexpected fields, it stops and sets `is_unusual`.
    fn take_fields<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let found = PyList::empty(py);
        for each in self.take_stream() {
            let head = match record::split_key(&each.value) {
                _ if each.key.is_empty() => continue,
                Ok((_, [])) => Ok((Numbers::default(), 0, 0)),
                _ => record::read_head(&each.value),
            };
            let Ok((numbers, lease, size)) = head else {
                self.is_unusual = true;
                break;
            };
            found.append((
                PyBytes::new(py, &each.key),
                numbers.create,
                numbers.modified,
                numbers.version,
                lease,
                size,
                each.main,
                each.is_tombstone,
            ))?;
        }
        Ok(found)
    }

    /// Whether the backup contains unexpected data and must be read by the Python implementation instead.
    #[getter]
    fn is_unusual(&self) -> bool {
        self.is_unusual
    }

    /// The digest of the merged records as a string.
    #[getter]
    fn digest(&self) -> String {
        self.merger
            .as_ref()
            .map_or_else(String::new, |merger| merger.sum.text())
    }

    /// The digest of the backup's current keys and values as a string. Valid only if `check_state` was called.
    #[getter]
    fn state_digest(&self) -> String {
        self.merger
            .as_ref()
            .map_or_else(String::new, |merger| merger.state_sum.text())
    }

    /// The IDs of the leases that have keys attached, including 0 if any key has no lease.
    #[getter]
    fn leases(&self) -> Vec<i64> {
        self.merger
            .as_ref()
            .map_or_else(Vec::new, |merger| merger.leases.iter().copied().collect())
    }

    /// The number of distinct revisions among the records newer than the compact revision. Only available if the merger
    /// was created with `until` set to 0.
    #[getter]
    fn revisions(&self) -> usize {
        self.merger
            .as_ref()
            .map_or(0, |merger| merger.revisions.len())
    }

    /// Returns the sorted records for a database with compact revision `compact`. This consumes the merger.
    fn records(&mut self, py: Python<'_>, compact: i64) -> PyResult<SortedRecords> {
        let merger = self
            .merger
            .take()
            .ok_or_else(|| PyRuntimeError::new_err("the records were already taken"))?;
        let (count, keys) = (merger.sorter.count, merger.live);
        let sorted = py.detach(|| merger.sorter.finish())?;
        let checksum = checksum::extend(0, b"key");
        Ok(SortedRecords {
            sorted,
            count,
            keys,
            counts_all: keys == 0,
            compact,
            checksum,
            recent: 0,
            previous: 0,
        })
    }
}

impl PointMerger {
    fn take_stream(&mut self) -> Vec<Copied> {
        let stream = self.merger.as_mut().and_then(|each| each.stream.as_mut());
        stream.map(std::mem::take).unwrap_or_default()
    }
}

/// A single-use iterator over the elements of the `key` bucket, in order, that collects statistics as it is read.
#[pyclass]
pub struct SortedRecords {
    sorted: Sorted,
    count: u64,
    /// The number of keys that exist at the latest revision.
    #[pyo3(get)]
    keys: u64,
    counts_all: bool,
    compact: i64,
    checksum: u32,
    recent: u64,
    previous: i64,
}

impl SortedRecords {
    /// Passes the next element to `take`. Returns `false` if no elements remain.
    pub fn next(&mut self, take: &mut impl FnMut(&[u8], &[u8])) -> std::io::Result<bool> {
        let Self {
            sorted,
            counts_all,
            compact,
            checksum,
            recent,
            previous,
            ..
        } = self;
        sorted.next(&mut |facts: Facts, value: &[u8]| {
            let (main, is_tombstone) = (facts.main as i64, facts.flags & 1 != 0);
            let (key, size) = revision_key(facts.main, facts.sub, is_tombstone);
            let is_old = main <= *compact;
            let counts = !is_old || (*counts_all && !(is_tombstone && main == *compact));
            if counts || (!is_tombstone && facts.flags & REPLACED == 0) {
                *checksum = checksum::extend(checksum::extend(*checksum, &key[..size]), value);
            }
            if main > (*compact).max(1) && main != *previous {
                *recent += 1;
            }
            *previous = main;
            take(&key[..size], value);
        })
    }
}

#[pymethods]
impl SortedRecords {
    fn __iter__(records: Py<Self>) -> Py<Self> {
        records
    }

    fn __next__<'py>(
        &mut self,
        py: Python<'py>,
    ) -> PyResult<Option<(Bound<'py, PyBytes>, Bound<'py, PyBytes>)>> {
        let mut found = None;
        self.next(&mut |key, value| {
            found = Some((PyBytes::new(py, key), PyBytes::new(py, value)))
        })?;
        Ok(found)
    }

    /// The total number of records.
    #[getter]
    fn count(&self) -> u64 {
        self.count
    }

    /// The HashKV of the records read so far.
    #[getter]
    fn hash_kv(&self) -> u32 {
        self.checksum
    }

    /// The number of distinct main revisions after the compact revision among the records read so far.
    #[getter]
    fn recent(&self) -> u64 {
        self.recent
    }
}
