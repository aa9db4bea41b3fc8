//! Native code for the performance-critical parts of backstay, many of which run without Python's global interpreter
//! lock (GIL). Most parts have a slower, equivalent Python implementation.
//!
//! Only the `python` module depends on Python. The other modules are plain Rust and can be tested without an
//! interpreter.

pub mod bbolt;
pub mod checksum;
pub mod dual_sha256;
#[cfg(test)]
mod fuzz;
pub mod inspection;
pub mod journal;
pub mod key_value;
pub mod key_versions;
pub mod kubernetes;
pub mod kubernetes_update;
pub mod leaf_heads;
pub mod leaf_record;
pub mod log_entry;
pub mod mmap_guard;
pub mod packed_revision;
mod protobuf;
#[cfg(feature = "python")]
mod python;
pub mod record_leaves;
pub mod records;
pub mod search;
pub mod value_cipher;
pub mod wire;
