//! Python bindings for the native gRPC server, which passes batches of calls to Python and receives batches of replies.
//! The Python side is in `server/native/`.

use super::call_tuples::Operations;
use super::journal::Watermark;
use super::notices;
use super::options::{read_kind, read_options};
use super::replies::{framed_parts, read_reply};
use super::store_thread::StoreThread;
use super::tls::PyTlsConfig;
use crate::wire::{
    Answer, Header, ListenerServices, Method, Methods, Names, Output, Server, Shared, Status,
    Stream, cancel, framed, lock, produce,
};
use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict, PyList, PyTuple};
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

/// The native gRPC server, which owns the listening sockets and client connections.
#[pyclass(frozen, module = "backstay._native")]
pub struct Wire {
    shared: Arc<Shared>,
    server: Mutex<Server>,
    store_thread: Mutex<StoreThread>,
    operations: Operations,
}

#[pymethods]
impl Wire {
    /// Creates the server.
    ///
    /// * `methods`: a (path, `Op` member, kind) tuple for each gRPC method.
    /// * `events`: the `Op` members for `OPEN`, `MESSAGE`, `HALF_CLOSE` and `CANCEL`.
    /// * `identity`: the cluster ID, member ID and Raft term.
    /// * `options`: the fields of `Options` by name.
    #[new]
    fn new(
        py: Python<'_>,
        methods: Vec<(String, Py<PyAny>, String)>,
        events: [Py<PyAny>; 4],
        identity: (u64, u64, u64),
        options: &Bound<'_, PyDict>,
        watermark: &Watermark,
    ) -> PyResult<Self> {
        let mut known: Vec<Py<PyAny>> = Vec::new();
        let mut table = Vec::new();
        for (path, op, kind) in methods {
            let place = known
                .iter()
                .position(|each| each.is(&op))
                .unwrap_or(known.len());
            if place == known.len() {
                known.push(op.clone_ref(py));
            }
            table.push((
                path,
                Method {
                    place,
                    kind: read_kind(&kind)?,
                },
            ));
        }
        let header = Header::new(identity.0, identity.1, identity.2);
        let shared = Arc::new(Shared::new(
            read_options(options)?,
            Methods::new(table),
            header,
            watermark.0.clone(),
        )?);
        let server = Mutex::new(Server::new(shared.clone()));
        Ok(Self {
            shared,
            server,
            store_thread: Mutex::default(),
            operations: Operations {
                methods: known,
                events,
            },
        })
    }

    /// Adds a bound socket on which the server will listen after `start`. The server takes ownership of the descriptor.
    #[pyo3(signature = (descriptor, is_unix, serves_grpc, serves_http, tls=None))]
    fn listen(
        &self,
        descriptor: RawFd,
        is_unix: bool,
        serves_grpc: bool,
        serves_http: bool,
        tls: Option<&PyTlsConfig>,
    ) {
        // SAFETY: The caller transfers ownership of an open descriptor that no other code will close.
        let socket = unsafe { OwnedFd::from_raw_fd(descriptor) };
        let mut server = lock(&self.server);
        let listening = ListenerServices {
            place: server.count(),
            serves_grpc,
            serves_http,
        };
        server.add(
            socket,
            is_unix,
            listening,
            tls.map(|config| config.0.clone()),
        );
    }

    /// Replaces the TLS configuration of the listener at index `place` for all future handshakes.
    fn renew(&self, place: usize, tls: &PyTlsConfig) {
        lock(&self.server).renew(place, tls.0.clone());
    }

    /// Starts serving requests.
    fn start(&self) -> PyResult<()> {
        // Keep one Python thread state for the lifetime of the thread, because creating one per call would cost more
        // than handling the call.
        let started = lock(&self.server).start(|work| {
            Python::try_attach(|py| py.detach(work));
        });
        started.map_err(PyOSError::new_err)
    }

    /// Stops accepting new connections and calls.
    fn refuse_new(&self) {
        lock(&self.server).refuse_new();
    }

    /// Shuts down the server. Clients with pending calls receive a "server stopped" error.
    fn finish(&self, py: Python<'_>) {
        let thread = lock(&self.server).finish();
        py.detach(|| thread.map(JoinHandle::join));
    }

    /// A file descriptor that becomes readable when calls are pending.
    #[getter]
    fn calls_descriptor(&self) -> RawFd {
        self.shared.inbox.wakeup.descriptor()
    }

    /// A file descriptor that becomes readable when notifications are pending.
    #[getter]
    fn notices_descriptor(&self) -> RawFd {
        self.shared.notices.wakeup.descriptor()
    }

    /// The number of in-flight calls.
    #[getter]
    fn under_way(&self) -> usize {
        self.shared.inbox.in_flight()
    }

    // --- Batches of calls ---

    /// Resets the readiness of `calls_descriptor`. Must be called before taking calls.
    fn clear_calls_descriptor(&self) {
        self.shared.inbox.wakeup.clear();
    }

    /// Blocks until a call arrives or `seconds` have elapsed.
    fn wait(&self, py: Python<'_>, seconds: f64) {
        py.detach(|| self.shared.inbox.wait(Duration::from_secs_f64(seconds)));
    }

    /// Allows the network thread to handle calls itself, by calling the Python function `answer`, whenever only a few
    /// short calls are pending. This lasts until `reclaim` is called or the function returns anything other than
    /// `True`.
    fn lend(&self, answer: Py<PyAny>) {
        self.shared.inbox.lend(Box::new(move || {
            let call = |py: Python<'_>| answer.call0(py).and_then(|again| again.extract(py));
            matches!(Python::try_attach(call), Some(Ok(true)))
        }));
    }

    /// Stops the network thread from handling calls itself, and waits for any call that it is handling to finish. The
    /// network thread does not run Python code again until the next call to `lend`.
    fn reclaim(&self, py: Python<'_>) {
        py.detach(|| self.shared.inbox.reclaim());
    }

    /// Returns the next batch of at most `limit` calls. After an empty batch, `calls_descriptor` becomes readable when
    /// more calls arrive.
    fn take<'py>(&self, py: Python<'py>, limit: usize) -> PyResult<Bound<'py, PyList>> {
        let inbox = &self.shared.inbox;
        loop {
            let incoming = inbox.take(limit);
            let is_last = incoming.is_empty();
            let calls = lock(&self.store_thread).take(py, inbox, &self.operations, incoming)?;
            // Events for closed streams are dropped, so the batch can be empty while more events are still queued. Try
            // again in that case, because the descriptor will not signal those events a second time.
            if is_last || !calls.is_empty() {
                return Ok(calls);
            }
        }
    }

    /// Buffers Python's replies to the batch of calls that it most recently took from the queue.
    fn reply(&self, replies: &Bound<'_, PyList>) -> PyResult<()> {
        lock(&self.store_thread).reply(&self.shared.header, replies)
    }

    /// Sends all buffered output once the writes up to `submission` are durable.
    fn flush(&self, submission: u64) {
        let outputs = lock(&self.store_thread).take_outputs();
        if !outputs.is_empty() {
            self.shared.outbox.send(submission, outputs);
        }
    }

    // --- Handler output ---

    /// Responds to a call that was deferred by returning `None` as its reply.
    fn answer(&self, number: u64, reply: &Bound<'_, PyAny>) -> PyResult<()> {
        let answer = read_reply(&self.shared.header, reply)?;
        let answer = answer.ok_or_else(|| PyValueError::new_err("the answer must not be None"))?;
        self.add_output(Output::AnswerLater(number, answer));
        Ok(())
    }

    /// Like `answer`, but takes a large message in several parts.
    fn answer_in_parts(&self, number: u64, parts: Vec<PyBackedBytes>) {
        let answer = framed_parts(parts).map_or_else(Answer::Refusal, Answer::Parts);
        self.add_output(Output::AnswerLater(number, answer));
    }

    /// Like `send`, but takes a large message in several parts.
    fn send_in_parts(&self, stream: u64, parts: Vec<PyBackedBytes>) -> usize {
        let Some(stream) = self.stream(stream) else {
            return 0;
        };
        match framed_parts(parts) {
            Ok(parts) => {
                let waiting = stream.will_send(parts.iter().map(|part| part.len()).sum());
                self.add_output(Output::Parts(stream, parts));
                waiting
            }
            Err(status) => {
                self.add_output(Output::Abort(stream, status));
                usize::MAX // Report the stream as full. Otherwise, later messages would be sent with this one missing.
            }
        }
    }

    /// Queues a message on a stream and returns the number of bytes now queued on that stream.
    fn send(&self, stream: u64, body: &Bound<'_, PyBytes>) -> usize {
        let Some(stream) = self.stream(stream) else {
            return 0;
        };
        lock(&self.store_thread).send(stream, body)
    }

    /// Queues the same messages on several streams, and returns the size in bytes of the longest resulting queue. Each
    /// element of `middles` becomes one message, with `start` prepended and `end` appended.
    // The lists are passed by value so that they are converted from Python only once.
    #[allow(clippy::needless_pass_by_value)]
    fn send_all(
        &self,
        streams: Vec<u64>,
        start: &[u8],
        middles: Vec<PyBackedBytes>,
        end: &[u8],
    ) -> usize {
        let known = lock(&self.shared.streams);
        let open = streams.iter().filter_map(|number| known.get(number));
        let open = open.filter(|stream| !stream.is_done());
        lock(&self.store_thread).send_all(open, start, &middles, end)
    }

    /// Requests a notification when all writes up to the next `flush` are durable.
    fn notify_when_durable(&self) {
        self.add_output(Output::Durable);
    }

    /// Returns the number of bytes queued on a stream, or 0 if the stream is unknown, closed or in pull mode.
    fn waiting(&self, stream: u64) -> usize {
        self.stream(stream).map_or(0, |stream| stream.waiting())
    }

    /// Closes a stream with the given status after its queued messages have been sent.
    fn end(&self, stream: u64, code: u16, text: String) {
        if let Some(stream) = self.stream(stream) {
            stream.set_done();
            self.add_output(Output::End(
                stream,
                Status {
                    code,
                    text: text.into(),
                },
            ));
        }
    }

    /// Switches a stream to pull mode, in which its messages are requested one at a time through notifications. Returns
    /// `False` if the stream is unknown, closed or already in pull mode.
    fn produce(&self, stream: u64) -> bool {
        let Some(stream) = produce(&self.shared, stream) else {
            return false;
        };
        self.add_output(Output::Produce(stream));
        true
    }

    /// Supplies the next requested messages for a stream in pull mode, and closes the stream if `status` is given. Can
    /// be called from any thread.
    fn pass_on(&self, stream: u64, bodies: Vec<PyBackedBytes>, status: Option<(u16, String)>) {
        let Some(stream) = lock(&self.shared.streams).get(&stream).cloned() else {
            return;
        };
        let mut outputs = Vec::with_capacity(bodies.len() + 1);
        for body in &bodies {
            let message = framed(body);
            stream.will_send(message.len());
            outputs.push(Output::Message(stream.clone(), message));
        }
        outputs.push(match status {
            None => Output::Produce(stream),
            Some((code, text)) => {
                let text = text.into();
                Output::End(stream, Status { code, text })
            }
        });
        self.shared.outbox.send(0, outputs);
    }

    /// Closes all open streams except those in pull mode. For each stream, the handler receives a cancel event and the
    /// client receives a "server stopped" error.
    fn end_streams(&self) {
        let streams: Vec<_> = lock(&self.shared.streams).values().cloned().collect();
        for stream in streams.into_iter().filter(|stream| !stream.is_done()) {
            self.shared
                .inbox
                .append(&mut cancel(&self.shared, &stream).into_iter().collect());
            self.add_output(Output::End(stream, Status::SERVER_STOPPED));
        }
    }

    // --- Connections ---

    /// Returns the client's address, certificate common name and alternative names, or `None` if the connection is
    /// closed.
    fn peer(&self, conn: u64) -> Option<(String, Option<String>, Vec<String>)> {
        let conn = lock(&self.shared.connections).get(&conn).cloned()?;
        let names = conn.names.get().cloned().unwrap_or_default();
        Some((conn.address.clone(), names.common, names.alternative))
    }

    /// Accepts or rejects a connection in response to a notification, and records the client's identity.
    #[pyo3(signature = (conn, may_go_on, common=None, alternative=Vec::new()))]
    fn decide(&self, conn: u64, may_go_on: bool, common: Option<String>, alternative: Vec<String>) {
        if let Some(conn) = lock(&self.shared.connections).get(&conn).cloned() {
            if common.is_some() || !alternative.is_empty() {
                let _ = conn.names.set(Names {
                    common,
                    alternative,
                });
            }
            conn.decide(may_go_on);
        }
    }

    /// Removes and returns all pending notifications.
    fn notices<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        self.shared
            .notices
            .take()
            .into_iter()
            .map(|each| notices::tuple(py, &self.operations, each))
            .collect()
    }

    // --- Metrics ---

    /// Returns and resets the metrics of each gRPC method that has had traffic. Each tuple contains:
    ///
    /// * the `Op` member
    /// * the number of calls started, messages received and messages sent
    /// * the number of completed calls for each status code
    /// * the histogram and sum of the handling times
    /// * the histogram and sum of the times spent waiting for the journal
    fn take_counts<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        let mut taken = Vec::new();
        for (each, op) in self
            .shared
            .traffic
            .take_methods()
            .into_iter()
            .zip(&self.operations.methods)
        {
            if each.started + each.received + each.sent + each.ended.iter().sum::<u64>() == 0 {
                continue;
            }
            let (handling, held) = (each.handling, each.held);
            let counts = (
                op,
                each.started,
                each.received,
                each.sent,
                each.ended.to_vec(),
                handling.0,
                handling.1.as_secs_f64(),
                held.0.to_vec(),
                held.1.as_secs_f64(),
            );
            taken.push(counts.into_pyobject(py)?);
        }
        Ok(taken)
    }

    /// Returns the number of bytes received from and sent to clients since this method was last called.
    fn take_bytes(&self) -> (u64, u64) {
        self.shared.traffic.take_bytes()
    }

    /// Returns and resets the call counts by call type and client version, as (is stream, version, count) tuples.
    fn take_versions(&self) -> Vec<(bool, String, u64)> {
        let versions = self.shared.traffic.take_versions().into_iter();
        versions
            .map(|(streams, name, calls)| {
                (streams, String::from_utf8_lossy(&name).into_owned(), calls)
            })
            .collect()
    }
}

impl Wire {
    fn add_output(&self, output: Output) {
        lock(&self.store_thread).outputs.push(output);
    }

    /// Returns the stream with the given number, unless it has been closed or switched to pull mode.
    fn stream(&self, number: u64) -> Option<Arc<Stream>> {
        lock(&self.shared.streams)
            .get(&number)
            .filter(|stream| !stream.is_done())
            .cloned()
    }
}
