//! The task of one connection: it reads from the socket, passes the bytes to the session, and writes what the session has to
//! send.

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

/// The size of one read.
const READ_BYTES: usize = 64 << 10;
/// After so many reads, other connections have their turn.
const READS: usize = 4;
/// While too much waits for the store, the session pauses this long before it tries to read again.
const PAUSE: Duration = Duration::from_millis(5);
/// An incomplete request is refused if the client sends nothing more of it for so long (or up to twice as long).
const STALLED: Duration = Duration::from_secs(15);
/// How long a client may take to read the end of a closed connection.
const LINGER: Duration = Duration::from_secs(1);

thread_local! {
    /// All connections read into this buffer, so that idle ones need no buffer of their own.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

/// Serves a client until it closes the connection, breaks a rule, or the server stops.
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
    /// Ends a connection that does not send the preface.
    preface: Option<Pin<Box<Sleep>>>,
    /// The time to look for stalled requests. It is set only while there are calls.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl Task<'_> {
    /// Ready when the connection must end: with a code for GOAWAY, or with None if the client is no longer there.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<ErrorCode>> {
        let end = self.turn(cx);
        if self.shared.inbox.can_answer_here() {
            self.shared.outbox.wake(); // `delivery` answers, after the other connections have added their calls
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
            cx.waker().wake_by_ref(); // the timer has a new time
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
            cx.waker().wake_by_ref(); // for the next timer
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
                continue; // to write the answers of calls that were refused
            }
            if session.is_closing && session.calls.is_empty() && is_written {
                return Poll::Ready(Some(ErrorCode::NoError));
            }
            if self.pause.is_none() && (session.is_ahead() || !session.paused.is_empty()) {
                self.pause = Some(Box::pin(sleep(PAUSE)));
                cx.waker().wake_by_ref(); // to poll the timer
            }
            match session.process_rest() {
                Ok(true) => continue,
                Ok(false) => {}
                Err(code) => return Poll::Ready(Some(code)),
            }
            if session.is_congested() {
                session.task = Some(cx.waker().clone()); // an answer, the socket or the pause wakes it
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

    /// Sends the last frames, then waits until the client has closed the connection: if data arrived at a closed socket, the
    /// client would lose what it has not read.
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

/// Reads once and passes the bytes to the session. An error ends the connection, with GOAWAY if it has a code.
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

/// Writes what the session has to send. Returns whether the socket has taken everything.
fn write(socket: &mut Socket, session: &mut Session, cx: &mut Context<'_>) -> io::Result<bool> {
    loop {
        session.pump();
        if session.out.is_empty() {
            // TLS keeps bytes that the socket does not take, and sends them only when it is flushed.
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
