//! Encodes the replies to a batch of gRPC calls. Encoding happens while the GIL is held because Python may free the
//! replies afterwards.

use crate::key_value::KeyValue;
use crate::wire::{Answer, Header, Rows, Status, framed, prefix, range_response};
use bytes::Bytes;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyInt, PyList, PyTuple};

/// Messages smaller than this size are concatenated into one buffer so that they do not use more HTTP/2 DATA frames
/// than necessary.
const JOINED_BYTES: usize = 1 << 20;

/// Prepends the gRPC length prefix to a message without copying large `parts`. Each part is freed after it has been
/// sent. Returns an error if the message is too long for the prefix.
pub fn framed_parts(parts: Vec<PyBackedBytes>) -> Result<Vec<Bytes>, Status> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    if u32::try_from(length).is_err() {
        let text = format!("grpc: message too large ({length} bytes)").into();
        return Err(Status { code: 8, text });
    }
    let mut framed = vec![Bytes::copy_from_slice(&prefix(length))];
    let filled = parts.into_iter().filter(|part| !part.is_empty());
    framed.extend(filled.map(Bytes::from_owner));
    if length < JOINED_BYTES {
        framed = vec![framed.concat().into()];
    }
    Ok(framed)
}

/// Converts a reply from the Python request handler, or returns `None` if the handler has deferred its response. A
/// reply can be a revision (for a Put), the parts of a range response, an encoded protobuf message or an error.
pub fn read_reply(header: &Header, reply: &Bound<'_, PyAny>) -> PyResult<Option<Answer>> {
    if let Ok(message) = reply.cast::<PyBytes>() {
        return Ok(Some(Answer::Message(framed(message.as_bytes()))));
    }
    if let Ok(revision) = reply.cast::<PyInt>() {
        return Ok(Some(Answer::Put(revision.extract()?)));
    }
    if reply.is_none() {
        return Ok(None);
    }
    let parts = reply.cast::<PyTuple>()?;
    match parts.len() {
        2 => Ok(Some(Answer::Refusal(read_status(parts)?))),
        4 => {
            let (revision, more, count) = (
                number(parts, 0)?,
                parts.get_item(2)?.is_truthy()?,
                number(parts, 3)?,
            );
            let respond =
                |rows| Answer::Message(range_response(header, revision, &rows, more, count));
            let rows = parts.get_item(1)?;
            if let Ok(encoded) = rows.cast::<PyBytes>() {
                return Ok(Some(respond(Rows::Encoded(encoded.as_bytes()))));
            }
            let rows = rows
                .cast::<PyList>()?
                .iter()
                .map(|row| Ok(row.cast_into::<PyTuple>()?));
            let rows = rows.collect::<PyResult<Vec<_>>>()?;
            let items = rows.iter().map(read_pair).collect::<PyResult<Vec<_>>>()?;
            Ok(Some(respond(Rows::Items(&items))))
        }
        _ => Err(PyTypeError::new_err(
            "the reply has a type that the contract does not define",
        )),
    }
}

/// Converts a (code, message) tuple to a gRPC status.
pub fn read_status(parts: &Bound<'_, PyTuple>) -> PyResult<Status> {
    let (code, text): (u16, String) = parts.extract()?;
    Ok(Status {
        code,
        text: text.into(),
    })
}

/// Converts a key-value record from the tuple form used by the embedded server.
pub fn read_pair<'a>(row: &'a Bound<'_, PyTuple>) -> PyResult<KeyValue<'a>> {
    Ok(KeyValue {
        key: row.get_borrowed_item(0)?.extract()?,
        create: number(row, 1)?,
        modified: number(row, 2)?,
        version: number(row, 3)?,
        value: row.get_borrowed_item(4)?.extract()?,
        lease: number(row, 5)?,
    })
}

fn number(parts: &Bound<'_, PyTuple>, place: usize) -> PyResult<i64> {
    parts.get_borrowed_item(place)?.extract()
}
