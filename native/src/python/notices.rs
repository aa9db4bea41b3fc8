//! Converts the gRPC server's notifications to Python tuples, whose first element identifies the type. Notifications
//! cover everything that the server reports to or asks of Python, other than gRPC calls.

use super::call_tuples::Operations;
use crate::wire::Notice;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use std::os::fd::IntoRawFd;

/// Converts a notification to a Python tuple. If the tuple contains a socket, the receiver is responsible for closing
/// it.
pub fn tuple<'py>(
    py: Python<'py>,
    operations: &Operations,
    notice: Notice,
) -> PyResult<Bound<'py, PyTuple>> {
    match notice {
        Notice::Handshake { conn, listener } => ("handshake", conn, listener).into_pyobject(py),
        Notice::Certificate {
            conn,
            listener,
            certificate,
            unverified,
        } => {
            let certificate = PyBytes::new(py, &certificate);
            let signature = unverified.map(|signed| {
                let (message, signature) = (&signed.message, &signed.signature);
                (
                    signed.scheme,
                    PyBytes::new(py, message),
                    PyBytes::new(py, signature),
                )
            });
            ("certificate", conn, listener, certificate, signature).into_pyobject(py)
        }
        Notice::Refused { address, why } => ("refused", address, why).into_pyobject(py),
        Notice::Http1 {
            conn,
            listener,
            socket,
        } => ("http1", conn, listener, socket.into_raw_fd()).into_pyobject(py),
        Notice::TooManyFiles => ("too_many_files",).into_pyobject(py),
        Notice::Durable => ("durable",).into_pyobject(py),
        Notice::JournalFailed => ("journal_failed",).into_pyobject(py),
        Notice::Http1Closed(conn) => ("http1_closed", conn).into_pyobject(py),
        Notice::Reflection(event, stream, body) => {
            stream.event_handled();
            let (event, body) = (operations.event(event), PyBytes::new(py, &body));
            ("reflection", event, stream.number, body).into_pyobject(py)
        }
        Notice::Room(stream) => ("room", stream).into_pyobject(py),
        Notice::Abandoned(stream) => ("abandoned", stream).into_pyobject(py),
        Notice::Slow {
            method,
            took,
            asked,
            answered,
        } => (
            "slow",
            &operations.methods[method],
            took.as_secs_f64(),
            asked,
            answered,
        )
            .into_pyobject(py),
        Notice::Authority(name) => ("authority", String::from_utf8_lossy(&name)).into_pyobject(py),
        Notice::Ended(why) => ("ended", why).into_pyobject(py),
    }
}
