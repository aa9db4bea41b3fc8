//! Wakes Python's event loop by making a file descriptor readable.

use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;

/// A self-pipe that any thread can signal to wake the event loop.
#[derive(Debug)]
pub struct Wakeup {
    near: UnixStream,
    far: UnixStream,
}

impl Wakeup {
    /// Creates a wake-up pipe in the unsignalled state.
    pub fn new() -> io::Result<Self> {
        let (near, far) = UnixStream::pair()?;
        near.set_nonblocking(true)?;
        far.set_nonblocking(true)?;
        Ok(Self { near, far })
    }

    /// Returns the file descriptor that the event loop should poll.
    pub fn descriptor(&self) -> RawFd {
        self.near.as_raw_fd()
    }

    /// Makes the descriptor readable. Call this after adding an item to the queue.
    pub fn set(&self) {
        // A failed write is harmless because a full buffer means that the descriptor is already readable.
        let _ = (&self.far).write(&[1]);
    }

    /// Resets the descriptor's readiness by consuming up to 64 pending signals. Call this before reading the queue so
    /// that items added later are not missed.
    pub fn clear(&self) {
        let _ = (&self.near).read(&mut [0; 64]);
    }
}
