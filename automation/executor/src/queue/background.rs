//! Runs the nodes that make messages by themselves. A singleton runs on only one executor of the cluster.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use model::rules::NodeId;
use rules::{Background, BackgroundNode};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::calls::Calls;
use super::shared::Shared;

/// The pause before a node that has panicked runs again.
const RESTART_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct BackgroundNodes {
    shared: Arc<Shared>,
    calls: Calls,
    running: Vec<(BackgroundNode, AbortHandle)>,
    /// A task ends only when it is aborted, so those beyond `running` are stopping.
    tasks: JoinSet<()>,
    /// The executors among which the running singletons were placed.
    followed: Vec<String>,
}

impl BackgroundNodes {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let calls = Calls::new(Arc::clone(&shared));
        Self { shared, calls, running: Vec::new(), tasks: JoinSet::new(), followed: Vec::new() }
    }

    /// Stops the nodes that do not belong here. Once those have stopped, a further call starts the missing ones.
    pub(super) fn set(&mut self, mut nodes: Vec<BackgroundNode>, executors: &[String]) {
        let own = &self.shared.context.settings.service_id;
        nodes.retain(|node| {
            node.placement == Background::Everywhere || owner(node.info().id, executors) == Some(own)
        });
        self.running.retain(|(node, task)| {
            let is_wanted = nodes.iter().any(|wanted| wanted.is_same(node));
            if !is_wanted {
                task.abort();
            }
            is_wanted
        });
        if self.tasks.len() > self.running.len() {
            return;
        }
        self.followed = executors.to_vec();
        nodes.retain(|node| !self.running.iter().any(|(running, _)| running.is_same(node)));
        for node in nodes {
            let task = self.tasks.spawn_on(run(node.clone(), self.calls.clone()), &self.shared.workers);
            self.running.push((node, task));
        }
    }

    /// Waits until a node has stopped. Cancel safe.
    pub(super) async fn stopped(&mut self) {
        if self.tasks.join_next().await.is_none() {
            std::future::pending().await
        }
    }

    pub(super) fn running(&self) -> Vec<BackgroundNode> {
        self.running.iter().map(|(node, _)| node.clone()).collect()
    }

    pub(super) fn followed(&self) -> &[String] {
        &self.followed
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }
}

async fn run(node: BackgroundNode, calls: Calls) {
    while std::panic::AssertUnwindSafe(node.run(&calls)).catch_unwind().await.is_err() {
        tracing::error!(chain = node.info().chain_name, node = node.info().name, "a rule node panicked");
        sleep(RESTART_PAUSE).await;
    }
    std::future::pending().await
}

/// Every executor must compute the same, so it uses no hasher that may change between releases.
fn owner(node: NodeId, executors: &[String]) -> Option<&String> {
    let hash = u128::from_be_bytes(node.chain.0) ^ u128::from(node.node);
    executors.get(usize::try_from(hash.checked_rem(executors.len() as u128)?).ok()?)
}
