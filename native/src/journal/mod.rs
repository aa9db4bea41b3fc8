//! The journal, which persists writes to the WAL and reports when they are durable.
//!
//! ```text
//! submit --frames--> [buffer] --> journal thread: one write, one fdatasync --> durability watermark
//! ```
//!
//! The Python implementation in `src/backstay/store/durable/wal_writer.py` produces identical bytes.

pub mod frames;
pub mod group_commit;
pub mod segment_file;
pub mod timings;
pub mod watermark;
