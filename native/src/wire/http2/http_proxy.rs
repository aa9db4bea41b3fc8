//! Forwards an `HttpRequest` to the Python HTTP service over a dedicated socket. The request uses HTTP/1.0, so the
//! response ends when the socket is closed.

use super::frame::{ErrorCode, MAX_FRAME_SIZE};
use super::http_requests::HttpRequest;
use super::session::Session;
use crate::wire::connection::Connection;
use crate::wire::http1::connect;
use crate::wire::lock::lock;
use crate::wire::notices::Notice;
use crate::wire::shared::Shared;
use crate::wire::status::Status;
use bytes::{Bytes, BytesMut};
use memchr::memmem;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedReceiver;

/// The maximum size of a response's status line and headers.
const LONGEST_HEAD: usize = 64 << 10;
/// The HTTP status returned to the client if the Python service fails.
const UNAVAILABLE: [u8; 3] = *b"503";

impl HttpRequest {
    /// Proxies the request until the response is complete or the request is cancelled.
    pub async fn serve(
        mut self,
        shared: Arc<Shared>,
        session: Arc<Mutex<Session>>,
        conn: Arc<Connection>,
    ) {
        let number = shared.number();
        // Python uses this connection ID to look up the client's address.
        lock(&shared.connections).insert(number, conn.clone());
        let stream = self.stream;
        let answered = match connect(&shared, conn.listening.place, number) {
            Ok(socket) if socket.as_raw_fd() <= shared.options.highest_file => {
                let (from_python, to_python) = socket.into_split();
                tokio::select! {
                    _ = &mut self.closed => Ok(()),
                    answered = receive_answer(from_python, stream, &session, &self.resume) => answered,
                    failed = send_request(to_python, stream, &session, &self.head, self.is_chunked, &mut self.pieces) => failed,
                }
            }
            Ok(_) => Err(io::ErrorKind::OutOfMemory.into()),
            Err(problem) => Err(problem),
        };
        lock(&shared.connections).remove(&number);
        shared.notices.tell(Notice::Http1Closed(number));
        let mut session = lock(&session);
        session.open_http_requests -= 1;
        if answered.is_err() {
            session.fail_http(stream);
        }
    }
}

/// Sends the request to Python. The future completes only on failure, so that Python can take as long as it needs to
/// respond.
async fn send_request(
    mut python: impl AsyncWrite + Unpin,
    stream: u32,
    session: &Mutex<Session>,
    head: &[u8],
    is_chunked: bool,
    pieces: &mut UnboundedReceiver<Bytes>,
) -> io::Result<()> {
    python.write_all(head).await?;
    while let Some(piece) = pieces.recv().await {
        if is_chunked && !piece.is_empty() {
            let size = format!("{:x}\r\n", piece.len());
            python.write_all(size.as_bytes()).await?;
        }
        python.write_all(&piece).await?;
        if is_chunked && !piece.is_empty() {
            python.write_all(b"\r\n").await?;
        }
        if pieces.is_empty() {
            lock(session).update_window(stream);
            lock(session).wake();
        }
    }
    if is_chunked {
        python.write_all(b"0\r\n\r\n").await?;
    }
    std::future::pending().await
}

/// Streams the response from Python to the client at the rate at which the client reads it.
async fn receive_answer(
    mut python: impl AsyncRead + Unpin,
    stream: u32,
    session: &Mutex<Session>,
    resume: &Notify,
) -> io::Result<()> {
    let broken = || io::Error::from(io::ErrorKind::InvalidData);
    let mut buffer = BytesMut::new();
    let end = loop {
        if let Some(end) = memmem::find(&buffer, b"\r\n\r\n") {
            break end;
        }
        if buffer.len() > LONGEST_HEAD || python.read_buf(&mut buffer).await? == 0 {
            return Err(broken());
        }
    };
    let head = buffer.split_to(end + 4);
    let mut lines = head[..end].split(|byte| *byte == b'\n');
    let status = lines
        .next()
        .and_then(|line| line.get(9..12)?.try_into().ok());
    let fields = lines.filter_map(|line| {
        let (name, value) = line.split_at(memchr::memchr(b':', line)?);
        let is_forwarded = !name.eq_ignore_ascii_case(b"connection");
        is_forwarded.then(|| (name, value[1..].trim_ascii()))
    });
    lock(session).send_http_headers(stream, status.ok_or_else(broken)?, fields);
    loop {
        if !buffer.is_empty() {
            lock(session).send(stream, buffer.split().freeze());
            lock(session).produce(stream);
            resume.notified().await;
        }
        buffer.reserve(MAX_FRAME_SIZE);
        if python.read_buf(&mut buffer).await? == 0 {
            lock(session).end(stream, Status::OK);
            return Ok(());
        }
    }
}

impl Session {
    /// Ends a request for which Python returned no response or an incomplete one.
    fn fail_http(&mut self, stream: u32) {
        let Some(call) = self.calls.get(&stream) else {
            return;
        };
        if call.sending.has_headers {
            self.reset(stream, ErrorCode::InternalError);
        } else {
            self.send_http_headers(stream, UNAVAILABLE, std::iter::empty());
            self.end(stream, Status::OK);
        }
        self.wake();
    }
}
