//! Sets up a new connection by performing the TLS handshake, if enabled, and detecting from the first bytes whether the
//! client uses HTTP/2 or HTTP/1.1.

use super::client_certificates::with_unverified;
use super::connection::Connection;
use super::http1;
use super::http2::{self, Sessions};
use super::listeners::Endpoint;
use super::lock::lock;
use super::notices::Notice;
use super::shared::Shared;
use super::socket::{Plain, Socket};
use super::tls::HTTP2;
use bytes::BytesMut;
use std::io;
use std::sync::Arc;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;

/// The number of bytes needed to distinguish HTTP/2 from HTTP/1.1.
const FIRST_BYTES: usize = 3;
/// The first bytes of the HTTP/2 connection preface.
const PREFACE: &[u8] = b"PRI";
/// The first three bytes of each HTTP/1.1 method name.
const METHODS: [&[u8]; 9] = [
    b"GET", b"HEA", b"POS", b"PUT", b"DEL", b"OPT", b"PAT", b"TRA", b"CON",
];

/// Serves a client until its connection is closed.
pub async fn serve(
    shared: Arc<Shared>,
    sessions: Arc<Sessions>,
    endpoint: Arc<Endpoint>,
    plain: Plain,
    address: String,
) {
    let conn = Arc::new(Connection::new(
        shared.number(),
        address,
        endpoint.listening,
    ));
    lock(&shared.connections).insert(conn.number, conn.clone());
    // Box the future because the TLS handshake state takes several kilobytes, which the task would otherwise hold until
    // the connection closes.
    let known = Box::pin(async {
        first_bytes(&shared, enter(&shared, &endpoint, &conn, plain).await?).await
    });
    let known = tokio::select! {
        known = known => known,
        () = conn.closed() => None,
    };
    match known {
        Some((socket, true)) => http2::serve(&shared, &sessions, &conn, socket).await,
        Some((socket, false)) if endpoint.listening.serves_http => {
            http1::serve(&shared, &conn, socket).await;
        }
        _ => {}
    }
    lock(&shared.connections).remove(&conn.number);
}

/// Performs the TLS handshake, if enabled, and returns the socket. Returns `None` if the handshake fails or the client
/// is rejected.
async fn enter(
    shared: &Arc<Shared>,
    endpoint: &Endpoint,
    conn: &Arc<Connection>,
    plain: Plain,
) -> Option<Socket> {
    if !endpoint.has_tls() {
        return Some(Socket::plain(plain));
    }
    let listener = conn.listening.place;
    let handshake = async {
        let started = LazyConfigAcceptor::new(Acceptor::default(), plain)
            .await
            .ok()?;
        let renewed = conn.decision();
        shared.notices.tell(Notice::Handshake {
            conn: conn.number,
            listener,
        });
        renewed.await.ok()?;
        let config = endpoint.tls()?.for_client(started.client_hello().alpn());
        let refused = |problem: io::Error| {
            shared.notices.tell(Notice::Refused {
                address: conn.address.clone(),
                why: problem.to_string(),
            });
        };
        started.into_stream(config).await.map_err(refused).ok()
    };
    let handshake = timeout(shared.options.handshake, with_unverified(handshake));
    let (stream, unverified) = handshake.await.ok()?;
    let stream = stream?;
    let certificates = stream.get_ref().1.peer_certificates();
    if let Some(certificate) = certificates.and_then(<[_]>::first) {
        let certificate = certificate.to_vec();
        let accepted = conn.decision();
        shared.notices.tell(Notice::Certificate {
            conn: conn.number,
            listener,
            certificate,
            unverified,
        });
        if !accepted.await.unwrap_or(false) {
            return None;
        }
    }
    Some(Socket::tls(stream))
}

/// Detects the protocol and returns the socket with a flag that is `true` for HTTP/2. Returns `None` if the first bytes
/// time out or do not look like an HTTP request.
async fn first_bytes(shared: &Shared, mut socket: Socket) -> Option<(Socket, bool)> {
    if socket.alpn() == Some(HTTP2) {
        return Some((socket, true));
    }
    let mut first = BytesMut::with_capacity(1024);
    let mut read_timeout = shared.options.first_byte_timeout;
    while first.len() < FIRST_BYTES {
        match timeout(read_timeout, socket.read_buf(&mut first)).await {
            Ok(Ok(length)) if length > 0 => read_timeout = shared.options.handshake,
            _ => return None,
        }
    }
    let is_http2 = first.starts_with(PREFACE);
    let is_known = is_http2 || METHODS.iter().any(|method| first.starts_with(method));
    socket.put_back(first.freeze());
    is_known.then_some((socket, is_http2))
}
