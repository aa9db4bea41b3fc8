//! A registry of the server's HTTP/2 sessions, used only by the network thread.

use super::session::Session;
use crate::wire::lock::lock;
use crate::wire::number_hasher::NumberMap;
use std::sync::{Arc, Mutex};

/// The open HTTP/2 sessions, indexed by connection ID.
#[derive(Default)]
pub struct Sessions(Mutex<NumberMap<u64, Arc<Mutex<Session>>>>);

impl Sessions {
    /// Registers a session under its connection ID.
    pub fn add(&self, session: Session) -> Arc<Mutex<Session>> {
        let number = session.conn.number;
        let session = Arc::new(Mutex::new(session));
        lock(&self.0).insert(number, session.clone());
        session
    }

    /// Removes the session of a connection.
    pub fn remove(&self, conn: u64) {
        lock(&self.0).remove(&conn);
    }

    /// Returns the session for a connection ID.
    pub fn get(&self, conn: u64) -> Option<Arc<Mutex<Session>>> {
        lock(&self.0).get(&conn).cloned()
    }

    /// Returns all open sessions.
    pub fn all(&self) -> Vec<Arc<Mutex<Session>>> {
        lock(&self.0).values().cloned().collect()
    }
}
