//! Calls Python when something is durable, on a thread of its own, so that the journal's thread never waits for Python's lock.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::journal::watermark::Watermark;

/// A submission, and the function to call when it is durable or has failed.
type Waiting = (u64, Py<PyAny>);

/// The callbacks of one journal, called in the order of their submissions.
pub struct Callbacks {
    sender: Mutex<Option<Sender<Waiting>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Callbacks {
    /// Starts to watch `watermark`.
    pub fn start(watermark: Arc<Watermark>, failure: Arc<Failure>) -> io::Result<Self> {
        let (sender, waiting) = channel();
        let thread = thread::Builder::new()
            .name("callbacks".into())
            .spawn(move || tell(&watermark, &failure, &waiting))?;
        Ok(Self {
            sender: Mutex::new(Some(sender)),
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Calls `done` with None when `submission` is durable, or with the reason why it never will be.
    pub fn add(&self, submission: u64, done: Py<PyAny>) {
        if let Some(sender) = &*lock(&self.sender) {
            let _ = sender.send((submission, done)); // fails only if the thread has ended
        }
    }

    /// Waits until every callback was called. Call it after the journal has ended, without holding Python's lock.
    pub fn close(&self) {
        drop(lock(&self.sender).take());
        if let Some(thread) = lock(&self.thread).take() {
            let _ = thread.join();
        }
    }
}

/// The reason why a journal has failed, converted once by Python's `explain`.
pub struct Failure {
    explain: Py<PyAny>,
    exception: PyOnceLock<Py<PyAny>>,
}

impl Failure {
    /// No failure yet.
    pub fn new(explain: Py<PyAny>) -> Self {
        Self {
            explain,
            exception: PyOnceLock::new(),
        }
    }

    /// The result of `explain` for the failure of `watermark`; None if it has not failed.
    pub fn of(&self, py: Python<'_>, watermark: &Watermark) -> PyResult<Option<Py<PyAny>>> {
        let Some(problem) = watermark.failure() else {
            return Ok(None);
        };
        let exception = self
            .exception
            .get_or_try_init(py, || self.explain.call1(py, (exception(py, problem),)))?;
        Ok(Some(exception.clone_ref(py)))
    }
}

/// The exception that Python raised, or an equivalent one.
fn exception(py: Python<'_>, problem: &io::Error) -> PyErr {
    if let Some(raised) = problem
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<PyErr>())
    {
        return raised.clone_ref(py);
    }
    match problem.raw_os_error() {
        Some(number) => io::Error::from_raw_os_error(number).into(),
        None => io::Error::new(problem.kind(), problem.to_string()).into(),
    }
}

/// Calls all waiting functions in order, until the sender is closed.
fn tell(watermark: &Watermark, failure: &Failure, waiting: &Receiver<Waiting>) {
    let mut next = waiting.recv().ok();
    while let Some((submission, _)) = &next {
        watermark.wait(*submission);
        // None: Python is shutting down, and nobody waits for the callbacks any more.
        let notified = Python::try_attach(|py| -> PyResult<()> {
            while let Some((submission, done)) = next.take() {
                let is_durable = watermark.durable() >= submission;
                if !is_durable && watermark.failure().is_none() {
                    next = Some((submission, done));
                    break;
                }
                let why = if is_durable {
                    None
                } else {
                    failure.of(py, watermark)?
                };
                if let Err(problem) = done.call1(py, (why,)) {
                    watermark.fail(io::Error::other("an internal error in backstay"));
                    problem.write_unraisable(py, None);
                }
                next = waiting.try_recv().ok();
            }
            Ok(())
        });
        if !matches!(notified, Some(Ok(()))) {
            return;
        }
        if next.is_none() {
            next = waiting.recv().ok();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
