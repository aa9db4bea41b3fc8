//! Looks up many keys at once in the store's tables, which are Python dictionaries.
//!
//! A long answer spends nearly all its time waiting for memory that is not in any cache. So the processor is told to prefetch
//! the data before it is read.

use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt, PyList, PyTuple};

/// The newest packed revision of each of `keys`, below `bound` if there is one. Keys that have none are left out. A history is
/// one revision or a sorted list of revisions.
#[pyfunction]
pub fn newest_of<'py>(
    keys: Vec<Bound<'py, PyBytes>>,
    histories: &Bound<'py, PyDict>,
    bound: Option<&Bound<'py, PyInt>>,
) -> PyResult<Vec<Bound<'py, PyAny>>> {
    let found = look_up(histories, &keys)?.into_iter().flatten();
    found
        .filter_map(|history| newest_below(history, bound).transpose())
        .collect()
}

/// Those of `keys` whose newest record below `bound` is a put.
#[pyfunction]
pub fn live_keys<'py>(
    keys: Vec<Bound<'py, PyBytes>>,
    histories: &Bound<'py, PyDict>,
    bound: &Bound<'py, PyInt>,
) -> PyResult<Vec<Bound<'py, PyBytes>>> {
    let found = look_up(histories, &keys)?;
    let mut live = Vec::with_capacity(keys.len());
    for (key, history) in keys.into_iter().zip(found) {
        let Some(history) = history else { continue };
        if let Some(packed) = newest_below(history, Some(bound))? {
            let packed = packed.cast_into::<PyInt>()?;
            // SAFETY: `packed` is a number, so the call cannot fail.
            if unsafe { ffi::PyLong_AsUnsignedLongMask(packed.as_ptr()) } & 1 == 0 {
                live.push(key);
            }
        }
    }
    Ok(live)
}

fn newest_below<'py>(
    history: Bound<'py, PyAny>,
    bound: Option<&Bound<'py, PyInt>>,
) -> PyResult<Option<Bound<'py, PyAny>>> {
    let is_below = |packed: &Bound<'py, PyAny>| bound.map_or(Ok(true), |bound| packed.lt(bound));
    let Ok(revisions) = history.cast::<PyList>() else {
        return Ok(is_below(&history)?.then_some(history));
    };
    // A binary search that tries the last revision first, because most reads are recent.
    let (mut low, mut high, mut newest) = (0, revisions.len(), None);
    let mut middle = high.saturating_sub(1);
    while low < high {
        let packed = revisions.get_item(middle)?;
        if is_below(&packed)? {
            (low, newest) = (middle + 1, Some(packed));
        } else {
            high = middle;
        }
        middle = (low + high) / 2;
    }
    Ok(newest)
}

/// Loads the newest records of `keys` into the processor's caches, and changes nothing. Reading one record waits for memory
/// several times in a row; here the waits of all keys overlap.
#[pyfunction]
pub fn prefetch_records<'py>(
    keys: Vec<Bound<'py, PyBytes>>,
    histories: &Bound<'py, PyDict>,
    table: &Bound<'py, PyDict>,
) -> PyResult<()> {
    let newest = newest_of(keys, histories, None)?.into_iter();
    let packed = newest.map(|each| Ok(each.cast_into::<PyInt>()?));
    records(&packed.collect::<PyResult<Vec<_>>>()?, table).map(drop)
}

/// The record in `table` for each packed revision, or None.
pub fn records<'py>(
    packed: &[Bound<'py, PyInt>],
    table: &Bound<'py, PyDict>,
) -> PyResult<Vec<Option<Bound<'py, PyTuple>>>> {
    // How many cache lines to load of each field: the key, three numbers, the value, and the lease.
    const LINES: [usize; 6] = [2, 1, 1, 1, 4, 1];
    let found = look_up(table, packed)?.into_iter();
    let records = found.map(|record| Ok(record.map(Bound::cast_into::<PyTuple>).transpose()?));
    let records = records.collect::<PyResult<Vec<_>>>()?;
    for record in records.iter().flatten() {
        for (place, lines) in LINES.into_iter().enumerate() {
            prefetch(record.get_borrowed_item(place)?.as_ptr(), lines);
        }
    }
    Ok(records)
}

/// The values in `table` for each of `keys`, which are bytes or numbers.
fn look_up<'py, Key>(
    table: &Bound<'py, PyDict>,
    keys: &[Bound<'py, Key>],
) -> PyResult<Vec<Option<Bound<'py, PyAny>>>> {
    let py = table.py();
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        // SAFETY: both objects exist, and Python's lock is held.
        let each = unsafe { ffi::PyDict_GetItemWithError(table.as_ptr(), key.as_ptr()) };
        if each.is_null() && PyErr::occurred(py) {
            return Err(PyErr::fetch(py));
        }
        prefetch(each, 2);
        found.push(each);
    }
    // SAFETY: the table still holds the objects, because comparing bytes or numbers runs no code that could change it.
    let own = |each| unsafe { Bound::from_borrowed_ptr_or_opt(py, each) };
    Ok(found.into_iter().map(own).collect())
}

/// Makes the processor prefetch the first cache lines at `place` in the background.
fn prefetch(place: *const ffi::PyObject, lines: usize) {
    #[cfg(target_arch = "x86_64")]
    for line in 0..lines {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: a prefetch hint accesses no data, so any address is allowed.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(place.cast::<i8>().wrapping_add(64 * line)) }
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (place, lines);
}
