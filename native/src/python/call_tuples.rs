//! Converts incoming gRPC calls to the tuples defined in `server/calls/contract.py`.

use crate::wire::{Event, Incoming, Request, Stream};
use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

/// The values of Python's `Op` enum, one for each gRPC method and one for each of the four stream events.
pub struct Operations {
    /// The values for the gRPC methods, in method table order.
    pub methods: Vec<Py<PyAny>>,
    /// The values for the stream events `OPEN`, `MESSAGE`, `HALF_CLOSE` and `CANCEL`.
    pub events: [Py<PyAny>; 4],
}

impl Operations {
    /// Converts an incoming call or stream event to a Python tuple.
    pub fn tuple<'py>(
        &self,
        py: Python<'py>,
        incoming: &Incoming,
    ) -> PyResult<Bound<'py, PyTuple>> {
        match incoming {
            Incoming::Call {
                token,
                request,
                waiting,
            } => {
                let (op, conn, token) = (
                    &self.methods[waiting.place()],
                    waiting.conn.number,
                    optional(py, token.as_ref()),
                );
                match request {
                    Request::Range(range) => {
                        let (key, end) = (
                            PyBytes::new(py, &range.key),
                            PyBytes::new(py, &range.range_end),
                        );
                        (
                            op,
                            conn,
                            token,
                            key,
                            end,
                            range.limit,
                            range.revision,
                            range.bits,
                        )
                            .into_pyobject(py)
                    }
                    Request::Put(put) => {
                        let (key, value) =
                            (PyBytes::new(py, &put.key), PyBytes::new(py, &put.value));
                        (op, conn, token, key, value, put.lease, put.bits).into_pyobject(py)
                    }
                    Request::Raw(body, number) => {
                        (op, conn, token, PyBytes::new(py, body), *number).into_pyobject(py)
                    }
                }
            }
            Incoming::Left {
                conn,
                method,
                number,
            } => {
                let (event, op) = (self.event(Event::Cancel), &self.methods[*method]);
                (
                    event,
                    conn.number,
                    py.None(),
                    *number,
                    op,
                    PyBytes::new(py, b""),
                )
                    .into_pyobject(py)
            }
            Incoming::Stream(event, stream, body) => self.stream_tuple(py, *event, stream, body),
        }
    }

    fn stream_tuple<'py>(
        &self,
        py: Python<'py>,
        event: Event,
        stream: &Stream,
        body: &Bytes,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let (event, method) = (self.event(event), &self.methods[stream.method.place]);
        let token = optional(py, stream.token.as_ref());
        (
            event,
            stream.conn.number,
            token,
            stream.number,
            method,
            PyBytes::new(py, body),
        )
            .into_pyobject(py)
    }

    /// Returns the `Op` member for a stream event.
    pub fn event(&self, event: Event) -> &Py<PyAny> {
        &self.events[event as usize]
    }
}

fn optional<'py>(py: Python<'py>, token: Option<&Bytes>) -> Option<Bound<'py, PyBytes>> {
    token.map(|token| PyBytes::new(py, token))
}
