//! The native network layer of the embedded server. It handles TLS, HTTP/2 and gRPC on a dedicated network thread,
//! which acquires the GIL only for a few short calls (see `inbox`).
//!
//! ```text
//! client --> new_connection --> http2 --> inbox ----------> database thread (Python)
//!               \--> http1, served by Python               |
//! client <--------- http2 <-- delivery <-- outbox <--------/
//!                                          (held until the writes are durable)
//! ```
//!
//! The modules are layered, and each line depends only on the lines above it:
//!
//! ```text
//! lock, wakeup, number_hasher, options, status, grpc_frames, compression, methods, requests, responses, socket, tls
//! connection, calls, streams          per-client state
//! inbox, outbox, notices, deferred    queues between the threads
//! shared, stream_events               server state shared by both threads
//! http1, http2                        protocols
//! delivery, listeners, new_connection, server
//! ```
//!
//! `backstay/server/calls/contract.py` defines the interface to Python. The grpcio transport implements the same
//! interface in Python, and both run the same tests.

mod calls;
mod client_certificates;
mod compression;
mod connection;
mod deferred;
mod delivery;
pub(crate) mod grpc_frames;
mod http1;
pub(crate) mod http2;
mod inbox;
mod journal_progress;
mod listeners;
mod lock;
mod methods;
mod new_connection;
mod notices;
mod number_hasher;
mod options;
mod outbox;
mod requests;
mod responses;
mod server;
mod shared;
mod socket;
mod status;
mod stream_events;
mod streams;
mod tls;
mod traffic;
mod wakeup;

pub use calls::{Answer, Request, Waiting};
pub use connection::{Connection, ListenerServices, Names};
pub use grpc_frames::{PREFIX, framed, prefix};
pub use inbox::{Event, Inbox, Incoming};
pub use lock::lock;
pub use methods::{Kind, Method, Methods};
pub use notices::Notice;
pub use options::Options;
pub use outbox::Output;
pub use responses::{Header, ROW, Rows, range_response};
pub use server::Server;
pub use shared::Shared;
pub use status::Status;
pub use stream_events::{cancel, produce};
pub use streams::Stream;
pub use tls::{TlsConfig, TlsMaterial};
