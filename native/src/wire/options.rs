//! Limits and times of a server.

use std::time::Duration;

/// The options of a server. Python passes them by name (`python/options.rs`).
#[derive(Clone, Debug)]
pub struct Options {
    /// The highest file descriptor that a client's socket may have. The store needs the descriptors above it.
    pub highest_file: i32,
    /// The largest message that a client may send.
    pub message_bytes: usize,
    /// The largest `limit` of a Range that Python gets as a tuple.
    pub longest_range: i64,
    /// How many streams a connection may have open (`SETTINGS_MAX_CONCURRENT_STREAMS`).
    pub streams: u32,
    /// The largest header list of a request (`SETTINGS_MAX_HEADER_LIST_SIZE`).
    pub header_bytes: u32,
    /// How many calls may wait for the store and the journal before further calls are refused.
    pub waiting_calls: usize,
    /// How many bytes the waiting calls may have before further calls are refused.
    pub waiting_bytes: usize,
    /// If more bytes than this wait for a client, the server reads no further messages of the stream.
    pub unread_bytes: usize,
    /// If the answers that a client has not read have more bytes than this, its next calls wait.
    pub undelivered_bytes: usize,
    /// How long a TLS handshake or the HTTP/2 preface may take.
    pub handshake: Duration,
    /// How long a new client may send nothing.
    pub first_byte_timeout: Duration,
    /// The server sends a PING if it receives nothing from a client for so long. None means never.
    pub keepalive: Option<Duration>,
    /// How long the client may take to answer that PING.
    pub keepalive_answer: Duration,
    /// The shortest time that a client must leave between two PINGs. None allows any.
    pub keepalive_least: Option<Duration>,
    /// Calls that take longer are logged.
    pub slow: Duration,
    /// Whether Python logs the `:authority` of calls.
    pub tells_authority: bool,
    /// The first number for connections, calls and streams. Python uses the numbers below it.
    pub first_number: u64,
    /// The upper bounds of the histogram of durations; empty if there is none.
    pub handling_bounds: Vec<Duration>,
}
