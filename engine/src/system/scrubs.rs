//! `ins_scrubs`: how far each dnode has read its files, and what it has found.

use futures::future::join_all;
use model::Result;
use routing::ScrubStatus;

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;

impl Engine {
    /// The number of this node's replicas that are damaged, with the mnode's.
    #[must_use]
    pub fn damaged_replicas(&self) -> u64 {
        self.cluster.damaged_replicas()
    }

    pub(super) async fn ins_scrubs(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("dnode_id", Kind::Int),
            ("status", Kind::Text),
            ("done_bytes", Kind::Big),
            ("total_bytes", Kind::Big),
            ("last_finished", Kind::Time),
            ("damaged_replicas", Kind::Int),
            ("note", Kind::Text),
        ]);
        let dnodes = Vec::from_iter(self.dnodes().iter().map(|dnode| dnode.id));
        let answers = join_all(dnodes.iter().map(|&dnode| self.cluster.scrub_status(dnode))).await;
        for (dnode, answer) in dnodes.iter().zip(&answers) {
            let scrub = answer.as_ref().ok();
            let note = match answer {
                Ok(scrub) => scrub.failure.as_deref(),
                Err(error) => Some(error.message()),
            };
            table.push([
                dnode.0.into(),
                status(answer).into(),
                scrub.map(|scrub| scrub.done_bytes).into(),
                scrub.map(|scrub| scrub.total_bytes).into(),
                scrub.and_then(|scrub| scrub.finished_ns).map(Cell::Time).into(),
                scrub.map(|scrub| scrub.damaged_replicas).into(),
                note.into(),
            ]);
        }
        table
    }
}

fn status(answer: &Result<ScrubStatus>) -> &'static str {
    match answer {
        Ok(scrub) if scrub.is_requested => "running",
        Ok(scrub) if scrub.is_periodic => "background",
        Ok(_) => "off",
        Err(_) => "offline",
    }
}
