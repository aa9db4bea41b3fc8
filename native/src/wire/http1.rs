//! Proxies HTTP/1.1 connections to the Python HTTP service through a Unix socket pair.

use super::connection::Connection;
use super::notices::Notice;
use super::shared::Shared;
use super::socket::Socket;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, copy, split};
use tokio::net::UnixStream;
use tokio::time::timeout;

/// How long to wait for a client to read the remaining data when its connection is being closed.
const LINGER: Duration = Duration::from_secs(1);

/// Proxies data in both directions until Python or the client closes the connection.
pub async fn serve(shared: &Shared, conn: &Connection, socket: Socket) {
    let Ok(mut near) = connect(shared, conn.listening.place, conn.number) else {
        return;
    };
    let (mut from_client, mut to_client) = split(socket);
    let (mut from_python, mut to_python) = near.split();
    let requests = async {
        let _ = copy(&mut from_client, &mut to_python).await;
        let _ = to_python.shutdown().await;
        // Keep the connection open because the client may still be waiting for responses.
        std::future::pending::<()>().await;
    };
    let answers = async {
        let _ = copy(&mut from_python, &mut to_client).await;
        let _ = timeout(LINGER, to_client.shutdown()).await;
    };
    tokio::select! {
        () = requests => {}
        () = answers => {}
    }
    shared.notices.tell(Notice::Http1Closed(conn.number));
}

/// Opens a socket to the Python HTTP service for a client connection. `conn` is the connection's ID in
/// `Shared::connections`.
pub fn connect(shared: &Shared, listener: usize, conn: u64) -> io::Result<UnixStream> {
    let (near, far) = std::os::unix::net::UnixStream::pair()?;
    near.set_nonblocking(true)?;
    far.set_nonblocking(true)?;
    let near = UnixStream::from_std(near)?;
    shared.notices.tell(Notice::Http1 {
        conn,
        listener,
        socket: far.into(),
    });
    Ok(near)
}
