//! Python bindings for `dual_sha256`.

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use super::buffers::bytes_of;
use crate::dual_sha256::TwoDigests;

/// Computes two SHA-256 digests at once, one of a file and one of the same file with its first pages moved to the end.
#[pyclass]
pub struct PagesDigests(Option<TwoDigests>);

#[pymethods]
impl PagesDigests {
    /// Creates a hasher for a file that starts with the pages in `first`.
    #[new]
    fn new(first: Vec<u8>) -> Self {
        Self(Some(TwoDigests::new(first)))
    }

    /// Adds the next pages to both digests.
    fn update(&mut self, py: Python<'_>, pages: PyBuffer<u8>) {
        let (digests, pages) = (&mut self.0, bytes_of(&pages));
        py.detach(|| digests.iter_mut().for_each(|each| each.update(pages)));
    }

    /// Returns both digests. Can be called only once.
    fn finish(&mut self) -> PyResult<([u8; 32], [u8; 32])> {
        let digests = self
            .0
            .take()
            .ok_or_else(|| PyRuntimeError::new_err("the digests were already returned"))?;
        let [whole, turned] = digests.finish();
        Ok((whole, turned))
    }
}
