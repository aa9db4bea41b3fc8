//! The server's sockets: TLS, HTTP/2 and gRPC on a thread of their own, which takes Python's lock only for a few short
//! calls (see `inbox`).
//!
//! ```text
//! client --> new_connection --> http2 --> inbox ----------> the store's thread (Python)
//!               \--> http1, served by Python               |
//! client <--------- http2 <-- delivery <-- outbox <--------/
//!                                          (held until the journal has written)
//! ```
//!
//! Imports go one way. Each line below uses only the lines above it:
//!
//! ```text
//! lock, wakeup, number_hasher, options, status, grpc_frames, compression, methods, requests, responses, socket, tls
//! connection, calls, streams          one client, its calls and its streams
//! inbox, outbox, notices, deferred    calls, answers and messages between the threads
//! shared, stream_events               the state of the server that both threads use
//! http1, http2                        the protocols
//! delivery, listeners, new_connection, server
//! ```
//!
//! `backstay/server/calls/contract.py` defines the interface to Python. The transport over grpcio does the same in Python, and the
//! same tests run on both.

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
