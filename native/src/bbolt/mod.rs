//! Reads and writes the pages of etcd's database file (bbolt). The Python twin is `src/backstay/formats/bbolt/`.
//!
//! This code handles only sound files. It reports anything else as `Unusual`, and the twin then finds out what is wrong.

pub mod builder;
pub mod page;
pub mod tree;

/// Something that a sound file does not contain, or that is too rare to be handled here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unusual;
