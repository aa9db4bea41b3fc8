//! Parses the gRPC method types and server limits passed from Python.

use crate::wire::{Kind, Options};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use std::time::Duration;

/// Parses the name of a gRPC method type.
pub fn read_kind(name: &str) -> PyResult<Kind> {
    Ok(match name {
        "range" => Kind::Range,
        "put" => Kind::Put,
        "unary" => Kind::Unary,
        "server_stream" => Kind::ServerStream,
        "bidi_stream" => Kind::BidiStream,
        "reflection" => Kind::Reflection,
        _ => {
            return Err(PyValueError::new_err(format!(
                "unknown kind of method: {name}"
            )));
        }
    })
}

/// Reads the server options from a Python dict. All options are required.
pub fn read_options(given: &Bound<'_, PyDict>) -> PyResult<Options> {
    let item = |name: &str| {
        given
            .get_item(name)?
            .ok_or_else(|| PyValueError::new_err(format!("{name} is missing")))
    };
    let size = |name: &str| item(name)?.extract::<usize>();
    let seconds = |name: &str| -> PyResult<Option<Duration>> {
        let seconds: f64 = item(name)?.extract()?;
        Ok((seconds > 0.0).then(|| Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)))
    };
    let bounds: Vec<f64> = item("handling_bounds")?.extract()?;
    Ok(Options {
        highest_file: item("highest_file")?.extract()?,
        message_bytes: size("message_bytes")?,
        longest_range: item("longest_range")?.extract()?,
        streams: item("streams")?.extract()?,
        header_bytes: item("header_bytes")?.extract()?,
        waiting_calls: size("waiting_calls")?,
        waiting_bytes: size("waiting_bytes")?,
        unread_bytes: size("unread_bytes")?,
        undelivered_bytes: size("undelivered_bytes")?,
        handshake: seconds("handshake_seconds")?.unwrap_or_default(),
        first_byte_timeout: seconds("silence_seconds")?.unwrap_or_default(),
        keepalive: seconds("keepalive_seconds")?,
        keepalive_answer: seconds("keepalive_answer_seconds")?
            .unwrap_or(Duration::from_secs(u32::MAX.into())),
        keepalive_least: seconds("keepalive_least_seconds")?,
        slow: seconds("slow_seconds")?.unwrap_or_default(),
        tells_authority: item("tells_authority")?.extract()?,
        first_number: item("first_number")?.extract()?,
        handling_bounds: bounds.into_iter().map(Duration::from_secs_f64).collect(),
    })
}
