//! Persists the keep version: with a commit, a consumer can ask that the WAL be retained from its offset on.
//!
//! The commit is acknowledged without waiting for the keep version, and even if writing it fails. Requests that
//! arrive during a write are coalesced, and the last one wins.

use std::time::Duration;

use model::{Code, Error, Version};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::propose;
use crate::replica::Replica;

/// A leader without a quorum must not hold up its flushes.
const PERSIST_MAX: Duration = Duration::from_secs(5);

/// A requested keep version that is not in the WAL yet.
#[derive(Debug, Default)]
pub(crate) struct PendingKeepVersion {
    from: Mutex<Option<Version>>,
    /// Serializes writes, so that an older request cannot overwrite a newer one.
    logging: tokio::sync::Mutex<()>,
    changed: Notify,
}

impl PendingKeepVersion {
    pub(crate) fn set(&self, from: Version) {
        *self.from.lock() = Some(from);
        self.changed.notify_one();
    }

    /// Waits for a new request.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Writes the latest request to the WAL. After a failure, the next call retries it unless a newer one has
    /// arrived.
    pub(crate) async fn persist(&self, replica: &Replica) {
        let _one_at_a_time = self.logging.lock().await;
        let Some(from) = self.from.lock().take() else { return };
        let logged =
            replica.proposer.pipelined(|state, _, is_idle| propose::control::keep_from(state, from, is_idle));
        let logged = tokio::time::timeout(PERSIST_MAX, logged).await;
        // After a change of leader, the consumer's next commit sets the keep version there.
        if let Err(error) = logged.unwrap_or_else(|_| Err(Error::of(Code::OutcomeUnknown)))
            && error.code() != Code::NotLeader
        {
            tracing::warn!(vgroup = %replica.vgroup, %from, %error, "cannot persist the keep version, will retry");
            self.from.lock().get_or_insert(from);
        }
    }
}
