//! Python bindings for sorting the key-value records of a new full backup.

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::buffers::{bytes_of, copied};
use super::sorters;
use crate::bbolt::Unusual;
use crate::bbolt::page::{self, Element, LEAF};
use crate::records::external_sort::Sorter;
use crate::records::record;
use crate::records::rows::{Row, RowWriter};
use crate::records::sort_entry::Order;
use crate::records::sorted::Sorted;

/// A sorter flag indicating that the record stores the file location of its value instead of the value itself.
const PLACED: u8 = 2;
/// The size in bytes of a stored value location (a start offset and an end offset).
const PLACE: usize = 2 * size_of::<u64>();

/// Sorts the key-value records of a full backup by key.
#[pyclass]
pub struct RecordRows {
    are_placed: bool,
    sorter: Option<Sorter>,
    sorted: Option<Sorted>,
}

enum Problem {
    Unusual,
    File(std::io::Error),
}

impl From<Unusual> for Problem {
    fn from(_: Unusual) -> Self {
        Self::Unusual
    }
}

#[pymethods]
impl RecordRows {
    /// Creates a sorter that spills to the temporary file descriptor `spill`, encrypting the spilled data with `key`.
    ///
    /// If `are_placed` is set, the sorter stores the location of each value in the database file instead of a copy. It
    /// later reads the values in random order, so the file should be in the page cache.
    #[new]
    fn new(spill: i32, key: [u8; 32], limit: usize, are_placed: bool) -> PyResult<Self> {
        Ok(Self {
            are_placed,
            sorter: Some(sorters::sorter(Order::Key, spill, key, limit)?),
            sorted: None,
        })
    }

    /// Distributes the records in the leaf `pages` between two sorters, stopping at the first page with an unexpected
    /// format.
    ///
    /// `kinds` contains one byte per record, starting at index `first`: 0 skips the record, 1 adds it to this sorter
    /// and 2 adds it to the sorter `others`.
    ///
    /// Returns the number of pages read and the next index into `kinds`, or `None` if a record has an unexpected
    /// format. Raises `OSError` on I/O errors.
    #[allow(clippy::too_many_arguments)]
    fn add_leaves(
        &mut self,
        py: Python<'_>,
        data: PyBuffer<u8>,
        page_size: usize,
        pages: Vec<u64>,
        kinds: PyBuffer<u8>,
        first: usize,
        mut others: PyRefMut<'_, Self>,
    ) -> PyResult<Option<(usize, usize)>> {
        let (file, kinds, others) = (bytes_of(&data), bytes_of(&kinds), &mut *others);
        let added = py.detach(|| -> Result<(usize, usize), Problem> {
            let (mut elements, mut place) = (Vec::new(), first);
            for (done, &number) in pages.iter().enumerate() {
                if read_leaf(file, page_size, number, &mut elements).is_err() {
                    return Ok((done, place));
                }
                for each in &elements {
                    match kinds.get(place) {
                        Some(0) => {}
                        Some(1) => self.take(file, each)?,
                        Some(_) => others.take(file, each)?,
                        None => return Err(Problem::Unusual),
                    }
                    place += 1;
                }
            }
            Ok((pages.len(), place))
        });
        match added {
            Ok(added) => Ok(Some(added)),
            Err(Problem::Unusual) => Ok(None),
            Err(Problem::File(problem)) => Err(sorters::problem(problem)),
        }
    }

    /// Adds one record. Returns `False` if the record has an unexpected format, and raises `OSError` on I/O errors.
    fn add(&mut self, key: &[u8], value: &[u8]) -> PyResult<bool> {
        match self.put(key, value, None) {
            Ok(()) => Ok(true),
            Err(Problem::Unusual) => Ok(false),
            Err(Problem::File(problem)) => Err(sorters::problem(problem)),
        }
    }

    /// The number of records added to the sorter. It is 0 once `next_frame` has been called.
    #[getter]
    fn count(&self) -> u64 {
        self.sorter.as_ref().map_or(0, |sorter| sorter.count)
    }

    /// Returns the next frame of approximately `size` bytes, or `None` if no records remain. The frame is a tuple of
    /// its content, record count, lowest revision, highest revision and first key. `data` is the database file that
    /// contains the leaf pages.
    ///
    /// Records cannot be added after the first call. Raises `OSError` on I/O errors.
    fn next_frame<'py>(
        &mut self,
        py: Python<'py>,
        data: PyBuffer<u8>,
        size: usize,
    ) -> PyResult<Option<Frame<'py>>> {
        let (file, mut frame) = (bytes_of(&data), RowWriter::default());
        py.detach(|| -> std::io::Result<()> {
            if let Some(sorter) = self.sorter.take() {
                self.sorted = Some(sorter.finish()?);
            }
            let Some(sorted) = &mut self.sorted else {
                return Ok(());
            };
            let (mut taken, mut is_whole) = (0, true);
            while taken < size {
                let is_there = sorted.next(&mut |facts, value| {
                    let mut row = facts.row(value);
                    if facts.flags & PLACED != 0 {
                        match placed(file, row.rest) {
                            Some(rest) => row.rest = rest,
                            None => is_whole = false,
                        }
                    }
                    taken += row.head.len() + row.rest.len() + 8;
                    frame.add(&row);
                })?;
                if !is_whole {
                    return Err(std::io::Error::other(
                        "the file was truncated while it was read",
                    ));
                }
                if !is_there {
                    break;
                }
            }
            Ok(())
        })?;
        let (content, first) = (copied(py, frame.content())?, PyBytes::new(py, &frame.first));
        Ok(
            (frame.items > 0).then_some((
                content,
                frame.items,
                frame.mains.0,
                frame.mains.1,
                first,
            )),
        )
    }
}

type Frame<'py> = (Bound<'py, PyBytes>, usize, u64, u64, Bound<'py, PyBytes>);

impl RecordRows {
    fn take(&mut self, file: &[u8], element: &Element) -> Result<(), Problem> {
        let (key, value) = (
            &file[element.key..element.value],
            &file[element.value..element.end],
        );
        self.put(key, value, self.are_placed.then_some(element.end))
    }

    /// Adds a record. `end` is the file offset at which its value ends, or `None` if the value must be copied.
    fn put(&mut self, key: &[u8], value: &[u8], end: Option<usize>) -> Result<(), Problem> {
        let sorter = self.sorter.as_mut().ok_or(Problem::Unusual)?;
        let revision = record::read_revision(key)?;
        let (key, rest) = if value.is_empty() {
            (value, value)
        } else {
            record::split_key(value)?
        };
        let place = end
            .filter(|_| rest.len() > PLACE)
            .map(|end| place_of(end - rest.len(), end));
        let row = Row {
            key,
            main: revision.main as u64,
            sub: revision.sub as u64,
            is_tombstone: revision.is_tombstone,
            head: &value[..value.len() - rest.len()],
            rest: place.as_ref().map_or(rest, |place| &place[..]),
        };
        let flags = if place.is_some() { PLACED } else { 0 };
        sorter.add(&row, flags).map_err(Problem::File)
    }
}

fn read_leaf(
    file: &[u8],
    page_size: usize,
    number: u64,
    found: &mut Vec<Element>,
) -> Result<(), Unusual> {
    let page = page::read_header(file, number, page_size, file.len() / page_size)?;
    if page.kind == LEAF {
        page::read_leaf(file, &page, 0, found)
    } else {
        Err(Unusual)
    }
}

fn place_of(start: usize, end: usize) -> [u8; PLACE] {
    let mut place = [0; PLACE];
    place[..8].copy_from_slice(&(start as u64).to_le_bytes());
    place[8..].copy_from_slice(&(end as u64).to_le_bytes());
    place
}

/// Returns the bytes at a stored file location, or `None` if the file has been truncated.
fn placed<'a>(file: &'a [u8], place: &[u8]) -> Option<&'a [u8]> {
    let (start, end) = place.split_first_chunk::<8>()?;
    let end = end.first_chunk::<8>()?;
    file.get(u64::from_le_bytes(*start) as usize..u64::from_le_bytes(*end) as usize)
}
