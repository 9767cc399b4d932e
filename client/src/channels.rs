//! The HTTP/2 connections behind one [`Connection`](crate::Connection).
//!
//! A stream that is not read holds up to a stream window of its connection's window. Limiting the calls on each HTTP/2
//! connection keeps that window from filling, however many results are unread.

use std::sync::Arc;

use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};

/// A consumer's backlog and a query's rows must not stop for a round trip after every 64 KiB, HTTP/2's default.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// Leases can fill half of it. The rest is for consumers' streams, which are always read and so hold no lease.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 2 * LEASES_MAX * STREAM_WINDOW_BYTES;
const LEASES_MAX: u32 = 64;

/// Channels to one server. Another is opened when all are fully leased.
pub(crate) struct Channels {
    endpoint: Endpoint,
    open: Mutex<Vec<Arc<Channel>>>,
}

/// Room for one stream on a channel. Keep it for as long as the stream can stall.
#[derive(Clone)]
pub(crate) struct Lease(Arc<Channel>);

impl Channels {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, open: Mutex::default() }
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(crate) fn add(&self, channel: Channel) {
        self.open.lock().push(Arc::new(channel));
    }

    pub(crate) fn lease(&self) -> Lease {
        let mut open = self.open.lock();
        // One reference is the list's own.
        if let Some(channel) = open.iter().find(|channel| Arc::strong_count(channel) <= LEASES_MAX as usize) {
            return Lease(Arc::clone(channel));
        }
        let channel = Arc::new(self.endpoint.connect_lazy());
        open.push(Arc::clone(&channel));
        Lease(channel)
    }
}

impl Lease {
    pub(crate) fn channel(&self) -> Channel {
        Channel::clone(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn leases_spread_over_channels_and_are_returned() {
        // Lazy, and never called: nothing is dialled.
        let endpoint = Endpoint::from_static("http://127.0.0.1:0");
        let channels = Channels::new(endpoint);
        for _ in 0..2 {
            let _held: Vec<_> = (0..130).map(|_| channels.lease()).collect();
            let leases: Vec<_> =
                channels.open.lock().iter().map(|channel| Arc::strong_count(channel) - 1).collect();
            assert_eq!(leases, [64, 64, 2]);
        }
    }
}
