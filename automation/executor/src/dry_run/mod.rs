//! Runs chains over the history of a topic, without side effects.
//!
//! Messages run one at a time. The clock is the time of the current message. Reads go to [`Storage`]. Alarms, attributes,
//! queues and held messages live in memory, and nodes call no other system.

mod held;
mod memory;
mod report;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use model::rules::{Chain, Device, HistoryQuery, MAIN, Originator, Point, Queue, QueueSettings, Queued};
use model::rules::{RuleCatalog, Uuid};
use model::{Error, Result};
use rules::{BackgroundNode, Chains, Outcome, Progress};

use self::memory::Memory;
pub use self::report::{NodeCounts, Report};
use crate::Settings;
use crate::compiler::node_types;
use crate::queue::messages_of;

/// How long a node may take to emit a message that is due.
const EMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The stored tables, read with the privileges of the user.
#[async_trait]
pub trait Storage: Send + Sync {
    /// `None` if there is no such table.
    async fn device(&self, database: &str, name: &str) -> Result<Option<Device>>;

    /// The stored values of the originator's table that are not later than `now_ns`.
    async fn history(&self, originator: &Originator, query: &HistoryQuery, now_ns: i64)
    -> Result<Vec<Point>>;
}

/// A run of chains.
pub struct DryRun<'a> {
    chains: Chains,
    queue: Arc<Queue>,
    background: Vec<BackgroundNode>,
    memory: Memory<'a>,
}

impl<'a> DryRun<'a> {
    /// Messages enter `root`, which is one of `chains`.
    ///
    /// # Errors
    /// A chain cannot be initialized.
    pub fn new(
        chains: Vec<Chain>,
        root: Uuid,
        settings: &Settings,
        storage: &'a dyn Storage,
    ) -> Result<Self> {
        let queue = Queue::new(Uuid::default(), MAIN.to_owned(), 1, QueueSettings::default());
        let queue = Arc::new(Queue { root: Some(root), ..queue });
        let chains = chains.into_iter().map(Arc::new).collect();
        let catalog = RuleCatalog { revision: 0, queues: vec![Arc::clone(&queue)], chains };
        let chains =
            Chains::compile(&catalog, None, &node_types(settings), settings.rules.max_node_executions);
        if let Some((_, error)) = chains.failed().pop() {
            return Err(error);
        }
        Ok(Self { background: chains.background(), chains, queue, memory: Memory::new(storage) })
    }

    /// Runs up to `limit` messages of what a consumer has read, and returns their number. Its rows get the type `kind`.
    ///
    /// # Errors
    /// A node does not emit its held messages. The failure of a message is only counted.
    #[inline(never)]
    pub fn feed<'b>(
        &'b self,
        read: &'b client::Message,
        kind: &'b str,
        limit: usize,
    ) -> BoxFuture<'b, Result<usize>> {
        Box::pin(async move {
            let mut count = 0;
            for queued in messages_of(read, kind).take(limit) {
                self.submit(queued?).await?;
                count += 1;
            }
            Ok(count)
        })
    }

    /// Lets the time pass until no message is held.
    ///
    /// # Errors
    /// As for [`Self::feed`].
    #[inline(never)]
    pub fn finish(self) -> BoxFuture<'a, Result<Report>> {
        Box::pin(async move {
            while let Some(source) = self.memory.source_with_held() {
                self.advance(source, i64::MAX).await?;
            }
            Ok(self.memory.into_report(self.chains.nodes()))
        })
    }

    /// Each originator of the topic has a clock of its own, because a topic is not ordered across tables.
    async fn submit(&self, queued: Queued) -> Result<()> {
        let source = queued.message.originator.id();
        self.advance(source, queued.message.ts_ms()).await?;
        self.memory.set_clock(source, queued.message.ts_ns);
        self.memory.count_message();
        self.process(queued).await;
        self.drain().await;
        Ok(())
    }

    /// Emits the held messages of `source` that are due by `until_ms`, each at its own time.
    async fn advance(&self, source: Uuid, until_ms: i64) -> Result<()> {
        while let Some(due) = self.memory.first_due(source).filter(|due| due.due_ms <= until_ms) {
            self.memory.set_clock(source, due.due_ms.saturating_mul(1_000_000));
            let node = self.background.iter().find(|node| node.info().id == due.node);
            let node =
                node.ok_or_else(|| Error::internal("a node without background work holds a message"))?;
            // A node looks for due messages when it starts, so it needs no timer here.
            let run = async {
                let _ = tokio::time::timeout(EMIT_TIMEOUT, node.run(&self.memory)).await;
            };
            tokio::select! {
                biased;
                () = self.memory.released(due.id) => {}
                () = run => return Err(Error::internal(format_args!("no message came from node={}", node.info().name))),
            }
            self.drain().await;
        }
        Ok(())
    }

    async fn drain(&self) {
        while let Some(queued) = self.memory.dequeue() {
            self.process(queued).await;
        }
    }

    async fn process(&self, queued: Queued) {
        let outcome = self.chains.process(queued, &self.queue, &self.memory, &Progress::default()).await;
        if let Outcome::Failed(failure) = outcome {
            self.memory.count_failure(*failure);
        }
        // Nothing here has to wait, and the caller must still be able to cancel the run.
        tokio::task::coop::consume_budget().await;
    }
}
