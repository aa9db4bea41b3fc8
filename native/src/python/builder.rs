//! Python bindings for `bbolt::builder`.

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyIterator, PyTuple};

use super::buffers::{bytes_of, copied};
use super::points::SortedRecords;
use crate::bbolt::builder::TreeWriter;
use crate::bbolt::page::{self, LEAF};

/// Writes the B+ trees of bbolt buckets. Call `take` to retrieve the written pages.
#[pyclass]
pub struct PageWriter {
    writer: TreeWriter,
}

#[pymethods]
impl PageWriter {
    #[new]
    fn new(page_size: usize, next_page: u64) -> Self {
        Self {
            writer: TreeWriter::new(page_size, next_page),
        }
    }

    /// Starts the next tree from leaf pages that have already been written, and continues allocating at `next_page`.
    /// `leaves` contains the first key and page number of each leaf.
    fn go_on_from(&mut self, leaves: Vec<(Bound<'_, PyBytes>, u64)>, next_page: u64) {
        self.writer.go_on_from(
            leaves.iter().map(|(key, page)| (key.as_bytes(), *page)),
            next_page,
        );
    }

    /// Adds (key, value) pairs until approximately `budget` bytes of pages are buffered. Returns `True` if the iterator
    /// is exhausted, `False` if more pairs may remain, or the offending key if a key cannot be added.
    fn add<'py>(
        &mut self,
        py: Python<'py>,
        items: &Bound<'py, PyIterator>,
        flags: u32,
        budget: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        for item in items {
            let item = item?.cast_into::<PyTuple>()?;
            let (key, value) = (
                item.get_item(0)?.cast_into::<PyBytes>()?,
                item.get_item(1)?.cast_into::<PyBytes>()?,
            );
            if !self.writer.add(key.as_bytes(), value.as_bytes(), flags) {
                return Ok(key.into_any());
            }
            if self.writer.written().len() >= budget {
                return Ok(false.into_pyobject(py)?.to_owned().into_any());
            }
        }
        Ok(true.into_pyobject(py)?.to_owned().into_any())
    }

    /// Copies the elements from the leaf `pages` of another database, stopping at the first page with an unexpected
    /// format or once `budget` bytes are buffered. Returns the number of pages added.
    fn add_leaves(
        &mut self,
        py: Python<'_>,
        data: PyBuffer<u8>,
        page_size: usize,
        pages: Vec<u64>,
        budget: usize,
    ) -> usize {
        let file = bytes_of(&data);
        py.detach(|| {
            let (mut elements, limit) = (Vec::new(), file.len() / page_size);
            let is_added = |number: &&u64| {
                if self.writer.written().len() >= budget {
                    return false;
                }
                let Ok(page) = page::read_header(file, **number, page_size, limit) else {
                    return false;
                };
                let is_known =
                    page.kind == LEAF && page::read_leaf(file, &page, 0, &mut elements).is_ok();
                is_known && self.writer.add_all(file, &elements)
            };
            pages.iter().take_while(is_added).count()
        })
    }

    /// Adds records until approximately `budget` bytes of pages are buffered. Returns `True` if no records remain,
    /// `False` if more may remain, or the offending key if a key cannot be added.
    fn add_sorted<'py>(
        &mut self,
        py: Python<'py>,
        mut records: PyRefMut<'py, SortedRecords>,
        budget: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (writer, records, mut refused) = (&mut self.writer, &mut *records, None);
        let is_done = py.detach(|| {
            while writer.written().len() < budget && refused.is_none() {
                let is_there = records.next(&mut |key, value| {
                    if !writer.add(key, value, 0) {
                        refused = Some(key.to_vec());
                    }
                })?;
                if !is_there {
                    return Ok(true);
                }
            }
            std::io::Result::Ok(false)
        })?;
        match refused {
            Some(key) => Ok(PyBytes::new(py, &key).into_any()),
            None => Ok(is_done.into_pyobject(py)?.to_owned().into_any()),
        }
    }

    /// Finishes the tree and returns its root page number.
    ///
    /// Stops early and returns `None` once about `budget` bytes are buffered. The caller must then drain the buffer
    /// with `take` and call `finish` again.
    fn finish(&mut self, budget: usize) -> Option<u64> {
        self.writer.finish(budget)
    }

    /// Returns the pages written since the last call. Raises `MemoryError` if allocation fails.
    fn take<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        let pages = copied(py, self.writer.written())?;
        self.writer.forget();
        Ok(pages)
    }

    #[getter]
    fn next_page(&self) -> u64 {
        self.writer.next_page()
    }

    /// The number of elements added, excluding buckets. Callers that write elements themselves must update this count.
    #[getter]
    fn item_count(&self) -> u64 {
        self.writer.count
    }

    #[setter]
    fn set_item_count(&mut self, count: u64) {
        self.writer.count = count;
    }

    /// The running CRC-32C that etcd reports as the snapshot hash. Callers that write elements themselves must update
    /// it.
    #[getter]
    fn hash(&self) -> u32 {
        self.writer.hash
    }

    #[setter]
    fn set_hash(&mut self, hash: u32) {
        self.writer.hash = hash;
    }
}
