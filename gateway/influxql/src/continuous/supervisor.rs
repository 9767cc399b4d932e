//! Runs a task for each database with continuous queries, on the mnode's leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use change_tasks::{Supervisor, Tasks};
use engine::Engine;
use futures::future::BoxFuture;
use model::DatabaseId;
use routing::MNODE_GROUP;

use super::runner::{Shared, run};

/// How often a node with continuous queries checks whether it leads the mnode.
const LEADER_CHECK_PERIOD: Duration = Duration::from_millis(100);

/// Runs the continuous queries while this node leads the mnode. Dropping it cancels them.
#[derive(Debug)]
pub struct ContinuousSupervisor(Supervisor);

impl ContinuousSupervisor {
    /// Starts the supervisor's task.
    #[must_use]
    pub fn start(engine: &Arc<Engine>) -> Self {
        Self(Supervisor::start(engine.cache(), |tasks| Box::pin(supervise(Arc::clone(engine), tasks))))
    }

    /// Stops the queries and stores their statuses. Call it before the node gives up its leaderships.
    pub fn stop(&mut self) -> BoxFuture<'_, ()> {
        self.0.stop("continuous queries")
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Queries(DatabaseId),
    Statuses,
}

async fn supervise(engine: Arc<Engine>, mut tasks: Tasks<Task>) {
    let mut leading: Option<Arc<Shared>> = None;
    loop {
        let metadata = tasks.metadata();
        let queries = metadata.continuous_queries();
        let mut wanted = BTreeSet::new();
        if !queries.is_empty() && engine.cluster().leader(MNODE_GROUP) == Some(engine.cluster().id()) {
            wanted.extend(queries.iter().map(|query| Task::Queries(query.database)).chain([Task::Statuses]));
        } else {
            leading = None;
        }
        tasks.cancel(|task| !wanted.contains(&task)).await;
        for task in wanted {
            if tasks.contains(task) {
                continue;
            }
            let shared = Arc::clone(leading.get_or_insert_with(|| Shared::new(&engine)));
            tasks.spawn(task, |signal| {
                Box::pin(async move {
                    match task {
                        Task::Queries(database) => run(shared, database, signal).await,
                        Task::Statuses => shared.statuses.keep_storing(&shared.engine, &signal).await,
                    }
                })
            });
        }
        if !tasks.wait((!queries.is_empty()).then_some(LEADER_CHECK_PERIOD)).await {
            break;
        }
    }
    tasks.stop_all().await;
    if let Some(shared) = leading
        && let Err(error) = shared.statuses.store(&engine).await
    {
        tracing::warn!(%error, "cannot store the statuses of continuous queries");
    }
}
