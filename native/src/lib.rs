//! The parts of backstay that run without Python's global interpreter lock (GIL). Each has a Python twin: slower code that does
//! the same.
//!
//! Only `python` depends on Python; the other modules are plain Rust, and their tests need no interpreter.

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
