//! Python bindings for `records::last_changes`.

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyList};

use super::buffers::copied;
use crate::records::last_changes;
use crate::records::rows::RowWriter;

/// The frames of a backup data file and the list of deleted keys, as returned by `LastChanges::finish`.
type Finished<'py> = (Bound<'py, PyList>, Bound<'py, PyList>);

/// Finds the most recent change to each key in a series of archive batches.
#[pyclass]
pub struct LastChanges {
    changes: Option<last_changes::LastChanges>,
}

#[pymethods]
impl LastChanges {
    /// Creates a collector that gives up if it needs more than approximately `limit` bytes.
    #[new]
    fn new(limit: usize) -> Self {
        Self {
            changes: Some(last_changes::LastChanges::new(limit)),
        }
    }

    /// Adds the changes from one data file, which must have revisions greater than `after` and at most `end`. `frames`
    /// contains the content and record count of each frame in the file.
    ///
    /// Returns `false` if the data has an unexpected format or the size limit is reached. The caller must then fall
    /// back to the Python implementation.
    fn add_run(
        &mut self,
        py: Python<'_>,
        frames: Vec<(PyBackedBytes, usize)>,
        after: u64,
        end: u64,
    ) -> bool {
        let frames: Vec<_> = frames
            .into_iter()
            .map(|(content, items)| (Bytes::from_owner(content), items))
            .collect();
        let is_added = self.changes.as_mut().is_some_and(|changes| {
            py.detach(|| {
                changes.begin_run();
                frames.iter().all(|(content, items)| {
                    changes.add(content.clone(), *items, after, end).is_ok()
                })
            })
        });
        if !is_added {
            self.changes = None;
        }
        is_added
    }

    /// Returns two lists. The first contains the most recent changes in key order, as frames of approximately `size`
    /// bytes in the format of `RecordRows.next_frame`. The second contains each deleted key with the revision of its
    /// last deletion. Raises `MemoryError` if allocation fails.
    fn finish<'py>(&mut self, py: Python<'py>, size: usize) -> PyResult<Finished<'py>> {
        let all = self.changes.take().into_iter();
        let mut changes: Vec<_> = all
            .flat_map(last_changes::LastChanges::into_changes)
            .collect();
        changes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let (frames, deleted) = (PyList::empty(py), PyList::empty(py));
        let mut frame = RowWriter::default();
        let count = changes.len();
        for (number, (key, change)) in changes.into_iter().enumerate() {
            change.write(&key, &mut frame);
            if change.deleted_at != 0 {
                deleted.append((PyBytes::new(py, &key), change.deleted_at))?;
            }
            if frame.content().len() >= size || number + 1 == count {
                let full = std::mem::take(&mut frame);
                let (content, first) = (copied(py, full.content())?, PyBytes::new(py, &full.first));
                frames.append((content, full.items, full.mains.0, full.mains.1, first))?;
            }
        }
        Ok((frames, deleted))
    }
}
