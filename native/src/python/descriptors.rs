//! Access to file descriptors opened by Python.

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;

/// Duplicates `descriptor` as a `File`, leaving the original open for Python.
pub fn file(descriptor: i32) -> io::Result<File> {
    // SAFETY: Python keeps the descriptor open for the duration of this call, and it is duplicated before the call
    // returns.
    let borrowed = unsafe { BorrowedFd::borrow_raw(descriptor) };
    Ok(File::from(borrowed.try_clone_to_owned()?))
}
