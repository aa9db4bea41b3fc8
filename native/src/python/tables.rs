//! Batched key lookups in the embedded server's tables, which are Python dictionaries.
//!
//! Building a large response is dominated by CPU cache misses, so these functions prefetch the data before reading it.

use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt, PyList, PyTuple};

/// Returns the latest packed revision of each key in `keys`, considering only revisions below `bound` if it is given.
/// Keys without such a revision are omitted. Each value in `histories` is either a single revision or a sorted list of
/// revisions.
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

/// Returns the keys in `keys` that exist just before revision `bound`. A key exists if its latest record below that
/// revision is a put.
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
            // SAFETY: `packed` is a Python `int`, so the conversion cannot fail.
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
    // Use a binary search, but try the last revision first because most reads are for recent revisions.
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

/// Prefetches the latest records of `keys` into the CPU cache without modifying them. Reading one record causes several
/// consecutive cache misses, and prefetching lets the misses for different keys overlap.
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

/// Looks up each packed revision in `table`, returning `None` for missing records.
pub fn records<'py>(
    packed: &[Bound<'py, PyInt>],
    table: &Bound<'py, PyDict>,
) -> PyResult<Vec<Option<Bound<'py, PyTuple>>>> {
    // The number of cache lines to prefetch for each field: the key, create revision, mod revision, version, value and
    // lease.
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

/// Looks up each of `keys` in `table`. The keys must be `bytes` or `int` objects.
fn look_up<'py, Key>(
    table: &Bound<'py, PyDict>,
    keys: &[Bound<'py, Key>],
) -> PyResult<Vec<Option<Bound<'py, PyAny>>>> {
    let py = table.py();
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        // SAFETY: Both objects are alive and the GIL is held.
        let each = unsafe { ffi::PyDict_GetItemWithError(table.as_ptr(), key.as_ptr()) };
        if each.is_null() && PyErr::occurred(py) {
            return Err(PyErr::fetch(py));
        }
        prefetch(each, 2);
        found.push(each);
    }
    // SAFETY: The dictionary still owns these objects, because comparing `bytes` or `int` keys does not run any code
    // that could modify it.
    let own = |each| unsafe { Bound::from_borrowed_ptr_or_opt(py, each) };
    Ok(found.into_iter().map(own).collect())
}

/// Prefetches `lines` cache lines starting at address `place`. Has no effect on architectures other than x86-64.
fn prefetch(place: *const ffi::PyObject, lines: usize) {
    #[cfg(target_arch = "x86_64")]
    for line in 0..lines {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: A prefetch hint does not dereference the pointer, so any address is valid.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(place.cast::<i8>().wrapping_add(64 * line)) }
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (place, lines);
}
