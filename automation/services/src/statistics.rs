//! The current state of the engine and its services, for monitoring.

use engine::{Backlog, Session};
use futures::future::BoxFuture;
use integrations::IntegrationStatistics;
use model::stream::StreamProgress;
use model::{Result, VgroupId};

use crate::services::Services;

/// This node's share of the gauges. The sum over all nodes counts each vgroup once.
#[derive(Debug, Default)]
pub struct Statistics {
    /// Storage, consumer groups and the cluster.
    pub engine: engine::Statistics,
    /// The integrations' backlog and state.
    pub integrations: IntegrationStatistics,
    /// A queue's name and its backlog, for each vgroup that this node leads. Only super users get them.
    pub queues: Vec<(String, VgroupId, Backlog)>,
    /// A stream's name and its checkpoint, if this node leads the mnode.
    pub streams: Vec<(String, StreamProgress)>,
}

impl Services {
    /// Collects the statistics. With a session, they are limited to what its user may see.
    ///
    /// # Errors
    /// As [`engine::Engine::statistics`].
    #[inline(never)]
    pub fn statistics<'a>(&'a self, session: Option<&'a Session>) -> BoxFuture<'a, Result<Statistics>> {
        Box::pin(async move {
            let engine = self.engine.statistics(session).await?;
            let (integrations, queues, streams) = tokio::join!(
                self.integrations.statistics(session, &engine.led_vgroups),
                self.rules.queue_statistics(session, &engine.led_vgroups),
                self.streams.statistics(session)
            );
            Ok(Statistics { engine, integrations, queues, streams })
        })
    }
}
