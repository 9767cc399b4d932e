//! The keep version: a consumer's wish, with each commit, that the log be kept from its offset on.
//!
//! A commit is answered before the wish is in the log, and whatever becomes of the wish. Wishes that come while one is
//! being logged replace each other: the last one counts.

use model::Version;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::propose;
use crate::replica::Replica;

/// What consumers wished and the log does not have yet.
#[derive(Debug, Default)]
pub(crate) struct PendingKeepVersion {
    from: Mutex<Option<Version>>,
    /// Held while a wish is being logged, so that an earlier one cannot be logged after it.
    logging: tokio::sync::Mutex<()>,
    changed: Notify,
}

impl PendingKeepVersion {
    pub(crate) fn set(&self, from: Version) {
        *self.from.lock() = Some(from);
        self.changed.notify_one();
    }

    /// Returns when there is one to log.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Logs what was wished last. One that fails is tried again with the next call, unless there is a later one by then.
    pub(crate) async fn persist(&self, replica: &Replica) {
        let _one_at_a_time = self.logging.lock().await;
        let Some(from) = self.from.lock().take() else { return };
        let logged = replica
            .proposer
            .pipelined(|state, _, is_quiet| propose::control::keep_from(state, from, is_quiet))
            .await;
        if let Err(error) = logged {
            tracing::warn!(vgroup = %replica.vgroup, %from, %error, "keep version not set, will be tried again");
            self.from.lock().get_or_insert(from);
        }
    }
}
