//! Python bindings for the wire, which gives Python lists of calls and takes lists of replies. The Python code is in
//! `server/native/`.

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

/// The server's sockets.
#[pyclass(frozen, module = "backstay._native")]
pub struct Wire {
    shared: Arc<Shared>,
    server: Mutex<Server>,
    store_thread: Mutex<StoreThread>,
    operations: Operations,
}

#[pymethods]
impl Wire {
    /// `methods` are (path, member of `Op`, kind); `events` are the members for OPEN, MESSAGE, HALF_CLOSE and CANCEL;
    /// `identity` is the cluster id, the member id and the term; `options` has the fields of `Options` by name.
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

    /// Adds a bound socket, on which the server listens after `start`. From now on, the wire owns the descriptor.
    #[pyo3(signature = (descriptor, is_unix, serves_grpc, serves_http, tls=None))]
    fn listen(
        &self,
        descriptor: RawFd,
        is_unix: bool,
        serves_grpc: bool,
        serves_http: bool,
        tls: Option<&PyTlsConfig>,
    ) {
        // SAFETY: the caller passes ownership of an open descriptor that no other code closes.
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

    /// Uses `tls` for all later handshakes of the listener with the index `place`.
    fn renew(&self, place: usize, tls: &PyTlsConfig) {
        lock(&self.server).renew(place, tls.0.clone());
    }

    /// Starts to serve.
    fn start(&self) -> PyResult<()> {
        // The thread keeps one thread state of Python. A new one for each call that it answers would cost more than the call.
        let started = lock(&self.server).start(|work| {
            Python::try_attach(|py| py.detach(work));
        });
        started.map_err(PyOSError::new_err)
    }

    /// Accepts no new connections and no new calls.
    fn refuse_new(&self) {
        lock(&self.server).refuse_new();
    }

    /// Stops everything. Waiting clients get the error that the server has stopped.
    fn finish(&self, py: Python<'_>) {
        let thread = lock(&self.server).finish();
        py.detach(|| thread.map(JoinHandle::join));
    }

    /// A descriptor that is readable when there are calls to take.
    #[getter]
    fn calls_descriptor(&self) -> RawFd {
        self.shared.inbox.wakeup.descriptor()
    }

    /// A descriptor that is readable when there are notices to take.
    #[getter]
    fn notices_descriptor(&self) -> RawFd {
        self.shared.notices.wakeup.descriptor()
    }

    /// The number of calls that are in progress.
    #[getter]
    fn under_way(&self) -> usize {
        self.shared.inbox.in_flight()
    }

    // --- lists ---

    /// Makes `calls_descriptor` unreadable. Call it before taking calls.
    fn clear_calls_descriptor(&self) {
        self.shared.inbox.wakeup.clear();
    }

    /// Returns when a call has arrived, or after `seconds`.
    fn wait(&self, py: Python<'_>, seconds: f64) {
        py.detach(|| self.shared.inbox.wait(Duration::from_secs_f64(seconds)));
    }

    /// Until `reclaim`, the wire's thread calls `answer` whenever a few short calls wait, as long as it returns True.
    fn lend(&self, answer: Py<PyAny>) {
        self.shared.inbox.lend(Box::new(move || {
            let call = |py: Python<'_>| answer.call0(py).and_then(|again| again.extract(py));
            matches!(Python::try_attach(call), Some(Ok(true)))
        }));
    }

    /// Returns when the wire's thread runs no Python, and will not until `lend`.
    fn reclaim(&self, py: Python<'_>) {
        py.detach(|| self.shared.inbox.reclaim());
    }

    /// The next list of at most `limit` calls. After an empty list, `calls_descriptor` signals the next one.
    fn take<'py>(&self, py: Python<'py>, limit: usize) -> PyResult<Bound<'py, PyList>> {
        let inbox = &self.shared.inbox;
        loop {
            let incoming = inbox.take(limit);
            let is_last = incoming.is_empty();
            let calls = lock(&self.store_thread).take(py, inbox, &self.operations, incoming)?;
            // Otherwise all events were for streams that have ended. An empty list must not be returned then, because the
            // descriptor would not signal again.
            if is_last || !calls.is_empty() {
                return Ok(calls);
            }
        }
    }

    /// Adds the replies to the list of calls that was taken last.
    fn reply(&self, replies: &Bound<'_, PyList>) -> PyResult<()> {
        lock(&self.store_thread).reply(&self.shared.header, replies)
    }

    /// Sends all output once everything up to `submission` is durable.
    fn flush(&self, submission: u64) {
        let outputs = lock(&self.store_thread).take_outputs();
        if !outputs.is_empty() {
            self.shared.outbox.send(submission, outputs);
        }
    }

    // --- output of the handler ---

    /// Answers a call whose reply was None.
    fn answer(&self, number: u64, reply: &Bound<'_, PyAny>) -> PyResult<()> {
        let answer = read_reply(&self.shared.header, reply)?;
        let answer = answer.ok_or_else(|| PyValueError::new_err("the answer must not be None"))?;
        self.add_output(Output::AnswerLater(number, answer));
        Ok(())
    }

    /// Like `answer`, for a large message.
    fn answer_in_parts(&self, number: u64, parts: Vec<PyBackedBytes>) {
        let answer = framed_parts(parts).map_or_else(Answer::Refusal, Answer::Parts);
        self.add_output(Output::AnswerLater(number, answer));
    }

    /// Like `send`, for a large message.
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
                usize::MAX // no later message may take its place
            }
        }
    }

    /// Adds a message to a stream; returns how many bytes are now waiting on it.
    fn send(&self, stream: u64, body: &Bound<'_, PyBytes>) -> usize {
        let Some(stream) = self.stream(stream) else {
            return 0;
        };
        lock(&self.store_thread).send(stream, body)
    }

    /// Adds the same messages to several streams: one for each of `middles`, with `start` before it and `end` after it. Returns
    /// the largest number of bytes that now wait on one of the streams.
    #[allow(clippy::needless_pass_by_value)] // this converts the lists only once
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

    /// Requests a notice when everything up to the next `flush` is durable.
    fn tell_when_durable(&self) {
        self.add_output(Output::Durable);
    }

    /// The number of bytes waiting on a stream; 0 for unknown streams.
    fn waiting(&self, stream: u64) -> usize {
        self.stream(stream).map_or(0, |stream| stream.waiting())
    }

    /// Ends a stream after the messages that were already sent on it.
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

    /// From now on, notices request the stream's messages one by one. Returns False if the stream does not exist.
    fn produce(&self, stream: u64) -> bool {
        let Some(stream) = produce(&self.shared, stream) else {
            return false;
        };
        self.add_output(Output::Produce(stream));
        true
    }

    /// Passes the next requested messages; with a status, they are the last ones. Any thread may call this.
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

    /// Ends every open stream: the store gets a cancel event, and the client an error that the server has stopped.
    fn end_streams(&self) {
        let streams: Vec<_> = lock(&self.shared.streams).values().cloned().collect();
        for stream in streams.into_iter().filter(|stream| !stream.is_done()) {
            self.shared
                .inbox
                .append(&mut cancel(&self.shared, &stream).into_iter().collect());
            self.add_output(Output::End(stream, Status::SERVER_STOPPED));
        }
    }

    // --- connections ---

    /// The client of a connection: address, common name, other names; None if it has closed.
    fn peer(&self, conn: u64) -> Option<(String, Option<String>, Vec<String>)> {
        let conn = lock(&self.shared.connections).get(&conn).cloned()?;
        let names = conn.names.get().cloned().unwrap_or_default();
        Some((conn.address.clone(), names.common, names.alternative))
    }

    /// Answers a notice about a connection: whether it may continue, and the client's identity.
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

    /// All waiting notices.
    fn notices<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        self.shared
            .notices
            .take()
            .into_iter()
            .map(|each| notices::tuple(py, &self.operations, each))
            .collect()
    }

    // --- counts ---

    /// The counts since the last call, for methods that were called: (op, started, received, sent, ended by status, histogram
    /// of durations, their sum, histogram of waits for the journal, their sum).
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

    /// The number of bytes received from clients and sent to them since the last call.
    fn take_bytes(&self) -> (u64, u64) {
        self.shared.traffic.take_bytes()
    }

    /// The number of calls since the last time, by kind and version of the client: (whether they are streams, version, number).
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

    /// A stream that the store has not ended.
    fn stream(&self, number: u64) -> Option<Arc<Stream>> {
        lock(&self.shared.streams)
            .get(&number)
            .filter(|stream| !stream.is_done())
            .cloned()
    }
}
