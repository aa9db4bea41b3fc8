//! Reads and writes the pages of etcd's bbolt database file. The Python implementation is in
//! `src/backstay/formats/bbolt/`.
//!
//! This module only handles valid files. Anything else is reported as `Unusual`, and the Python implementation then
//! diagnoses the problem.

pub mod builder;
pub mod page;
pub mod tree;

/// An error for data that is invalid, or too uncommon for the native code to handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unusual;
