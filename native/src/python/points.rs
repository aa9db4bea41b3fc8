//! Python bindings for `records::merge`: it takes a point's runs, and returns the point's records
//! sorted by revision.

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

/// Merges the runs of a point.
#[pyclass]
pub struct PointMerger {
    merger: Option<Merger>,
    is_unusual: bool,
}

#[pymethods]
impl PointMerger {
    /// Merges `runs` runs; see `Rules` for the other arguments. `spill` is the descriptor of a temporary file, encrypted with
    /// `key`.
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

    /// Merges until it needs the next frame of a run. Returns the index of that run, or None if everything is done or
    /// `is_unusual`. Raises `OSError`.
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

    /// Passes the requested frame, and its number of records; None after the last frame of the run.
    #[pyo3(signature = (content, items=0))]
    fn give(&mut self, content: Option<PyBackedBytes>, items: usize) {
        let frame = content.map(|content| (Bytes::from_owner(content), items));
        let given = self.merger.as_mut().map(|merger| merger.give(frame));
        self.is_unusual |= !matches!(given, Some(Ok(())));
    }

    /// From now on, the point `is_unusual` unless its first `chain` runs alone have its state.
    fn check_state(&mut self, chain: usize) {
        if let Some(merger) = &mut self.merger {
            merger.check_state(chain);
        }
    }

    /// From now on, collects the records of the point for `take_records` and `take_fields`.
    fn start_stream(&mut self) {
        if let Some(merger) = &mut self.merger {
            merger.stream = Some(Vec::new());
        }
    }

    /// (key, main, sub, tombstone, value) of the records since the last call. Raises `MemoryError`.
    fn take_records<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let found = PyList::empty(py);
        for each in self.take_stream() {
            let (key, value) = (PyBytes::new(py, &each.key), copied(py, &each.value)?);
            found.append((key, each.main, each.sub, each.is_tombstone, value))?;
        }
        Ok(found)
    }

    /// Like `take_records`, but gives `RecordFields` of `repository/records.py`, and only of records that have a key. The list
    /// ends before a record with unusual fields, and then `is_unusual` is true.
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

    /// Whether the Python twin has to read this point, because something in it is unusual.
    #[getter]
    fn is_unusual(&self) -> bool {
        self.is_unusual
    }

    /// The digest of the records, as text.
    #[getter]
    fn digest(&self) -> String {
        self.merger
            .as_ref()
            .map_or_else(String::new, |merger| merger.sum.text())
    }

    /// The digest of the state, as text; only after `check_state`.
    #[getter]
    fn state_digest(&self) -> String {
        self.merger
            .as_ref()
            .map_or_else(String::new, |merger| merger.state_sum.text())
    }

    /// The leases that have keys, and 0 if some keys have none.
    #[getter]
    fn leases(&self) -> Vec<i64> {
        self.merger
            .as_ref()
            .map_or_else(Vec::new, |merger| merger.leases.iter().copied().collect())
    }

    /// The number of revisions above the compact one that have a record; only if `until` is 0.
    #[getter]
    fn revisions(&self) -> usize {
        self.merger
            .as_ref()
            .map_or(0, |merger| merger.revisions.len())
    }

    /// The records, for a store that was compacted at `compact`. Afterwards the merger is empty.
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

/// The elements of bucket `key` in order, which can be read once, and data collected while reading.
#[pyclass]
pub struct SortedRecords {
    sorted: Sorted,
    count: u64,
    /// The number of keys that exist at the last revision.
    #[pyo3(get)]
    keys: u64,
    counts_all: bool,
    compact: i64,
    checksum: u32,
    recent: u64,
    previous: i64,
}

impl SortedRecords {
    /// Passes the next element to `take`; returns false if there is none.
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

    /// The number of records.
    #[getter]
    fn count(&self) -> u64 {
        self.count
    }

    /// The HashKV of the records that were read so far.
    #[getter]
    fn hash_kv(&self) -> u32 {
        self.checksum
    }

    /// The number of different main revisions above the compact revision, in the records that were read so far.
    #[getter]
    fn recent(&self) -> u64 {
        self.recent
    }
}
