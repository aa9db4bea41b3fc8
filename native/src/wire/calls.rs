//! Types that represent a unary gRPC call, from its request headers to its response.

use super::connection::Connection;
use super::methods::Method;
use super::requests::{Put, Range};
use super::status::Status;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Instant;

/// The information parsed from the request headers of a call.
#[derive(Debug)]
pub struct CallStart {
    /// The gRPC method being called.
    pub method: Method,
    /// The client's auth token.
    pub token: Option<Bytes>,
    /// The time at which the request headers arrived.
    pub started: Instant,
    /// The client's deadline, derived from the `grpc-timeout` header.
    pub deadline: Option<Instant>,
}

/// A fully received request.
#[derive(Debug)]
pub enum Request {
    /// A Range request, which is passed to Python as a tuple.
    Range(Range),
    /// A Put request, which is passed to Python as a tuple.
    Put(Put),
    /// Any request that is not decoded in Rust, as encoded protobuf. It comes with a call ID that Python can use to
    /// respond later.
    Raw(Bytes, u64),
}

impl Request {
    /// Returns the call ID that Python can use to respond later. Returns `None` for decoded Range and Put requests,
    /// which are never deferred.
    pub fn number(&self) -> Option<u64> {
        if let Request::Raw(_, number) = self {
            Some(*number)
        } else {
            None
        }
    }
}

/// The response to a unary call.
#[derive(Clone, Debug)]
pub enum Answer {
    /// A successful Put and the revision that it created.
    Put(i64),
    /// An encoded message, including its gRPC length prefix.
    Message(Bytes),
    /// An encoded message split into parts, the first of which contains the gRPC length prefix.
    Parts(Vec<Bytes>),
    /// An error status.
    Refusal(Status),
}

/// A call that is waiting for its response.
#[derive(Debug)]
pub struct Waiting {
    /// The client's connection.
    pub conn: Arc<Connection>,
    /// The HTTP/2 stream ID.
    pub stream_id: u32,
    /// The gRPC method being called.
    pub method: Method,
    /// The time at which the request headers arrived.
    pub started: Instant,
    /// The client's deadline, if it set one.
    pub deadline: Option<Instant>,
    /// The size of the request in bytes.
    pub size: usize,
    /// Whether this call is still included in the connection's count of calls that Python has not handled.
    pub is_unhandled: bool,
}

impl Waiting {
    /// Creates a pending call for a fully received request.
    pub fn new(conn: Arc<Connection>, stream_id: u32, call: &CallStart, size: usize) -> Self {
        Self {
            conn,
            stream_id,
            method: call.method,
            started: call.started,
            deadline: call.deadline,
            size,
            is_unhandled: true,
        }
    }

    /// Returns the index of the call's method in the Python method table.
    pub fn place(&self) -> usize {
        self.method.place
    }
}
