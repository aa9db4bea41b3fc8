//! The server's listening sockets and their configuration.

use super::connection::ListenerServices;
use super::lock::lock;
use super::socket::Plain;
use super::tls::TlsConfig;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Mutex;
use tokio::net::{TcpListener, UnixListener};

/// The services and TLS configuration of a listener.
#[derive(Debug)]
pub struct Endpoint {
    /// The services that the listener provides.
    pub listening: ListenerServices,
    tls: Mutex<Option<TlsConfig>>,
    has_tls: bool,
}

impl Endpoint {
    /// Creates the listener configuration. If `tls` is `None`, connections are unencrypted.
    pub fn new(listening: ListenerServices, tls: Option<TlsConfig>) -> Self {
        Self {
            listening,
            has_tls: tls.is_some(),
            tls: Mutex::new(tls),
        }
    }

    /// Returns `true` if the listener uses TLS.
    pub fn has_tls(&self) -> bool {
        self.has_tls
    }

    /// Returns the TLS configuration to use for the next handshake.
    pub fn tls(&self) -> Option<TlsConfig> {
        lock(&self.tls).clone()
    }

    /// Replaces the TLS configuration for subsequent handshakes.
    pub fn renew(&self, tls: TlsConfig) {
        *lock(&self.tls) = Some(tls);
    }
}

/// A listening socket.
#[derive(Debug)]
pub enum Listener {
    /// A TCP listener.
    Tcp(TcpListener),
    /// A Unix domain socket listener.
    Unix(UnixListener),
}

impl Listener {
    /// Creates a listener from a bound socket.
    pub fn new(socket: OwnedFd, is_unix: bool) -> io::Result<Self> {
        if is_unix {
            let socket = std::os::unix::net::UnixListener::from(socket);
            socket.set_nonblocking(true)?;
            return UnixListener::from_std(socket).map(Listener::Unix);
        }
        let socket = std::net::TcpListener::from(socket);
        socket.set_nonblocking(true)?;
        TcpListener::from_std(socket).map(Listener::Tcp)
    }

    /// Accepts the next connection and returns it with the client's address.
    pub async fn accept(&self) -> io::Result<(Plain, String)> {
        match self {
            Listener::Tcp(listener) => {
                let (socket, address) = listener.accept().await?;
                // Disable Nagle's algorithm, which would delay the second part of a response until the client's ACK
                // arrives.
                let _ = socket.set_nodelay(true);
                Ok((Plain::Tcp(socket), address.to_string()))
            }
            Listener::Unix(listener) => {
                let (socket, _) = listener.accept().await?;
                // Unix socket clients have no address, so use the same placeholder that etcd logs.
                Ok((Plain::Unix(socket), "@".into()))
            }
        }
    }
}
