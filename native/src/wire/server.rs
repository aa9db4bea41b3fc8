//! The wire's thread: it accepts clients, serves them, and sends the store's answers.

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

/// The pause after a failed `accept`, which most often means that too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long the last connections may take to close.
const LINGER: Duration = Duration::from_secs(1);

/// A server with its thread.
pub struct Server {
    shared: Arc<Shared>,
    endpoints: Vec<Arc<Endpoint>>,
    sockets: Vec<(OwnedFd, bool)>,
    closing: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// A server without listeners.
    pub fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            endpoints: Vec::new(),
            sockets: Vec::new(),
            closing: watch::Sender::new(false),
            thread: None,
        }
    }

    /// The number of listeners.
    pub fn count(&self) -> usize {
        self.endpoints.len()
    }

    /// Adds a listener for a socket that is bound. Call this before `start`.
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

    /// Uses `tls` for the listener with the index `place`, from the next handshake on.
    pub fn renew(&self, place: usize, tls: TlsConfig) {
        if let Some(endpoint) = self.endpoints.get(place) {
            endpoint.renew(tls);
        }
    }

    /// Starts the thread, which passes all its work to `run`.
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

    /// Accepts no more connections and calls.
    pub fn refuse_new(&self) {
        self.shared.refuse_new();
        self.closing.send_replace(true);
    }

    /// Refuses the calls that still wait, and closes all connections. Returns the thread, which then ends.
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
            // The socket is accepted and closed, so that the client fails at once. In the backlog it would wait until its own
            // timeout.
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

/// Refuses all calls that wait, and closes all connections. Does not wait long for clients that do not read.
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
