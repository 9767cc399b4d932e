//! The methods of a [`Vnode`] that account for the unread rows of dropped tables.

use futures::future::BoxFuture;
use model::Result;

use super::Vnode;
use crate::blocking::blocking;
use crate::subscribe::{DropLosses, LossSearch};

impl Vnode {
    /// The unread rows that groups lose if these child, normal or super tables are dropped now. Reads the WAL for a bounded
    /// time, and changes nothing.
    ///
    /// # Errors
    /// If the blocking thread fails.
    #[inline(never)]
    pub fn drop_losses<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<DropLosses>> {
        Box::pin(async move {
            let search = LossSearch::new(&self.replica, &self.topics, &self.tracker, names);
            let began_ns = self.replica.clock.now_ns();
            let budget_ns = self.tracker.drops.lock().budget_ns(began_ns);
            let losses = blocking(move || Ok(search.run(budget_ns))).await;
            self.tracker.drops.lock().spend(self.replica.clock.now_ns().saturating_sub(began_ns));
            losses
        })
    }

    /// Returns whether the tables of `losses` are gone. If so, it adds their rows to each group's `skipped`, once.
    pub fn confirm_drop(&self, losses: &DropLosses) -> bool {
        let is_dropped = {
            let state = self.replica.state.read();
            losses.tables.iter().all(|&uid| !state.tables.exists(uid) && state.stables.get(uid).is_none())
        };
        if is_dropped && losses.tables.first().is_some_and(|&table| self.tracker.drops.lock().confirm(table))
        {
            for loss in &losses.groups {
                self.tracker.add_skipped(&(loss.topic, loss.group.clone()), loss.rows);
            }
        }
        is_dropped
    }
}
