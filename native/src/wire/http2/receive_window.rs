//! Receive-side flow control (RFC 9113, section 5.2), which tracks how much data a client may still send.

use super::frame::ErrorCode;

/// The receive window size of each stream, in bytes.
pub(super) const STREAM_WINDOW: i64 = 256 << 10;
/// The receive window size shared by all streams of a connection, in bytes.
pub(super) const CONNECTION_WINDOW: i64 = 4 << 20;

/// The receive window of a stream or connection.
#[derive(Debug)]
pub(super) struct ReceiveWindow {
    size: i64,
    left: i64,
    /// The number of bytes received since the last WINDOW_UPDATE.
    received: i64,
}

impl ReceiveWindow {
    /// Creates a window with the size that the server has advertised to the client.
    pub fn new(size: i64) -> Self {
        Self {
            size,
            left: size,
            received: 0,
        }
    }

    /// Deducts a received DATA frame from the window. `length` includes the padding.
    pub fn receive(&mut self, length: usize) -> Result<(), ErrorCode> {
        self.left -= length as i64;
        self.received += length as i64;
        if self.left < 0 {
            return Err(ErrorCode::FlowControlError);
        }
        Ok(())
    }

    /// Returns the increment to send in a WINDOW_UPDATE once the client has used more than half of the window.
    pub fn increment(&mut self) -> Option<u32> {
        if self.received <= self.size / 2 {
            return None;
        }
        let increment = std::mem::take(&mut self.received);
        self.left += increment;
        Some(increment as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_ignores_its_window_is_found_out() {
        let mut window = ReceiveWindow::new(100);
        window.receive(50).unwrap();
        assert_eq!(window.increment(), None);
        window.receive(50).unwrap();
        assert_eq!(window.receive(1), Err(ErrorCode::FlowControlError));
        let mut window = ReceiveWindow::new(100);
        window.receive(100).unwrap();
        assert_eq!(window.increment(), Some(100));
        window.receive(100).unwrap();
    }
}
