//! Decides which streams run: those that are not paused, on the mnode's leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use change_tasks::{Supervisor, Tasks};
use engine::Engine;
use futures::future::BoxFuture;
use model::cold::ColdCollect as _;
use model::stream::StreamId;
use routing::MNODE_GROUP;
use tokio::task::JoinSet;

use super::run::run;
use crate::horizon_store;

/// How often a node with streams checks whether it leads the mnode.
const LEADER_CHECK_PERIOD: Duration = Duration::from_millis(100);

/// Runs the streams while this node leads the mnode. Dropping it cancels them.
#[derive(Debug)]
pub struct StreamSupervisor(Supervisor);

impl StreamSupervisor {
    /// Starts the supervisor's task.
    #[must_use]
    pub fn start(engine: &Arc<Engine>) -> Self {
        Self(Supervisor::start(engine.cache(), |tasks| Box::pin(supervise(Arc::clone(engine), tasks))))
    }

    /// Stops the streams and stores their progress. Call it before the node gives up its leaderships.
    pub fn stop(&mut self) -> BoxFuture<'_, ()> {
        self.0.stop("streams")
    }
}

async fn supervise(engine: Arc<Engine>, mut tasks: Tasks<StreamId>) {
    let (mut stable_count, mut cleanups) = (None, JoinSet::new());
    loop {
        let metadata = tasks.metadata();
        let active: BTreeSet<StreamId> =
            metadata.streams().filter(|stream| !stream.paused).map(|stream| stream.id).cold_collect();
        let leads = engine.cluster().leader(MNODE_GROUP) == Some(engine.cluster().id());
        tasks.cancel(|id| !leads || !active.contains(&id)).await;
        for &id in &active {
            if leads && !tasks.contains(id) {
                tasks.spawn(id, |signal| Box::pin(run(Arc::clone(&engine), id, signal)));
            }
        }
        let count = leads.then(|| metadata.catalog().databases().map(|it| it.stables.len()).sum::<usize>());
        if std::mem::replace(&mut stable_count, count) != count && leads {
            cleanups.spawn(remove_unused_horizons(Arc::clone(&engine)));
        }
        while cleanups.try_join_next().is_some() {}
        metrics::gauge!("tidemark_streams_running").set(if leads { active.len() as f64 } else { 0.0 });
        if !tasks.wait((!active.is_empty()).then_some(LEADER_CHECK_PERIOD)).await {
            break;
        }
    }
    tasks.stop_all().await;
    while cleanups.join_next().await.is_some() {}
}

async fn remove_unused_horizons(engine: Arc<Engine>) {
    if let Err(error) = horizon_store::remove_unused(&engine).await {
        tracing::debug!(%error, "cannot remove the horizons of dropped targets");
    }
}
