//! `ins_tiering`: how each dnode uses its cold store.

use futures::future::{BoxFuture, join_all};
use model::{DnodeId, Result};
use routing::TierReport;

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;

impl Engine {
    /// This node's use of its cold store. It makes no request to the store.
    #[inline(never)]
    pub fn tier_report(&self) -> BoxFuture<'_, Result<TierReport>> {
        self.cluster.tier_report(self.cluster.id())
    }

    /// The answer of each dnode, in id order. Waits at most two seconds for one that is down.
    pub(crate) async fn tier_reports(&self) -> Vec<(DnodeId, Result<TierReport>)> {
        let dnodes = Vec::from_iter(self.dnodes().iter().map(|dnode| dnode.id));
        let answers = join_all(dnodes.iter().map(|&dnode| self.cluster.tier_report(dnode))).await;
        dnodes.into_iter().zip(answers).collect()
    }

    /// A dnode that does not answer has only its id, and the reason in `last_error`.
    pub(super) async fn ins_tiering(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("dnode_id", Kind::Int),
            ("url", Kind::Text),
            ("requests", Kind::Big),
            ("failed_requests", Kind::Big),
            ("downloaded_bytes", Kind::Big),
            ("uploaded_bytes", Kind::Big),
            ("cache_bytes", Kind::Big),
            ("cache_hits", Kind::Big),
            ("cache_misses", Kind::Big),
            ("lost_files", Kind::Big),
            ("last_error", Kind::Text),
            ("last_sweep", Kind::Time),
            ("sweep_note", Kind::Text),
            ("remote_files", Kind::Big),
            ("remote_bytes", Kind::Big),
            ("store_id", Kind::Text),
        ]);
        let store_id = self.metadata().store_id().map(|id| format!("{id:016x}"));
        for (dnode, answer) in self.tier_reports().await {
            match answer {
                Ok(tier) => table.push([
                    dnode.0.into(),
                    tier.url.into(),
                    tier.requests.into(),
                    tier.failed_requests.into(),
                    tier.downloaded_bytes.into(),
                    tier.uploaded_bytes.into(),
                    tier.cache_bytes.into(),
                    tier.cache_hits.into(),
                    tier.cache_misses.into(),
                    tier.lost_files.into(),
                    tier.last_error.into(),
                    tier.last_sweep_ns.map(Cell::Time).into(),
                    tier.sweep_note.into(),
                    tier.remote_files.into(),
                    tier.remote_bytes.into(),
                    store_id.clone().into(),
                ]),
                Err(error) => {
                    table.push_named(&[("dnode_id", dnode.0.into()), ("last_error", error.message().into())]);
                }
            }
        }
        table
    }
}
