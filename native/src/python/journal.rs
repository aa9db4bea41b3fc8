//! Python bindings for the journal.

use std::io;
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::callbacks::{Callbacks, Failure};
use super::segments::{LocalSegments, PythonSegments};
use crate::journal::frames::{Kind, State};
use crate::journal::group_commit::{Start, Writer};
use crate::journal::timings::Histogram;
use crate::journal::watermark;

/// A histogram as a tuple of the per-bucket counts and the sum in seconds.
type Buckets = (Vec<u64>, f64);

/// The durability watermark, which is passed to the Rust code that responds to clients. Tests that mock the journal can
/// advance it manually.
#[pyclass(frozen, module = "backstay._native")]
#[derive(Default)]
pub struct Watermark(pub Arc<watermark::Watermark>);

#[pymethods]
impl Watermark {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    /// The sequence number of the latest submission.
    #[getter]
    fn submitted(&self) -> u64 {
        self.0.submitted()
    }

    /// The sequence number up to which all submissions are durable.
    #[getter]
    fn durable(&self) -> u64 {
        self.0.durable()
    }

    /// Allocates and returns the sequence number for a new submission. Intended for mock journals.
    fn submit(&self) -> u64 {
        self.0.submit()
    }

    /// Marks all submissions up to `submission` as durable. Intended for mock journals.
    fn reach(&self, submission: u64) {
        self.0.reach(submission);
    }

    /// Marks the journal as failed. Intended for mock journals.
    fn fail(&self, why: String) {
        self.0.fail(io::Error::other(why));
    }
}

/// The WAL writer. See the Python protocol `LogWriter` for type annotations and method documentation.
#[pyclass(frozen, module = "backstay._native")]
pub struct LogWriter {
    writer: Writer,
    failure: Arc<Failure>,
    callbacks: Callbacks,
}

#[pymethods]
impl LogWriter {
    #[new]
    #[pyo3(signature = (segments, explain, bounds, *, offset, checksum, metadata, term, vote, commit, last_index, segment_size))]
    #[allow(clippy::too_many_arguments)] // The arguments are mostly plain numbers, and there is only one caller.
    fn new(
        segments: Bound<'_, PyAny>,
        explain: Py<PyAny>,
        bounds: Vec<f64>,
        offset: u64,
        checksum: u32,
        metadata: Vec<u8>,
        term: u64,
        vote: u64,
        commit: u64,
        last_index: u64,
        segment_size: u64,
    ) -> PyResult<Self> {
        let state = State { term, vote, commit };
        let start = Start {
            offset,
            checksum,
            metadata,
            state,
            last_index,
            segment_size,
        };
        let writer = if segments.getattr("is_local")?.extract()? {
            Writer::start(LocalSegments::open(&segments)?, start, bounds)?
        } else {
            Writer::start(PythonSegments(segments.unbind()), start, bounds)?
        };
        let failure = Arc::new(Failure::new(explain));
        let callbacks = Callbacks::start(writer.watermark().clone(), failure.clone())?;
        Ok(Self {
            writer,
            failure,
            callbacks,
        })
    }

    #[getter]
    fn watermark(&self) -> Watermark {
        Watermark(self.writer.watermark().clone())
    }

    #[getter]
    fn failure(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        self.failure.of(py, self.writer.watermark())
    }

    #[getter]
    fn last_index(&self) -> u64 {
        self.writer.last_index()
    }

    /// The number of bytes written, followed by the write and sync latency histograms as (counts, total seconds)
    /// tuples.
    #[getter]
    fn timings(&self) -> (u64, Buckets, Buckets) {
        let totals = self.writer.timings().totals();
        let both = |each: Histogram| (each.counts, each.total);
        (totals.written, both(totals.writes), both(totals.syncs))
    }

    fn submit(
        &self,
        py: Python<'_>,
        entries: Vec<Bound<'_, PyBytes>>,
        done: Option<Py<PyAny>>,
    ) -> PyResult<u64> {
        self.check_failure(py)?;
        // Configuration changes are passed as a subclass of `bytes`, which distinguishes them from normal requests.
        let kind = |data: &Bound<'_, PyBytes>| {
            if data.is_exact_instance_of::<PyBytes>() {
                Kind::Normal
            } else {
                Kind::ConfChange
            }
        };
        let (index, submission) = self
            .writer
            .submit(entries.iter().map(|data| (kind(data), data.as_bytes())));
        if let Some(done) = done {
            self.callbacks.add(submission, done);
        }
        Ok(index)
    }

    fn note_snapshot(&self, py: Python<'_>, snapshot: &[u8]) -> PyResult<()> {
        self.check_failure(py)?;
        self.writer.note_snapshot(snapshot);
        Ok(())
    }

    fn begin_segment(&self, py: Python<'_>) -> PyResult<()> {
        self.check_failure(py)?;
        self.writer.begin_segment();
        Ok(())
    }

    fn flush(&self, py: Python<'_>) -> PyResult<()> {
        let watermark = self.writer.watermark();
        let submitted = watermark.submitted();
        if py.detach(|| watermark.wait(submitted)) {
            Ok(())
        } else {
            self.check_failure(py)
        }
    }

    fn close(&self, py: Python<'_>) {
        py.detach(|| {
            self.writer.close();
            self.callbacks.close();
        });
    }
}

impl LogWriter {
    fn check_failure(&self, py: Python<'_>) -> PyResult<()> {
        match self.failure(py)? {
            Some(failure) => Err(PyErr::from_value(failure.into_bound(py))),
            None => Ok(()),
        }
    }
}
