//! Calls with one request and one answer, from their headers to their answer.

use super::connection::Connection;
use super::methods::Method;
use super::requests::{Put, Range};
use super::status::Status;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Instant;

/// What the headers of a call contain.
#[derive(Debug)]
pub struct CallStart {
    /// The called method.
    pub method: Method,
    /// The client's auth token.
    pub token: Option<Bytes>,
    /// When the headers arrived.
    pub started: Instant,
    /// When the client stops waiting, from `grpc-timeout`.
    pub deadline: Option<Instant>,
}

/// A complete request.
#[derive(Debug)]
pub enum Request {
    /// A Range, which Python gets as a tuple.
    Range(Range),
    /// A Put, which Python gets as a tuple.
    Put(Put),
    /// The protobuf message of any other call, with a number by which Python can answer it later.
    Raw(Bytes, u64),
}

impl Request {
    /// The number by which Python can answer it later. None for a Range or a Put, which are always answered at once.
    pub fn number(&self) -> Option<u64> {
        if let Request::Raw(_, number) = self {
            Some(*number)
        } else {
            None
        }
    }
}

/// The answer to a call.
#[derive(Clone, Debug)]
pub enum Answer {
    /// A Put succeeded at this revision.
    Put(i64),
    /// A message with its gRPC prefix.
    Message(Bytes),
    /// A message in parts, the first of which has the gRPC prefix.
    Parts(Vec<Bytes>),
    /// An error.
    Refusal(Status),
}

/// A call that waits for its answer.
#[derive(Debug)]
pub struct Waiting {
    /// The client's connection.
    pub conn: Arc<Connection>,
    /// The stream's identifier in HTTP/2.
    pub stream_id: u32,
    /// The called method.
    pub method: Method,
    /// When the headers arrived.
    pub started: Instant,
    /// When the client stops waiting.
    pub deadline: Option<Instant>,
    /// The size of the request.
    pub size: usize,
    /// Whether it counts as one of the connection's calls that the store has not handled yet.
    pub is_unhandled: bool,
}

impl Waiting {
    /// A call whose request is complete.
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

    /// The index of its method in Python's table.
    pub fn place(&self) -> usize {
        self.method.place
    }
}
