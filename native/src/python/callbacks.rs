//! Runs Python callbacks when writes become durable. The callbacks run on a dedicated thread so that the journal thread
//! never waits for the GIL.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::journal::watermark::Watermark;

/// A submission's sequence number and the callback to invoke when the submission becomes durable or fails.
type Waiting = (u64, Py<PyAny>);

/// The durability callbacks of a journal, which are invoked in submission order.
pub struct Callbacks {
    sender: Mutex<Option<Sender<Waiting>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Callbacks {
    /// Starts the thread that monitors the durability watermark and invokes the callbacks.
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

    /// Registers `done` to be called with `None` when `submission` is durable, or with the error if the journal fails
    /// first.
    pub fn add(&self, submission: u64, done: Py<PyAny>) {
        if let Some(sender) = &*lock(&self.sender) {
            let _ = sender.send((submission, done)); // Sending fails only if the callback thread has exited.
        }
    }

    /// Waits until all callbacks have been invoked. Must be called after the journal has stopped, with the GIL
    /// released.
    pub fn close(&self) {
        drop(lock(&self.sender).take());
        if let Some(thread) = lock(&self.thread).take() {
            let _ = thread.join();
        }
    }
}

/// A journal failure, converted to an exception by the Python `explain` function and then cached.
pub struct Failure {
    explain: Py<PyAny>,
    exception: PyOnceLock<Py<PyAny>>,
}

impl Failure {
    /// Creates an empty cache that will use `explain` to convert a failure.
    pub fn new(explain: Py<PyAny>) -> Self {
        Self {
            explain,
            exception: PyOnceLock::new(),
        }
    }

    /// Returns the journal's failure as converted by `explain`, or `None` if the journal has not failed.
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

/// Converts an I/O error to a Python exception, returning the original exception if the error was raised in Python.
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

/// Invokes each queued callback in order once its submission is durable or has failed, until the channel is closed.
fn tell(watermark: &Watermark, failure: &Failure, waiting: &Receiver<Waiting>) {
    let mut next = waiting.recv().ok();
    while let Some((submission, _)) = &next {
        watermark.wait(*submission);
        // `try_attach` returns `None` if the interpreter is shutting down, in which case the callbacks are no longer
        // needed.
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
