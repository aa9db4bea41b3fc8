//! HTTP/2 (RFC 9113) for gRPC.
//!
//! This code replaces a library for three reasons: clients of etcd 3.5 send an `:authority` that libraries refuse, the server
//! must limit PINGs as etcd does, and an answer takes only a tenth of the processor time.
//!
//! ```text
//! frame, hpack, huffman        bytes
//! call, request_head, ping,
//! receive_window, header_encoder   parts of the state
//! session                      the state of a connection, which the files below implement:
//!   frame_reader, headers, data, settings   frames of the client
//!   requests, backpressure, frame_writer    the two sides of calls
//! sessions, task               all connections; one connection and its socket
//! http_requests, http_proxy    requests that are not gRPC, which Python serves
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
