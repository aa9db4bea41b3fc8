//! Server limits and timeouts.

use std::time::Duration;

/// The server options, which Python passes by name (see `python/options.rs`).
#[derive(Clone, Debug)]
pub struct Options {
    /// The highest file descriptor allowed for a client socket. Higher descriptors are reserved for the database.
    pub highest_file: i32,
    /// The maximum size of a client message in bytes.
    pub message_bytes: usize,
    /// The largest `limit` that a multi-key Range request can have and still be decoded in Rust and passed to Python as
    /// a tuple.
    pub longest_range: i64,
    /// The maximum number of open streams per connection (`SETTINGS_MAX_CONCURRENT_STREAMS`).
    pub streams: u32,
    /// The maximum size of a request's header list (`SETTINGS_MAX_HEADER_LIST_SIZE`).
    pub header_bytes: u32,
    /// The maximum number of calls and stream messages waiting for the database or the journal. Further calls are
    /// rejected.
    pub waiting_calls: usize,
    /// The maximum total size of waiting calls and stream messages in bytes. Further calls are rejected. Incomplete
    /// requests have a separate memory budget of the same size.
    pub waiting_bytes: usize,
    /// The maximum number of unsent bytes on a stream before the server stops reading messages from that stream.
    pub unread_bytes: usize,
    /// The maximum total size of a client's unread responses, in bytes, before its new calls are postponed.
    pub undelivered_bytes: usize,
    /// The timeout for the TLS handshake and for the HTTP/2 preface.
    pub handshake: Duration,
    /// The timeout for receiving the first byte from a new client.
    pub first_byte_timeout: Duration,
    /// The idle time after which the server sends a keepalive PING to a client, or `None` to disable keepalives.
    pub keepalive: Option<Duration>,
    /// The timeout for the client's response to a keepalive PING.
    pub keepalive_answer: Duration,
    /// The minimum interval between client PINGs, or `None` for no limit.
    pub keepalive_least: Option<Duration>,
    /// The duration above which a call is logged as slow.
    pub slow: Duration,
    /// Whether to report the `:authority` of calls to Python for logging.
    pub tells_authority: bool,
    /// The first ID to assign to connections, calls and streams. Lower IDs are reserved for Python.
    pub first_number: u64,
    /// The upper bounds of the buckets of the call duration histogram, or empty if the histogram is disabled.
    pub handling_bounds: Vec<Duration>,
}
