//! Python bindings for `record_leaves`.

use super::replies::read_pair;
use crate::record_leaves::{Leaves, Record};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};

/// Encodes a batch of records as leaf pages. Returns the pages, the first revision and page number of each page, and
/// the index of the next row.
///
/// Each row is a (packed revision, `KeyValue`) tuple. The batch starts at `rows[start]` and ends once the pages total
/// `enough` bytes or `page_size / 16` rows have been read. Only full pages are returned, except for the page that
/// contains the very last row.
#[pyfunction]
#[allow(clippy::type_complexity)] // The return type is described in the doc comment.
pub fn encode_record_leaves<'py>(
    py: Python<'py>,
    rows: &Bound<'py, PyList>,
    start: usize,
    next_page: u64,
    page_size: usize,
    enough: usize,
) -> PyResult<(Bound<'py, PyBytes>, Vec<(Bound<'py, PyBytes>, u64)>, usize)> {
    // Each record takes more than 32 bytes, so `page_size / 16` records always fill at least one leaf page.
    let end = rows.len().min(start + page_size / 16);
    let chosen = (start..end)
        .map(|place| read_row(&rows.get_item(place)?))
        .collect::<PyResult<Vec<_>>>()?;
    let mut leaves = Leaves::new(next_page, page_size);
    let mut next = start;
    for (packed, item) in &chosen {
        let record = Record::new(*packed, read_pair(item)?);
        let waiting = leaves.add(record);
        next += 1;
        if leaves.pages.len() >= enough {
            next -= waiting;
            break;
        }
        if next == end && end < rows.len() {
            next -= waiting;
        }
    }
    if next == rows.len() {
        leaves.finish();
    }
    let places = leaves.places.iter();
    let places = places.map(|(name, number)| (PyBytes::new(py, name), *number));
    Ok((PyBytes::new(py, &leaves.pages), places.collect(), next))
}

/// Splits a row into its packed revision and `KeyValue` tuple.
pub fn read_row<'py>(row: &Bound<'py, PyAny>) -> PyResult<(u128, Bound<'py, PyTuple>)> {
    let row = row.cast::<PyTuple>()?;
    let item = row.get_item(1)?.cast_into::<PyTuple>()?;
    Ok((row.get_borrowed_item(0)?.extract()?, item))
}
