//! Periodic cleanup: the backlog of integrations that stay disabled, and old dead letters.

use futures::future::BoxFuture;
use mnode::IntegrationChange;
use model::Clock as _;

use crate::service::Integrations;

impl Integrations {
    /// Drops the backlog of integrations that have been disabled for too long, and deletes expired dead letters. A
    /// failure is logged, and left for the next call. Does nothing while the clock is in doubt.
    #[inline(never)]
    pub fn clean_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(now_ns) = self.engine.clock().expiry_now_ns() else { return };
            let (session, now_ms) = (self.engine.executor_session(), now_ns.div_euclid(1_000_000));
            for integration in self.own_integrations(&session) {
                if self.cleanup_due_ms(&integration).is_none_or(|expires_ms| expires_ms >= now_ms) {
                    continue;
                }
                let (id, revision) = (integration.id, integration.revision);
                let change = IntegrationChange::DropBacklog { id, revision };
                match self.change_integration(&session, id, change, "BACKLOG_DROPPED").await {
                    Ok(()) => tracing::info!(integration = %id, "backlog of a disabled integration dropped"),
                    Err(error) => tracing::warn!(integration = %id, %error, "cannot drop an expired backlog"),
                }
            }
            if let Err(error) = self.logs.expire_dead_letters(now_ns).await {
                tracing::warn!(%error, "cannot delete expired dead letters");
            }
        })
    }
}
