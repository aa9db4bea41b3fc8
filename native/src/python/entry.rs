//! Python bindings for `log_entry`.

use crate::log_entry;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

/// Encodes the WAL entry for a put request that has no lease or options.
#[pyfunction]
pub fn encode_put<'py>(
    py: Python<'py>,
    key: &[u8],
    value: &[u8],
    number: u64,
) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &log_entry::put(key, value, number))
}

/// Encodes the WAL entry for the protobuf request `body`. `tag` is the protobuf tag of the field for this request type.
#[pyfunction]
pub fn encode_entry<'py>(
    py: Python<'py>,
    tag: u8,
    body: &[u8],
    number: u64,
) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &log_entry::request(tag, body, number))
}
