//! The Python interface of `mmap_guard`.

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;

use crate::mmap_guard::Registration;

/// The registration of a mapped file: a page that cannot be read is replaced by zeros, and the process continues.
#[pyclass(frozen)]
pub struct MappedPages(std::sync::Mutex<Option<Registration>>);

#[pymethods]
impl MappedPages {
    /// Registers the memory that `data` maps. Raises `OSError`.
    #[new]
    fn new(data: PyBuffer<u8>) -> PyResult<Self> {
        let registration = Registration::new(data.buf_ptr() as usize, data.len_bytes())?;
        Ok(Self(Some(registration).into()))
    }

    /// Whether a page could not be read.
    #[getter]
    fn lacks_pages(&self) -> bool {
        let registration = self
            .0
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner());
        registration.as_ref().is_some_and(Registration::lacks_pages)
    }

    /// Ends the registration. Call it before the file is unmapped.
    fn release(&self) {
        *self
            .0
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner()) = None;
    }
}
