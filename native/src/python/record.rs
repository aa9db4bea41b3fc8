//! Python bindings for `leaf_record`.

use super::buffers::{bytes_of, content_of};
use super::replies::read_pair;
use super::tables::records;
use super::value_cipher::ValueCipher;
use crate::key_value::KeyValue;
use crate::leaf_record;
use crate::packed_revision::unpack;
use crate::wire::ROW;
use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt};

type Fields<'py> = (Bound<'py, PyBytes>, i64, i64, i64, Bound<'py, PyBytes>, i64);

/// A database file together with an index of the first revision in each leaf page.
struct Leaves {
    file: PyBuffer<u8>,
    page_size: usize,
    starts: PyBuffer<u64>,
    pages: PyBuffer<u64>,
}

impl Leaves {
    fn new(
        file: &Bound<'_, PyAny>,
        page_size: usize,
        starts: PyBuffer<u64>,
        pages: PyBuffer<u64>,
    ) -> PyResult<Self> {
        let file = PyBuffer::<u8>::get(file)?;
        Ok(Self {
            file,
            page_size,
            starts,
            pages,
        })
    }

    fn find(&self, main: u64, sub: u64) -> Option<KeyValue<'_>> {
        let starts = content_of(&self.starts);
        let end = starts.partition_point(|start| *start <= main);
        // A transaction can span several leaf pages.
        let begun = starts[..end]
            .iter()
            .rev()
            .take_while(|start| **start == main);
        let first = end.saturating_sub(1 + begun.count());
        let leaves = content_of(&self.pages).get(first..end)?;
        leaf_record::find(bytes_of(&self.file), leaves, self.page_size, main, sub)
    }

    fn find_packed(&self, packed: u128) -> Option<KeyValue<'_>> {
        let (main, sub, _) = unpack(packed);
        self.find(main, sub)
    }
}

fn fields<'py>(py: Python<'py>, item: KeyValue<'_>) -> Fields<'py> {
    let (key, value) = (PyBytes::new(py, item.key), PyBytes::new(py, item.value));
    (
        key,
        item.create,
        item.modified,
        item.version,
        value,
        item.lease,
    )
}

/// Returns the fields of the put at the given revision, or `None` if the caller must fall back to the Python
/// implementation. `file` is the whole database file, `pages` lists its leaf page numbers and `starts` lists the first
/// revision of each leaf.
#[pyfunction]
pub fn find_record<'py>(
    py: Python<'py>,
    file: &Bound<'py, PyAny>,
    page_size: usize,
    starts: PyBuffer<u64>,
    pages: PyBuffer<u64>,
    main: u64,
    sub: u64,
) -> PyResult<Option<Fields<'py>>> {
    let leaves = Leaves::new(file, page_size, starts, pages)?;
    Ok(leaves.find(main, sub).map(|item| fields(py, item)))
}

/// Like `find_record`, but looks up a list of packed revisions.
#[pyfunction]
pub fn find_records<'py>(
    py: Python<'py>,
    file: &Bound<'py, PyAny>,
    page_size: usize,
    starts: PyBuffer<u64>,
    pages: PyBuffer<u64>,
    packed: Vec<u128>,
) -> PyResult<Vec<Option<Fields<'py>>>> {
    let leaves = Leaves::new(file, page_size, starts, pages)?;
    let found = packed
        .into_iter()
        .map(|packed| leaves.find_packed(packed).map(|item| fields(py, item)));
    Ok(found.collect())
}

/// Like `find_records`, but returns the encoded size of each record.
#[pyfunction]
pub fn record_sizes(
    file: &Bound<'_, PyAny>,
    page_size: usize,
    starts: PyBuffer<u64>,
    pages: PyBuffer<u64>,
    packed: Vec<u128>,
) -> PyResult<Vec<Option<usize>>> {
    let leaves = Leaves::new(file, page_size, starts, pages)?;
    let size = |packed| leaves.find_packed(packed).map(|item| item.length());
    Ok(packed.into_iter().map(size).collect())
}

/// A database file, its page size, and the first revision and page number of each leaf.
type LentLeaves<'py> = (Bound<'py, PyAny>, usize, PyBuffer<u64>, PyBuffer<u64>);

/// Looks up put records by their packed revisions and encodes them as the rows of a range response. Returns `None` if
/// the caller must fall back to the Python implementation.
///
/// The in-memory records (`newer`) are searched before the database file (`leaves`). Encrypted values are decrypted
/// with `ciphers`. If `keys_only` is set, values and leases are omitted.
#[pyfunction]
pub fn encode_found<'py>(
    py: Python<'py>,
    leaves: Option<LentLeaves<'py>>,
    packed: Vec<Bound<'py, PyInt>>,
    newer: &Bound<'py, PyDict>,
    keys_only: bool,
    ciphers: Vec<PyRef<'py, ValueCipher>>,
) -> PyResult<Option<Bound<'py, PyBytes>>> {
    let leaves = leaves
        .map(|(file, page_size, starts, pages)| Leaves::new(&file, page_size, starts, pages))
        .transpose()?;
    let in_memory = records(&packed, newer)?;
    let mut items = Vec::with_capacity(in_memory.len());
    for (revision, item) in packed.iter().zip(&in_memory) {
        let found = match (item, &leaves) {
            (Some(item), _) => Some(read_pair(item)?),
            (None, Some(leaves)) => leaves.find_packed(revision.extract()?),
            (None, None) => None,
        };
        let Some(mut found) = found else {
            return Ok(None);
        };
        if keys_only {
            (found.value, found.lease) = (b"", 0);
        }
        items.push(found);
    }
    let mut encoded = Vec::with_capacity(items.iter().map(KeyValue::field_length).sum());
    for item in items {
        let sealed = |cipher: &&PyRef<'_, ValueCipher>| item.value.starts_with(&cipher.0.label);
        match ciphers.iter().find(sealed) {
            None => item.write_field(&mut encoded, ROW),
            Some(cipher) => {
                if cipher.0.write_opened(item, &mut encoded, ROW).is_none() {
                    return Ok(None);
                }
            }
        }
    }
    Ok(Some(PyBytes::new(py, &encoded)))
}
