//! The network thread, which accepts connections, serves clients and delivers responses.

use super::connection::ListenerServices;
use super::delivery;
use super::http2::Sessions;
use super::listeners::{Endpoint, Listener};
use super::lock::lock;
use super::new_connection;
use super::notices::Notice;
use super::shared::Shared;
use super::status::Status;
use super::tls::TlsConfig;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The delay after a failed `accept`, which is usually caused by too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The time to wait for the remaining connections to close during shutdown.
const LINGER: Duration = Duration::from_secs(1);

/// The gRPC server and its network thread.
pub struct Server {
    shared: Arc<Shared>,
    endpoints: Vec<Arc<Endpoint>>,
    sockets: Vec<(OwnedFd, bool)>,
    closing: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Creates a server with no listeners.
    pub fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            endpoints: Vec::new(),
            sockets: Vec::new(),
            closing: watch::Sender::new(false),
            thread: None,
        }
    }

    /// Returns the number of listeners.
    pub fn count(&self) -> usize {
        self.endpoints.len()
    }

    /// Adds a listener for a bound socket. Must be called before `start`.
    pub fn add(
        &mut self,
        socket: OwnedFd,
        is_unix: bool,
        listening: ListenerServices,
        tls: Option<TlsConfig>,
    ) {
        self.endpoints.push(Arc::new(Endpoint::new(listening, tls)));
        self.sockets.push((socket, is_unix));
    }

    /// Replaces the TLS configuration of the listener at index `place` for subsequent handshakes.
    pub fn renew(&self, place: usize, tls: TlsConfig) {
        if let Some(endpoint) = self.endpoints.get(place) {
            endpoint.renew(tls);
        }
    }

    /// Starts the network thread. The thread's main loop is passed to `run`, which must execute it.
    pub fn start(&mut self, run: fn(Box<dyn FnOnce() + Send>)) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let listeners = {
            let _entered = runtime.enter();
            let sockets = std::mem::take(&mut self.sockets).into_iter();
            sockets
                .map(|(socket, is_unix)| Listener::new(socket, is_unix))
                .collect::<io::Result<Vec<_>>>()?
        };
        let shared = self.shared.clone();
        let endpoints = self.endpoints.clone();
        let closing = self.closing.subscribe();
        let work = move || {
            let endpoints = endpoints.into_iter().zip(listeners).collect();
            let serving = serve(shared.clone(), endpoints, closing);
            if catch_unwind(AssertUnwindSafe(|| runtime.block_on(serving))).is_err() {
                let why = "its thread has panicked".into();
                shared.notices.tell(Notice::Ended(why));
            }
        };
        let thread = Builder::new().name("wire".into());
        self.thread = Some(thread.spawn(move || run(Box::new(work)))?);
        Ok(())
    }

    /// Stops accepting new connections and calls.
    pub fn refuse_new(&self) {
        self.shared.refuse_new();
        self.closing.send_replace(true);
    }

    /// Starts shutting down, which rejects pending calls and closes all connections. Returns the handle of the network
    /// thread so that the caller can join it.
    pub fn finish(&mut self) -> Option<JoinHandle<()>> {
        self.refuse_new();
        self.shared.finish();
        self.thread.take()
    }
}

async fn serve(
    shared: Arc<Shared>,
    endpoints: Vec<(Arc<Endpoint>, Listener)>,
    closing: watch::Receiver<bool>,
) {
    let sessions = Arc::new(Sessions::default());
    let mut accepting = JoinSet::new();
    for (endpoint, listener) in endpoints {
        let mut closing = closing.clone();
        let (shared, sessions) = (shared.clone(), sessions.clone());
        accepting.spawn(async move {
            tokio::select! {
                () = accept(shared, sessions, endpoint, listener) => {}
                _ = closing.wait_for(|is_closing| *is_closing) => {}
            }
        });
    }
    delivery::run(&shared, &sessions).await;
    accepting.shutdown().await;
    close_all(&shared, &sessions).await;
}

async fn accept(
    shared: Arc<Shared>,
    sessions: Arc<Sessions>,
    endpoint: Arc<Endpoint>,
    listener: Listener,
) {
    loop {
        match listener.accept().await {
            // Accept and close the socket so that the client fails immediately instead of waiting in the backlog until
            // it times out.
            Ok((plain, _)) if plain.as_raw_fd() > shared.options.highest_file => {
                shared.notices.tell(Notice::TooManyFiles);
            }
            Ok((plain, address)) => {
                let (shared, sessions, endpoint) =
                    (shared.clone(), sessions.clone(), endpoint.clone());
                drop(tokio::spawn(new_connection::serve(
                    shared, sessions, endpoint, plain, address,
                )));
            }
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Rejects all pending calls and closes all connections, waiting at most `LINGER` for slow clients.
async fn close_all(shared: &Shared, sessions: &Sessions) {
    for session in sessions.all() {
        let mut session = lock(&session);
        session.abort_all(&Status::SERVER_STOPPED);
        session.close_when_done();
    }
    for connection in lock(&shared.connections).values() {
        connection.close();
    }
    let all_closed = async {
        while !lock(&shared.connections).is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    let _ = timeout(LINGER, all_closed).await;
}
