//! Handles non-gRPC requests for the health, version and metrics endpoints and the JSON gateway.
//!
//! These endpoints are served in Python over HTTP/1 (`server/http`). This module translates each request to HTTP/1.0,
//! and `http_proxy` forwards it.

use super::request_head::RequestHead;
use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot::{self, error::TryRecvError};

/// The session's handle for passing the request body to an `HttpRequest`. Dropping the handle cancels the request.
#[derive(Debug)]
pub(super) struct HttpBody {
    pieces: Option<UnboundedSender<Bytes>>,
    resume: Arc<Notify>,
    _open: oneshot::Sender<()>,
}

impl HttpBody {
    /// Queues a chunk of the request body. The amount queued is bounded by the stream's flow-control window.
    pub fn push(&self, data: &[u8]) {
        if let Some(pieces) = &self.pieces {
            let _ = pieces.send(Bytes::copy_from_slice(data));
        }
    }

    /// Marks the end of the request body.
    pub fn end(&mut self) {
        self.pieces = None;
    }

    /// Resumes reading the response from Python. Call this when the client has read most of the data sent so far.
    pub fn resume_answer(&self) {
        self.resume.notify_one();
    }
}

/// A plain HTTP request that is being forwarded to Python.
pub(super) struct HttpRequest {
    pub stream: u32,
    pub head: Vec<u8>,
    pub is_chunked: bool,
    pub pieces: UnboundedReceiver<Bytes>,
    pub resume: Arc<Notify>,
    pub closed: oneshot::Receiver<()>,
}

/// Translates HTTP/2 request headers to HTTP/1.0 and returns the body handle and the request to forward.
pub(super) fn start(stream: u32, head: &RequestHead, end_stream: bool) -> (HttpBody, HttpRequest) {
    let length = head.content_length.map(|length| length.to_string());
    let is_chunked = !end_stream && length.is_none();
    let fields: [(&[u8], Option<&[u8]>); 7] = [
        (b"Host", Some(&head.authority)),
        (b"Content-Type", Some(&head.content_type)),
        (b"Content-Length", length.as_ref().map(String::as_bytes)),
        (b"Transfer-Encoding", is_chunked.then_some(b"chunked")),
        (b"Authorization", head.authorization.as_deref()),
        (b"Grpc-Metadata-Token", head.gateway_token.as_deref()),
        (b"Origin", head.origin.as_deref()),
    ];
    let mut text = [&head.method[..], b" ", &head.path, b" HTTP/1.0\r\n"].concat();
    for (name, value) in fields {
        if let Some(value) = value {
            text.extend_from_slice(&[name, b": ", value, b"\r\n"].concat());
        }
    }
    text.extend_from_slice(b"\r\n");
    let (sender, pieces) = unbounded_channel();
    let (open, closed) = oneshot::channel();
    let resume = Arc::new(Notify::new());
    let body = HttpBody {
        pieces: (!end_stream).then_some(sender),
        resume: resume.clone(),
        _open: open,
    };
    let request = HttpRequest {
        stream,
        head: text,
        is_chunked,
        pieces,
        resume,
        closed,
    };
    (body, request)
}

impl HttpRequest {
    /// Returns `true` if the client has cancelled the request.
    pub fn is_cancelled(&mut self) -> bool {
        self.closed.try_recv() == Err(TryRecvError::Closed)
    }
}
