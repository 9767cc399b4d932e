//! Periodic cleanup: the backlog of integrations that stay disabled, and old dead letters.

use std::time::Duration;

use mnode::IntegrationChange;
use model::Clock as _;
use model::integration::Integration;

use crate::engine::Engine;
use crate::routing::MNODE_GROUP;

const PERIOD_MIN: Duration = Duration::from_secs(1);

impl Engine {
    /// Drops the backlog of integrations that have been disabled for too long, and expired dead letters. Runs until
    /// shutdown, and acts only while this node leads the mnode.
    pub async fn clean_up_integrations(&self) {
        let period = self.limits.integrations.cleanup_period.max(PERIOD_MIN);
        let period_ns = i64::try_from(period.as_nanos()).unwrap_or(i64::MAX);
        let run = async {
            let mut last_ns = self.started_ns;
            loop {
                self.clock.sleep_until(last_ns.saturating_add(period_ns)).await;
                last_ns = self.clock.now_ns();
                if self.cluster.leader(MNODE_GROUP) == Some(self.cluster.id()) {
                    self.clean_up_once().await;
                    self.clean_up_rule_state().await;
                }
            }
        };
        tokio::select! {
            () = run => {}
            () = self.shutting_down() => {}
        }
    }

    /// When a disabled integration's backlog becomes due for cleanup.
    pub(crate) fn backlog_expires_ms(&self, integration: &Integration) -> Option<i64> {
        let ttl_ms = i64::try_from(self.limits.integrations.cleanup_ttl?.as_millis()).ok()?;
        integration.disabled_ms.filter(|_| !integration.is_backlog_dropped)?.checked_add(ttl_ms)
    }

    /// What fails is tried again in the next period.
    async fn clean_up_once(&self) {
        let session = self.executor_session();
        for integration in self.own_integrations(&session) {
            if self.backlog_expires_ms(&integration).is_none_or(|expires_ms| expires_ms >= self.now_ms()) {
                continue;
            }
            let (id, revision) = (integration.id, integration.revision);
            let change = IntegrationChange::DropBacklog { id, revision };
            match self.change_integration(&session, id, change, "BACKLOG_DROPPED").await {
                Ok(()) => tracing::info!(integration = %id, "backlog of a disabled integration dropped"),
                Err(error) => tracing::warn!(integration = %id, %error, "cannot drop an expired backlog"),
            }
        }
        if let Err(error) = self.expire_dead_letters().await {
            tracing::warn!(%error, "cannot delete expired dead letters");
        }
    }
}
