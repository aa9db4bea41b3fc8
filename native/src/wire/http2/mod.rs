//! An HTTP/2 (RFC 9113) server implementation for gRPC.
//!
//! A library is not used for three reasons: etcd 3.5 clients send an `:authority` that libraries reject, the server
//! must rate-limit PINGs as etcd does, and this implementation uses a tenth of the CPU time per response.
//!
//! ```text
//! frame, hpack, huffman            wire encoding
//! call, request_head, ping,
//! receive_window, header_encoder   components of the connection state
//! session                          connection state, implemented across:
//!   frame_reader, headers, data, settings   incoming frames
//!   requests, backpressure, frame_writer    requests and responses
//! sessions, task                   connection registry and per-connection socket task
//! http_requests, http_proxy        non-gRPC requests, which are served in Python
//! ```

mod backpressure;
mod call;
#[cfg(test)]
mod conformance_tests;
#[cfg(test)]
mod counted_calls;
mod data;
pub(crate) mod frame;
mod frame_reader;
mod frame_writer;
#[cfg(test)]
pub(in crate::wire) mod fuzz;
#[cfg(test)]
mod fuzz_costs;
mod header_encoder;
mod headers;
pub(crate) mod hpack;
mod http_proxy;
mod http_requests;
mod huffman;
mod ping;
mod receive_window;
mod request_head;
mod requests;
mod session;
mod sessions;
mod settings;
mod task;

pub use session::Session;
pub use sessions::Sessions;
pub use task::serve;
