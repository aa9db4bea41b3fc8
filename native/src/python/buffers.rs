//! Helpers for reading Python buffers, such as `bytes` objects and memory-mapped files, and for converting results to
//! Python objects.

use pyo3::buffer::{Element, PyBuffer};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

/// Borrows the contents of `buffer` as a byte slice.
pub fn bytes_of(buffer: &PyBuffer<u8>) -> &[u8] {
    content_of(buffer)
}

/// Borrows the contents of `buffer` as a typed slice.
pub fn content_of<T: Element>(buffer: &PyBuffer<T>) -> &[T] {
    if buffer.item_count() == 0 {
        return &[];
    }
    // SAFETY: The buffer is contiguous and outlives the borrow. No code in this process writes to it while it is being
    // read (arrays grow only while the GIL is held). If another process writes to a mapped file, the data may be wrong,
    // but every offset in the data is checked before use.
    unsafe { std::slice::from_raw_parts(buffer.buf_ptr().cast(), buffer.item_count()) }
}

/// Copies `data` into a Python `bytes` object. Raises `MemoryError` if allocation fails, whereas `PyBytes::new` would
/// panic.
pub fn copied<'py>(py: Python<'py>, data: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    let size = data.len() as pyo3::ffi::Py_ssize_t;
    // SAFETY: `data` is valid for `size` bytes. The call returns either a new `bytes` object or null with an exception
    // set.
    unsafe {
        let made = pyo3::ffi::PyBytes_FromStringAndSize(data.as_ptr().cast(), size);
        Ok(Bound::from_owned_ptr_or_err(py, made)?.cast_into_unchecked())
    }
}
