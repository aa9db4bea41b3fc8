//! Python bindings for `mmap_guard`.

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;

use crate::mmap_guard::Registration;

/// A guard for a memory-mapped file that replaces unreadable pages with zeros instead of letting the process crash.
#[pyclass(frozen)]
pub struct MappedPages(std::sync::Mutex<Option<Registration>>);

#[pymethods]
impl MappedPages {
    /// Registers the memory mapped by `data`. Raises `OSError` if registration fails.
    #[new]
    fn new(data: PyBuffer<u8>) -> PyResult<Self> {
        let registration = Registration::new(data.buf_ptr() as usize, data.len_bytes())?;
        Ok(Self(Some(registration).into()))
    }

    /// Whether any page was unreadable and has been replaced with zeros.
    #[getter]
    fn lacks_pages(&self) -> bool {
        let registration = self
            .0
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner());
        registration.as_ref().is_some_and(Registration::lacks_pages)
    }

    /// Unregisters the mapping. Must be called before the file is unmapped.
    fn release(&self) {
        *self
            .0
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner()) = None;
    }
}
