//! Encodes watch events for clients. The Python implementation in `src/backstay/server/handler/watch_messages.py` also
//! documents the format.

use super::replies::read_pair;
use crate::protobuf::{varint_length, write_varint};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

const EVENT: u8 = 0x5a;
const DELETION: &[u8] = b"\x08\x01";
const SHOWN: u8 = 2;
const BEFORE: u8 = 3;

/// Encodes a sequence of watch events. Each event is a tuple of a deletion flag, the key-value record to report and the
/// previous record (or `None`).
#[pyfunction]
pub fn encode_events<'py>(
    py: Python<'py>,
    events: &Bound<'py, PyTuple>,
) -> PyResult<Bound<'py, PyBytes>> {
    let mut encoded = Vec::new();
    for event in events {
        let (is_deletion, shown, before): (bool, Bound<'_, PyTuple>, Option<Bound<'_, PyTuple>>) =
            event.extract()?;
        let kind = if is_deletion { DELETION } else { b"" };
        let shown = read_pair(&shown)?;
        let before = before.as_ref().map(read_pair).transpose()?;
        let of_before = before.map_or(0, |item| item.field_length());
        let length = kind.len() + shown.field_length() + of_before;
        encoded.reserve(1 + varint_length(length as u64) + length);
        encoded.push(EVENT);
        write_varint(&mut encoded, length as u64);
        encoded.extend_from_slice(kind);
        shown.write_field(&mut encoded, SHOWN);
        if let Some(before) = before {
            before.write_field(&mut encoded, BEFORE);
        }
    }
    Ok(PyBytes::new(py, &encoded))
}
