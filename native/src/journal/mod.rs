//! The journal: it makes writes durable, and reports when they are.
//!
//! ```text
//! submit --frames--> [buffer] --> journal's thread: one write, one fdatasync --> gate: durable up to here
//! ```
//!
//! The Python twin is `src/backstay/store/durable/wal_writer.py`, which writes the same bytes.

pub mod frames;
pub mod group_commit;
pub mod segment_file;
pub mod timings;
pub mod watermark;
