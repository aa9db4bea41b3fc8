//! Creates record sorters that spill to temporary files opened by Python.

use std::io::{Error, ErrorKind};

use pyo3::exceptions::PyMemoryError;
use pyo3::{PyErr, PyResult};

use super::descriptors;
use crate::records::external_sort::Sorter;
use crate::records::sort_entry::Order;

/// Creates a sorter that spills to a duplicate of `descriptor`, leaving the original open for Python.
pub fn sorter(order: Order, descriptor: i32, key: [u8; 32], limit: usize) -> PyResult<Sorter> {
    Ok(Sorter::new(
        order,
        descriptors::file(descriptor)?,
        &key,
        limit,
    )?)
}

/// Converts a sorter error to a Python `OSError` or `MemoryError`.
pub fn problem(problem: Error) -> PyErr {
    match problem.kind() {
        ErrorKind::OutOfMemory => PyMemoryError::new_err(()),
        _ => problem.into(),
    }
}
