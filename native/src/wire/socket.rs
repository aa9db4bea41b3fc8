//! A client socket over TCP or a Unix domain socket, with or without TLS. The first bytes read can be pushed back to be
//! read again.

use bytes::{Buf, Bytes};
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;

/// An unencrypted client socket.
#[derive(Debug)]
pub enum Plain {
    /// A TCP connection.
    Tcp(TcpStream),
    /// A Unix domain socket connection.
    Unix(UnixStream),
}

impl AsRawFd for Plain {
    fn as_raw_fd(&self) -> RawFd {
        match self {
            Self::Tcp(socket) => socket.as_raw_fd(),
            Self::Unix(socket) => socket.as_raw_fd(),
        }
    }
}

/// A client socket, with or without TLS.
#[derive(Debug)]
pub struct Socket {
    first: Bytes,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Plain(Plain),
    Tls(Box<TlsStream<Plain>>),
}

impl Socket {
    /// Wraps an unencrypted socket.
    pub fn plain(plain: Plain) -> Self {
        Self {
            first: Bytes::new(),
            kind: Kind::Plain(plain),
        }
    }

    /// Wraps a TLS stream whose handshake has completed.
    pub fn tls(stream: TlsStream<Plain>) -> Self {
        Self {
            first: Bytes::new(),
            kind: Kind::Tls(Box::new(stream)),
        }
    }

    /// Returns the protocol negotiated through ALPN, if any.
    pub fn alpn(&self) -> Option<&[u8]> {
        match &self.kind {
            Kind::Plain(_) => None,
            Kind::Tls(stream) => stream.get_ref().1.alpn_protocol(),
        }
    }

    /// Pushes back data that has already been read so that the next read returns it again.
    pub fn put_back(&mut self, first: Bytes) {
        self.first = first;
    }
}

/// Evaluates an expression on the underlying socket, whatever its type.
macro_rules! each {
    ($kind:expr, $socket:ident => $act:expr) => {
        match $kind {
            Kind::Plain(Plain::Tcp($socket)) => $act,
            Kind::Plain(Plain::Unix($socket)) => $act,
            Kind::Tls($socket) => $act,
        }
    };
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.first.is_empty() {
            let length = self.first.len().min(buffer.remaining());
            buffer.put_slice(&self.first[..length]);
            self.first.advance(length);
            return Poll::Ready(Ok(()));
        }
        each!(&mut self.kind, socket => Pin::new(socket).poll_read(cx, buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        each!(&mut self.kind, socket => Pin::new(socket).poll_write(cx, data))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        each!(&mut self.kind, socket => Pin::new(socket).poll_write_vectored(cx, data))
    }

    fn is_write_vectored(&self) -> bool {
        each!(&self.kind, socket => socket.is_write_vectored())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(&mut self.kind, socket => Pin::new(socket).poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(&mut self.kind, socket => Pin::new(socket).poll_shutdown(cx))
    }
}

impl AsyncRead for Plain {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Plain::Tcp(socket) => Pin::new(socket).poll_read(cx, buffer),
            Plain::Unix(socket) => Pin::new(socket).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Plain {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Plain::Tcp(socket) => Pin::new(socket).poll_write(cx, data),
            Plain::Unix(socket) => Pin::new(socket).poll_write(cx, data),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Plain::Tcp(socket) => Pin::new(socket).poll_write_vectored(cx, data),
            Plain::Unix(socket) => Pin::new(socket).poll_write_vectored(cx, data),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(())) // Plain sockets have no user-space buffer to flush.
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Plain::Tcp(socket) => Pin::new(socket).poll_shutdown(cx),
            Plain::Unix(socket) => Pin::new(socket).poll_shutdown(cx),
        }
    }
}
