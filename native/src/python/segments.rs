//! Access to the WAL segment files, which are opened, preallocated and rotated by
//! `src/backstay/store/durable/wal_segments.py`.

use std::io;
use std::path::PathBuf;

use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::journal::group_commit::Segments;
use crate::journal::segment_file::SegmentFile;

/// WAL segments on a local disk, which are written and synced without holding the GIL.
pub struct LocalSegments {
    file: SegmentFile,
    python: PythonSegments,
}

impl LocalSegments {
    /// Opens the current segment of the Python `segments` object.
    pub fn open(segments: &Bound<'_, PyAny>) -> PyResult<Self> {
        let path: PathBuf = segments.getattr("path")?.extract()?;
        let waits = segments.getattr("waits")?.extract()?;
        Ok(Self {
            file: SegmentFile::open(&path, waits)?,
            python: PythonSegments(segments.clone().unbind()),
        })
    }
}

impl Segments for LocalSegments {
    fn write(&mut self, data: &[u8], offset: u64) -> io::Result<()> {
        self.file.write(data, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync()
    }

    fn prepare(&mut self) -> io::Result<()> {
        self.python.prepare()
    }

    fn cut(&mut self, head: &[u8], first_index: u64, used: u64) -> io::Result<()> {
        self.python.cut(head, first_index, used)?;
        attached(|py| {
            self.file = Self::open(self.python.0.bind(py))?.file;
            Ok(())
        })
    }
}

/// An adapter for the Python object that manages the WAL segments. That object normally only preallocates and rotates
/// segments, but it handles all I/O in tests that simulate the disk.
pub struct PythonSegments(pub Py<PyAny>);

impl Segments for PythonSegments {
    fn write(&mut self, data: &[u8], offset: u64) -> io::Result<()> {
        attached(|py| {
            self.0
                .call_method1(py, "write", (PyBytes::new(py, data), offset))
        })
    }

    fn sync(&mut self) -> io::Result<()> {
        attached(|py| self.0.call_method0(py, "sync"))
    }

    fn prepare(&mut self) -> io::Result<()> {
        attached(|py| self.0.call_method0(py, "prepare"))
    }

    fn cut(&mut self, head: &[u8], first_index: u64, used: u64) -> io::Result<()> {
        attached(|py| {
            self.0
                .call_method1(py, "cut", (PyBytes::new(py, head), first_index, used))
        })
    }
}

fn attached<T>(work: impl FnOnce(Python<'_>) -> PyResult<T>) -> io::Result<()> {
    match Python::try_attach(work) {
        Some(Ok(_)) => Ok(()),
        Some(Err(problem)) => Err(io::Error::other(problem)),
        None => Err(io::Error::other("Python is shutting down")),
    }
}
