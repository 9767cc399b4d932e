//! The peers whose certificates this node refuses. Without this, they would only seem to be offline.

use std::collections::BTreeMap;
use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, LogLimit};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a refusal explains other errors. While its cause lasts, each heartbeat renews it.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(3);
/// The least time between two log entries about one peer and cause.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Given the error of a call, returns what is wrong with the peer's certificate and the remedy, if that was the cause.
pub type CertificateDiagnosis = Arc<dyn Fn(&(dyn StdError + 'static)) -> Option<Error> + Send + Sync>;

/// Returns why peers would refuse this node's own certificate now, and the remedy.
pub type CertificateCheck = Arc<dyn Fn() -> Option<Error> + Send + Sync>;

pub(super) struct Refusals {
    /// `None` without TLS.
    diagnosis: Option<CertificateDiagnosis>,
    own: Option<CertificateCheck>,
    by_endpoint: Mutex<BTreeMap<String, Refusal>>,
    log_limit: LogLimit,
}

struct Refusal {
    error: Error,
    seen_at: Instant,
}

impl Default for Refusals {
    fn default() -> Self {
        Self::new(None, None)
    }
}

impl Refusals {
    pub fn new(diagnosis: Option<CertificateDiagnosis>, own: Option<CertificateCheck>) -> Self {
        Self {
            diagnosis,
            own,
            by_endpoint: Mutex::default(),
            log_limit: LogLimit::new(usize::MAX, LOG_INTERVAL),
        }
    }

    /// What is wrong with this node's own certificate.
    pub fn own(&self) -> Option<Error> {
        self.own.as_ref().and_then(|check| check())
    }

    /// Remembers, logs and returns the refusal, if one has caused `failure`.
    pub fn note(&self, peer: &str, failure: &(dyn StdError + 'static)) -> Option<Error> {
        let diagnosis = self.diagnosis.as_ref()?;
        let cause = diagnosis(failure)?;
        let text = format!("cannot connect with TLS: peer={peer} cause={}", cause.message());
        let error = Error::text(Code::Unreachable, text).hint(cause.help());
        if self.record(peer, &error) {
            tracing::warn!(%error, "refusing the certificate of a peer");
        }
        Some(error)
    }

    /// Returns whether a log entry is due.
    pub fn record(&self, peer: &str, error: &Error) -> bool {
        let (mut refusals, now) = (self.by_endpoint.lock(), Instant::now());
        refusals.retain(|_, refusal| now - refusal.seen_at < REFUSAL_LIFETIME);
        refusals.insert(peer.to_owned(), Refusal { error: error.clone(), seen_at: now });
        self.log_limit.allows_once(&format!("{peer} {}", error.message()), now.into_std())
    }

    /// Why `peer` was refused a moment ago, if it was.
    pub fn recent(&self, peer: &str) -> Option<Error> {
        let refusals = self.by_endpoint.lock();
        refusals
            .get(peer)
            .filter(|refusal| refusal.seen_at.elapsed() < REFUSAL_LIFETIME)
            .map(|refusal| refusal.error.clone())
    }
}

impl fmt::Debug for Refusals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Refusals").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_logged_once_a_minute_and_forgotten_when_it_ends() {
        let refusals = Refusals::default();
        let [expired, foreign] = ["expired", "foreign"].map(|text| Error::text(Code::Unreachable, text));
        let mut logged = 0;
        for _ in 0..600 {
            logged += u32::from(refusals.record("a:1", &expired));
            advance(Duration::from_millis(200)).await;
        }
        assert_eq!(logged, 2);
        assert!(
            refusals.record("b:1", &expired) && refusals.record("b:1", &foreign),
            "another peer or cause"
        );
        assert_eq!(refusals.recent("b:1").unwrap().message(), "foreign");
        advance(REFUSAL_LIFETIME).await;
        assert!(refusals.recent("b:1").is_none());
    }
}
