//! Makes written rows survive a power loss at every `WAL_LEVEL`.

use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use model::{DatabaseInfo, Result};
use vnode::Fence;

use super::RowWriter;

impl RowWriter {
    /// Syncs the WALs of a database. Returns the layout whose vgroups it has synced, which is newer after a split.
    ///
    /// # Errors
    /// A vgroup is offline or cannot sync.
    #[inline(never)]
    pub fn sync(&self, mut layout: Arc<DatabaseInfo>) -> BoxFuture<'_, Result<Arc<DatabaseInfo>>> {
        Box::pin(async move {
            let engine = &self.engine;
            loop {
                let sync = |vgroup| async move { engine.vnode(vgroup)?.fence(Fence::SYNC).await };
                let syncs = Vec::from_iter(layout.vgroups.iter().copied().map(sync));
                match try_join_all(syncs).await {
                    Ok(_) => return Ok(layout),
                    Err(error) => layout = engine.await_new_layout(&layout, error).await?,
                }
            }
        })
    }
}
