//! Python bindings for `leaf_heads`.

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};

use super::buffers::{bytes_of, copied};
use crate::leaf_heads::{self, Head};

/// Returns a (packed revision, key, lease) tuple for each record in the leaf `pages` of `file`, along with the number
/// of pages read.
///
/// Leases are reported as 0 unless `with_leases` is set. Reading stops at the first page with an unexpected format.
#[pyfunction]
pub fn read_leaf_heads<'py>(
    py: Python<'py>,
    file: PyBuffer<u8>,
    page_size: usize,
    pages: Vec<u64>,
    with_leases: bool,
) -> PyResult<(Bound<'py, PyList>, usize)> {
    let (found, mut read) = (PyList::empty(py), 0);
    for heads in leaves(bytes_of(&file), page_size, &pages) {
        let lease = |head: &Head<'_>| if with_leases { head.lease() } else { Some(0) };
        let Some(leases) = heads.iter().map(lease).collect::<Option<Vec<_>>>() else {
            break;
        };
        for (head, lease) in heads.iter().zip(leases) {
            found.append((head.packed, PyBytes::new(py, head.key), lease))?;
        }
        read += 1;
    }
    Ok((found, read))
}

/// Like `read_leaf_heads`, but returns a (packed revision, element) tuple for each record and also stops after `budget`
/// bytes.
#[pyfunction]
pub fn read_leaf_elements<'py>(
    py: Python<'py>,
    file: PyBuffer<u8>,
    page_size: usize,
    pages: Vec<u64>,
    budget: usize,
) -> PyResult<(Bound<'py, PyList>, usize)> {
    let (found, mut read, mut size) = (PyList::empty(py), 0, 0);
    for heads in leaves(bytes_of(&file), page_size, &pages) {
        for head in heads {
            let (name, value) = head.element;
            found.append((head.packed, (PyBytes::new(py, name), copied(py, value)?)))?;
            size += value.len();
        }
        read += 1;
        if size >= budget {
            break;
        }
    }
    Ok((found, read))
}

/// Yields the records of each page in `pages`, stopping at the first page with an unexpected format.
fn leaves<'a>(
    file: &'a [u8],
    page_size: usize,
    pages: &[u64],
) -> impl Iterator<Item = Vec<Head<'a>>> {
    pages.iter().map_while(move |&number| {
        let start = usize::try_from(number).ok()?.checked_mul(page_size)?;
        leaf_heads::read(file.get(start..)?, number, page_size)
    })
}
