//! The copies that this node holds for a rollback, and their entries in the mnode.
//!
//! A copy is listed before its table is created, and its entry says how to restore it before the original is touched. A
//! listed copy that no task of its node holds is *abandoned*, and `statement/block/abandoned.rs` finishes it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mnode::{CopiesAction, CopiesChange, SavedCopy, Undo};
use model::{DnodeId, Feature, Origin, Result};
use parking_lot::Mutex;
use query::source::{Relation, TimeRange};
use rand::RngExt as _;
use routing::{ClusterView, MetadataChange, MnodeClient};
use vnode::Fence;

/// The copies that the tasks of this node hold.
#[derive(Debug)]
pub(crate) struct CopyRegistry {
    mnode: Arc<dyn MnodeClient>,
    cluster: Arc<dyn ClusterView>,
    /// By block and number.
    held: Mutex<BTreeSet<(u64, u64)>>,
    last_number: AtomicU64,
}

/// Identifies a transaction block in the whole cluster.
#[derive(Clone, Copy)]
pub(crate) struct BlockId(pub(crate) u64);

impl Default for BlockId {
    fn default() -> Self {
        Self(rand::rng().random())
    }
}

/// A copy that a task holds. Dropping it before [`CopyRegistry::forget`] abandons it.
pub(crate) struct HeldCopy {
    registry: Arc<CopyRegistry>,
    pub(crate) block: BlockId,
    number: u64,
    pub(crate) saved: SavedCopy,
    /// False while the cluster's level does not allow that.
    pub(crate) is_listed: bool,
}

/// The copies that consecutive DELETEs of a block share, oldest first. The block shares it with the session that runs them.
#[derive(Clone)]
pub(crate) struct SavedRows {
    pub(crate) block: BlockId,
    /// Each with the table as it was when the copy was created.
    pub(crate) copies: Arc<tokio::sync::Mutex<Vec<(Relation, HeldCopy)>>>,
}

/// Some rows of a table or super table.
#[derive(Clone)]
pub(crate) struct RowSelection {
    pub(crate) relation: Relation,
    pub(crate) range: TimeRange,
    /// The names of a super table's children. `None` for all.
    pub(crate) children: Option<Vec<String>>,
}

impl CopyRegistry {
    pub(crate) fn new(mnode: Arc<dyn MnodeClient>, cluster: Arc<dyn ClusterView>) -> Arc<Self> {
        Arc::new(Self { mnode, cluster, held: Mutex::default(), last_number: AtomicU64::new(0) })
    }

    /// Holds the copy `name` of `table`. Call [`HeldCopy::record`] before creating it.
    pub(crate) fn begin(
        self: &Arc<Self>,
        block: BlockId,
        database: &str,
        table: &str,
        name: String,
    ) -> HeldCopy {
        let number = self.last_number.fetch_add(1, Ordering::Relaxed);
        self.held.lock().insert((block.0, number));
        let (database, table) = (database.to_owned(), table.to_owned());
        let saved = SavedCopy { database, table, name, undo: Undo::Nothing {}, is_committed: false };
        HeldCopy { registry: Arc::clone(self), block, number, saved, is_listed: false }
    }

    /// Whether a task of this node holds that copy.
    pub(crate) fn is_held(&self, block: u64, number: u64) -> bool {
        self.held.lock().contains(&(block, number))
    }

    /// Makes this node the holder of `block` in place of `holder`, which may be this node. Returns the block's abandoned
    /// copies, oldest first.
    pub(crate) async fn take_over(self: &Arc<Self>, block: u64, holder: DnodeId) -> Result<Vec<HeldCopy>> {
        let action = CopiesAction::TakeOver { successor: self.cluster.id() };
        self.send(CopiesChange { block, holder, action }).await?;
        // Locked first: a task lets go of a copy only after its last change, which this metadata then has.
        let mut held = self.held.lock();
        let metadata = self.mnode.catalog_cache().metadata();
        let listed = metadata.saved_copies().by_block.get(&block).into_iter().flat_map(|it| &it.by_number);
        let hold = |(&number, saved): (&u64, &Arc<SavedCopy>)| HeldCopy {
            registry: Arc::clone(self),
            block: BlockId(block),
            number,
            saved: SavedCopy::clone(saved),
            is_listed: true,
        };
        Ok(listed.filter(|(number, _)| held.insert((block, **number))).map(hold).collect())
    }

    /// Records whether the copies of one block are only to be dropped. Fails if another node has taken the block over.
    pub(crate) async fn decide(&self, copies: &mut [HeldCopy], is_committed: bool) -> Result<()> {
        self.change_listed(copies, |numbers| CopiesAction::Decide { numbers, is_committed }).await?;
        copies.iter_mut().for_each(|copy| copy.saved.is_committed = is_committed);
        Ok(())
    }

    /// Removes finished copies from the list. After a failure, they are abandoned.
    pub(crate) async fn forget(&self, copies: Vec<HeldCopy>) {
        for copies in copies.chunk_by(|a, b| a.block.0 == b.block.0) {
            if let Err(error) = self.change_listed(copies, |numbers| CopiesAction::Forget { numbers }).await {
                tracing::debug!(%error, "cannot remove finished copies from the list; will retry");
            }
        }
    }

    async fn change_listed(
        &self,
        copies: &[HeldCopy],
        action: impl FnOnce(Vec<u64>) -> CopiesAction,
    ) -> Result<()> {
        let listed = copies.iter().filter(|copy| copy.is_listed);
        let Some(block) = listed.clone().next().map(|copy| copy.block.0) else { return Ok(()) };
        let action = action(listed.map(|copy| copy.number).collect());
        self.send(CopiesChange { block, holder: self.cluster.id(), action }).await
    }

    async fn send(&self, change: CopiesChange) -> Result<()> {
        self.mnode.execute(mnode::ROOT, Origin::Client, MetadataChange::saved_copies(change)).await
    }
}

impl HeldCopy {
    /// Orders the copies that one run of a node has begun, also those of different blocks.
    pub(crate) const fn number(&self) -> u64 {
        self.number
    }

    /// A DELETE whose rows it saves has epoch 0. Whoever finishes the abandoned copy first raises the epoch to 1, so that a
    /// node that has only stalled cannot delete the restored rows. The owner is random, so no stream has it.
    pub(crate) const fn fence(&self, epoch: u64) -> Fence {
        Fence::of_stream((self.block.0 ^ self.number) >> 1, epoch)
    }

    /// Durably records how the copy is restored. Fails if another node has taken the block over.
    pub(crate) async fn record(&mut self, undo: Undo) -> Result<()> {
        let (registry, number) = (&self.registry, self.number);
        if registry.mnode.catalog_cache().metadata().level().has(Feature::SavedCopies) {
            let action = if self.is_listed {
                CopiesAction::Update { number, undo: undo.clone() }
            } else {
                let mut copy = self.saved.clone();
                copy.update(undo.clone());
                CopiesAction::Add { number, copy }
            };
            registry
                .send(CopiesChange { block: self.block.0, holder: registry.cluster.id(), action })
                .await?;
            self.is_listed = true;
        }
        self.saved.update(undo);
        Ok(())
    }
}

impl Drop for HeldCopy {
    fn drop(&mut self) {
        self.registry.held.lock().remove(&(self.block.0, self.number));
    }
}
