//! Finishes the blocks whose sessions are gone, and those whose rollback has failed for a reason that may pass.
//!
//! Each node finishes its own. The mnode's leader takes over those of a node that has left, or has been offline for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::Metadata;
use model::DnodeId;
use routing::MNODE_GROUP;
use tokio::time::{Instant, sleep};

use super::ending::Ending;
use crate::engine::Engine;
use crate::saved_rows::HeldCopy;

/// How long the holder of a block must be offline. If it was only cut off, its COMMIT then fails.
const OFFLINE_MIN: Duration = Duration::from_secs(10);
/// The pause between two rounds while copies are listed. It doubles while an abandoned one cannot be finished.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(8);

struct AbandonedBlocks<'a> {
    engine: &'a Engine,
    offline_since: BTreeMap<DnodeId, Instant>,
}

impl Engine {
    /// Rolls back, or completes the COMMIT of, the blocks that this node had open when it stopped. Call it before serving.
    #[inline(never)]
    pub fn finish_abandoned_blocks(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move { _ = AbandonedBlocks::new(self).finish_all().await })
    }

    /// Does that for every block whose session is gone, on whichever node. Runs until shutdown.
    #[inline(never)]
    pub fn keep_finishing_blocks(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = self.shutting_down() => {}
                () = AbandonedBlocks::new(self).run() => {}
            }
        })
    }
}

impl<'a> AbandonedBlocks<'a> {
    const fn new(engine: &'a Engine) -> Self {
        Self { engine, offline_since: BTreeMap::new() }
    }

    async fn run(mut self) {
        let (mut cache, mut pause) = (self.engine.cache.clone(), PAUSE_MIN);
        loop {
            while cache.metadata().saved_copies().by_block.is_empty() {
                self.offline_since.clear();
                if cache.changed().await.is_err() {
                    return;
                }
            }
            pause = if self.finish_all().await { (pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
            sleep(pause).await;
        }
    }

    /// Returns whether it has found any.
    async fn finish_all(&mut self) -> bool {
        let (engine, metadata, mut has_found) = (self.engine, self.engine.cache.metadata(), false);
        self.offline_since.retain(|dnode, _| !engine.cluster.is_online(*dnode));
        let mut by_database = BTreeMap::<String, Vec<HeldCopy>>::new();
        for (&id, block) in &metadata.saved_copies().by_block {
            let is_abandoned = if block.holder == engine.cluster.id() {
                block.by_number.keys().any(|number| !engine.copies.is_held(id, *number))
            } else {
                self.is_gone(&metadata, block.holder)
                    && engine.cluster.leader(MNODE_GROUP) == Some(engine.cluster.id())
            };
            if !is_abandoned {
                continue;
            }
            has_found = true;
            match engine.copies.take_over(id, block.holder).await {
                Ok(copies) => copies
                    .into_iter()
                    .for_each(|copy| by_database.entry(copy.saved.database.clone()).or_default().push(copy)),
                Err(error) => {
                    tracing::debug!(block = format!("{id:x}"), %error, "cannot take over a transaction block")
                }
            }
        }
        for (database, mut copies) in by_database {
            // A later block may have saved what an earlier one had written and not committed.
            copies.sort_by_key(HeldCopy::number);
            for text in Ending::new(engine).finish_abandoned(copies).await {
                tracing::warn!(database, "a transaction block did not end: {text}");
            }
        }
        has_found
    }

    fn is_gone(&mut self, metadata: &Metadata, dnode: DnodeId) -> bool {
        metadata.dnode(dnode).is_none()
            || (!self.engine.cluster.is_online(dnode)
                && self.offline_since.entry(dnode).or_insert_with(Instant::now).elapsed() >= OFFLINE_MIN)
    }
}
