//! The periodic cleanup of the state tables.

use futures::future::BoxFuture;

use crate::service::RuleState;

impl RuleState {
    /// Deletes old alarms, and gives up the held messages of nodes that are gone.
    #[inline(never)]
    pub fn clean_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.delete_obsolete_alarms().await {
                tracing::warn!(%error, "cannot delete expired alarms");
            }
            if let Err(error) = self.check_held_messages().await {
                tracing::warn!(%error, "cannot check the held messages");
            }
        })
    }
}
