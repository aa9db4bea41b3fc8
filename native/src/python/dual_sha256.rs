//! Python bindings for `dual_sha256`.

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use super::buffers::bytes_of;
use crate::dual_sha256::TwoDigests;

/// The SHA-256 of a file, and of the same pages with the first ones moved to the end.
#[pyclass]
pub struct PagesDigests(Option<TwoDigests>);

#[pymethods]
impl PagesDigests {
    /// For a file that begins with the pages `first`.
    #[new]
    fn new(first: Vec<u8>) -> Self {
        Self(Some(TwoDigests::new(first)))
    }

    /// Adds the next pages.
    fn update(&mut self, py: Python<'_>, pages: PyBuffer<u8>) {
        let (digests, pages) = (&mut self.0, bytes_of(&pages));
        py.detach(|| digests.iter_mut().for_each(|each| each.update(pages)));
    }

    /// Returns both digests; it can be called only once.
    fn finish(&mut self) -> PyResult<([u8; 32], [u8; 32])> {
        let digests = self
            .0
            .take()
            .ok_or_else(|| PyRuntimeError::new_err("the digests were already returned"))?;
        let [whole, turned] = digests.finish();
        Ok((whole, turned))
    }
}
