//! Starts and stops the streams' tasks as the metadata and the mnode's leadership change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::Engine;
use futures::future::BoxFuture;
use model::cold::ColdCollect as _;
use model::stream::StreamId;
use routing::MNODE_GROUP;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::run::run;
use crate::horizon_store;

/// How often a node with streams checks whether it leads the mnode.
const LEADER_CHECK_PERIOD: Duration = Duration::from_millis(100);
/// How long shutdown waits for the last checkpoints. A stream without one repeats some work later.
const STOP_MAX: Duration = Duration::from_secs(2);

/// Runs the streams while this node leads the mnode. Dropping it cancels them.
#[derive(Debug)]
pub struct StreamSupervisor {
    stop: watch::Sender<bool>,
    task: JoinSet<()>,
}

impl StreamSupervisor {
    /// Starts the supervisor's task.
    #[must_use]
    pub fn start(engine: &Arc<Engine>) -> Self {
        let (stop, stopping) = watch::channel(false);
        let mut task = JoinSet::new();
        task.spawn(supervise(Arc::clone(engine), stopping));
        Self { stop, task }
    }

    /// Stops the streams and stores their progress. Call it before the node gives up its leaderships.
    #[inline(never)]
    pub fn stop(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.stop.send_replace(true);
            self.task.join_next().await;
        })
    }
}

async fn supervise(engine: Arc<Engine>, mut stopping: watch::Receiver<bool>) {
    let mut cache = engine.cache().clone();
    let mut tasks = JoinSet::new();
    let mut running: BTreeMap<StreamId, AbortHandle> = BTreeMap::new();
    let mut stable_count = None;
    loop {
        cache.take_change();
        let active: BTreeSet<StreamId> =
            cache.metadata().streams().filter(|stream| !stream.paused).map(|stream| stream.id).cold_collect();
        let leads = engine.cluster().leader(MNODE_GROUP) == Some(engine.cluster().id());
        for (_, task) in running.extract_if(.., |id, _| !leads || !active.contains(id)) {
            task.abort();
        }
        for &id in active.iter().filter(|_| leads) {
            running.entry(id).or_insert_with(|| tasks.spawn(run(Arc::clone(&engine), id, stopping.clone())));
        }
        let count =
            leads.then(|| cache.catalog().databases().map(|database| database.stables.len()).sum::<usize>());
        if std::mem::replace(&mut stable_count, count) != count && leads {
            tasks.spawn(remove_unused_horizons(Arc::clone(&engine)));
        }
        while tasks.try_join_next().is_some() {}
        metrics::gauge!("tidemark_streams_running").set(running.len() as f64);
        tokio::select! {
            biased;
            _ = stopping.changed() => break,
            Ok(()) = cache.changed() => {}
            () = tokio::time::sleep(LEADER_CHECK_PERIOD), if !active.is_empty() => {}
        }
    }
    let finished = async { while tasks.join_next().await.is_some() {} };
    if tokio::time::timeout(STOP_MAX, finished).await.is_err() {
        tracing::warn!(streams = tasks.len(), "stopping streams without a last checkpoint");
        tasks.shutdown().await;
    }
}

async fn remove_unused_horizons(engine: Arc<Engine>) {
    if let Err(error) = horizon_store::remove_unused(&engine).await {
        tracing::debug!(%error, "cannot remove the horizons of dropped targets");
    }
}
