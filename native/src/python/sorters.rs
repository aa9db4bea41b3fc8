//! Sorters of records with temporary files that Python has opened.

use std::io::{Error, ErrorKind};

use pyo3::exceptions::PyMemoryError;
use pyo3::{PyErr, PyResult};

use super::descriptors;
use crate::records::external_sort::Sorter;
use crate::records::sort_entry::Order;

/// A sorter that uses the file of `descriptor`, which stays open for Python.
pub fn sorter(order: Order, descriptor: i32, key: [u8; 32], limit: usize) -> PyResult<Sorter> {
    Ok(Sorter::new(
        order,
        descriptors::file(descriptor)?,
        &key,
        limit,
    )?)
}

/// The error of a sorter for Python: `OSError`, or `MemoryError`.
pub fn problem(problem: Error) -> PyErr {
    match problem.kind() {
        ErrorKind::OutOfMemory => PyMemoryError::new_err(()),
        _ => problem.into(),
    }
}
