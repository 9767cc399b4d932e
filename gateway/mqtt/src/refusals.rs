//! Counts the connections that are refused, and logs their causes at a limited rate.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use model::LogLimit;
use tokio::time::Instant;

const MINUTE: Duration = Duration::from_mins(1);
/// Lines a minute for one cause and IP address, so that a client that keeps retrying does not hide the others.
const REPEATS_MAX: usize = 3;
/// Lines a minute for one label, so that a flood of one kind does not hide the other kinds.
const LINES_MAX: usize = 30;
/// A client chooses some of the text.
const TEXT_BYTES_MAX: usize = 512;

/// What is known of a client that is refused.
#[derive(Clone, Copy)]
pub(super) struct Refused<'a> {
    pub address: SocketAddr,
    pub client_id: Option<&'a str>,
    /// The origin of its web page, if that is not allowed.
    pub foreign_origin: Option<&'a str>,
}

impl Refused<'_> {
    /// A client that has not sent CONNECT.
    pub const fn at(address: SocketAddr) -> Self {
        Self { address, client_id: None, foreign_origin: None }
    }
}

#[derive(Debug, Default)]
pub(super) struct RefusalLog(Limit);

impl RefusalLog {
    /// `label` is the value of `reason` in the metric.
    pub fn record(&self, client: Refused<'_>, label: &'static str, cause: &str) {
        metrics::counter!("tidemark_mqtt_refused_connections_total", "reason" => label).increment(1);
        let (peer, reason) = (client.address, shortened(cause));
        let [client_id, foreign_origin] =
            [client.client_id, client.foreign_origin].map(|text| text.map(shortened));
        let admitted = self.0.admit(peer.ip(), label, reason, Instant::now());
        if let Some(unlogged) = admitted {
            let unlogged = (unlogged > 0).then_some(unlogged);
            tracing::warn!(%peer, client_id, foreign_origin, reason, unlogged, "MQTT connection refused");
        } else {
            tracing::debug!(%peer, client_id, foreign_origin, reason, "MQTT connection refused");
        }
    }
}

pub(super) fn shortened(text: &str) -> &str {
    text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or(text)
}

#[derive(Debug)]
pub(super) struct Limit(pub LogLimit);

impl Default for Limit {
    fn default() -> Self {
        Self(LogLimit::new(usize::MAX, MINUTE))
    }
}

impl Limit {
    /// If a line may be written, returns the number of refusals that got none since the last.
    pub fn admit(&self, address: IpAddr, label: &'static str, cause: &str, now: Instant) -> Option<u64> {
        self.0
            .admit_about(&[(label, LINES_MAX), (&format!("{address} {cause}"), REPEATS_MAX)], now.into_std())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_limited_and_hides_no_other_cause() {
        let (limit, now) = (Limit::default(), Instant::now());
        let address = |last: u8| IpAddr::from([127, 0, 0, last]);
        assert_eq!((0..100).filter_map(|_| limit.admit(address(1), "tls", "a", now)).count(), 3);
        assert_eq!(limit.admit(address(1), "tls", "b", now), Some(97));
        assert_eq!((2..102).filter_map(|last| limit.admit(address(last), "tls", "a", now)).count(), 26);
        assert_eq!(limit.admit(address(1), "denied", "c", now), Some(74));

        assert_eq!(limit.admit(address(1), "tls", "a", now + MINUTE / 2), None);
        assert_eq!(limit.admit(address(1), "tls", "a", now + MINUTE), Some(1));
    }
}
