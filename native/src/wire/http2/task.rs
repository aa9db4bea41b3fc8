//! The per-connection task, which feeds data from the socket to the HTTP/2 session and writes the session's output to
//! the socket.

use super::frame::{ErrorCode, kind, write_frame_header};
use super::ping::{Due, Keepalive};
use super::session::Session;
use super::sessions::Sessions;
use crate::wire::connection::Connection;
use crate::wire::lock::lock;
use crate::wire::shared::Shared;
use crate::wire::socket::Socket;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};

/// The size of the socket read buffer in bytes.
const READ_BYTES: usize = 64 << 10;
/// The maximum number of consecutive reads before yielding to other connections.
const READS: usize = 4;
/// The delay before a session tries to read again after pausing because of backpressure.
const PAUSE: Duration = Duration::from_millis(5);
/// The interval between checks for stalled requests. An incomplete request is rejected after receiving no data for one
/// to two intervals.
const STALLED: Duration = Duration::from_secs(15);
/// How long to wait for a client to read the remaining data when its connection is being closed.
const LINGER: Duration = Duration::from_secs(1);

thread_local! {
    /// A read buffer shared by all connections so that idle connections do not need their own.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

/// Serves a connection until the client disconnects, times out or violates the protocol, or until the server stops.
pub async fn serve(
    shared: &Arc<Shared>,
    sessions: &Sessions,
    conn: &Arc<Connection>,
    socket: Socket,
) {
    let session = sessions.add(Session::new(shared.clone(), conn.clone()));
    let mut task = Task {
        shared,
        session: &session,
        conn,
        socket,
        keepalive: Keepalive::new(&shared.options),
        pause: None,
        preface: Some(Box::pin(sleep(shared.options.handshake))),
        stalled: None,
    };
    let goaway = poll_fn(|cx| task.poll(cx)).await;
    lock(&session).close();
    if let Some(code) = goaway {
        lock(&session).send_goaway(code);
        let _ = timeout(LINGER, poll_fn(|cx| task.poll_end(cx))).await;
    }
    sessions.remove(conn.number);
}

struct Task<'a> {
    shared: &'a Arc<Shared>,
    session: &'a Arc<Mutex<Session>>,
    conn: &'a Arc<Connection>,
    socket: Socket,
    keepalive: Keepalive,
    pause: Option<Pin<Box<Sleep>>>,
    /// The timer that closes the connection if the client does not send the HTTP/2 preface.
    preface: Option<Pin<Box<Sleep>>>,
    /// The timer for the next check for stalled requests. It is started only when there are open calls.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl Task<'_> {
    /// Drives the connection until it must be closed. Resolves to the error code for GOAWAY, or to `None` if the client
    /// has disconnected or timed out.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<ErrorCode>> {
        let end = self.turn(cx);
        if self.shared.inbox.can_answer_here() {
            // Wake the `delivery` task instead of handling the calls now, so that the other connections can queue their
            // calls first.
            self.shared.outbox.wake();
        } else {
            self.shared.inbox.wake_python();
        }
        let requests = std::mem::take(&mut lock(self.session).http_requests);
        for mut request in requests {
            if request.is_cancelled() {
                continue;
            }
            lock(self.session).open_http_requests += 1;
            let (shared, session) = (self.shared.clone(), self.session.clone());
            drop(tokio::spawn(request.serve(
                shared,
                session,
                self.conn.clone(),
            )));
        }
        end
    }

    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<Option<ErrorCode>> {
        let mut session = lock(self.session);
        if let Poll::Ready(due) = self.keepalive.poll(cx) {
            let Due::Ping = due else {
                return Poll::Ready(None);
            };
            write_frame_header(&mut session.out, 8, kind::PING, 0, 0);
            session.out.extend_from_slice(b"backstay");
            cx.waker().wake_by_ref(); // Poll again to register the timer's new deadline.
        }
        if let Some(preface) = &mut self.preface {
            if session.has_preface {
                self.preface = None;
            } else if preface.as_mut().poll(cx).is_ready() {
                return Poll::Ready(None);
            }
        }
        if self.stalled.is_none() && !session.calls.is_empty() {
            self.stalled = Some(Box::pin(sleep(STALLED)));
        }
        if let Some(stalled) = &mut self.stalled
            && stalled.as_mut().poll(cx).is_ready()
        {
            self.stalled = None;
            session.end_stalled_requests();
            cx.waker().wake_by_ref(); // Poll again to start the next timer.
        }
        for _ in 0..READS {
            if let Some(pause) = &mut self.pause
                && pause.as_mut().poll(cx).is_ready()
            {
                self.pause = None;
                session.resume();
            }
            let Ok(is_written) = write(&mut self.socket, &mut session, cx) else {
                return Poll::Ready(None);
            };
            if session.start_postponed() {
                continue; // Loop again to write the responses of any rejected calls.
            }
            if session.is_closing && session.calls.is_empty() && is_written {
                return Poll::Ready(Some(ErrorCode::NoError));
            }
            if self.pause.is_none() && (session.is_ahead() || !session.paused.is_empty()) {
                self.pause = Some(Box::pin(sleep(PAUSE)));
                cx.waker().wake_by_ref(); // Poll again to register the new timer.
            }
            match session.process_rest() {
                Ok(true) => continue,
                Ok(false) => {}
                Err(code) => return Poll::Ready(Some(code)),
            }
            if session.is_congested() {
                // The task will be woken by a response, the socket or the pause timer.
                session.task = Some(cx.waker().clone());
                return Poll::Pending;
            }
            match read(&mut self.socket, &mut session, cx) {
                Poll::Pending => {
                    session.task = Some(cx.waker().clone());
                    return Poll::Pending;
                }
                Poll::Ready(Ok(())) => self.keepalive.received(),
                Poll::Ready(Err(code)) => return Poll::Ready(code),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Sends the final frames and waits for the client to close the connection. Closing the socket first could reset
    /// the connection if more data arrives, and the client would lose any unread data.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match write(&mut self.socket, &mut lock(self.session), cx) {
            Ok(true) => {}
            Ok(false) => return Poll::Pending,
            Err(_) => return Poll::Ready(()),
        }
        let _ = ready!(Pin::new(&mut self.socket).poll_shutdown(cx));
        BUFFER.with_borrow_mut(|buffer| {
            loop {
                let mut buffer = ReadBuf::new(buffer);
                let read = ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer));
                if read.is_err() || buffer.filled().is_empty() {
                    return Poll::Ready(());
                }
            }
        })
    }
}

/// Reads from the socket once and passes the data to the session. An error closes the connection, with a GOAWAY frame
/// if the error has a code.
fn read(
    socket: &mut Socket,
    session: &mut Session,
    cx: &mut Context<'_>,
) -> Poll<Result<(), Option<ErrorCode>>> {
    BUFFER.with_borrow_mut(|buffer| {
        let mut buffer = ReadBuf::new(buffer);
        ready!(Pin::new(socket).poll_read(cx, &mut buffer)).map_err(|_| None)?;
        if buffer.filled().is_empty() {
            return Poll::Ready(Err(None));
        }
        Poll::Ready(session.receive(buffer.filled()).map_err(Some))
    })
}

/// Writes the session's pending output to the socket. Returns `true` if all of it was written.
fn write(socket: &mut Socket, session: &mut Session, cx: &mut Context<'_>) -> io::Result<bool> {
    loop {
        session.pump();
        if session.out.is_empty() {
            // The TLS layer buffers data that the socket could not accept and sends it only when flushed.
            return match Pin::new(&mut *socket).poll_flush(cx) {
                Poll::Ready(flushed) => flushed.map(|()| true),
                Poll::Pending => Ok(false),
            };
        }
        while session.written < session.out.len() {
            match Pin::new(&mut *socket).poll_write(cx, &session.out[session.written..]) {
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(written) => session.written += written?,
                Poll::Pending => return Ok(false),
            }
        }
        session.written = 0;
        if session.out.capacity() > READ_BYTES {
            session.out = Vec::new();
        } else {
            session.out.clear();
        }
    }
}
