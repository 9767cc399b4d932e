//! Child tables that writes in flight will create. Later writes can use them and must not create them again.

use std::collections::VecDeque;

use hashbrown::HashMap;
use model::TableUid;

use crate::state::VnodeState;

/// A child table whose record is not applied yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingChild {
    pub(crate) uid: TableUid,
    pub(crate) stable: TableUid,
}

/// Pending child tables, in the order of their records.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    by_name: HashMap<String, PendingChild>,
    in_order: VecDeque<(TableUid, String)>,
    /// The counter for the next table's uid. It never decreases, even if a proposal fails.
    pub(crate) next_table: u64,
}

impl Overlay {
    pub(crate) fn get(&self, name: &str) -> Option<PendingChild> {
        self.by_name.get(name).copied()
    }

    pub(crate) fn add(&mut self, name: String, child: PendingChild) {
        self.in_order.push_back((child.uid, name.clone()));
        self.by_name.insert(name, child);
        self.next_table = self.next_table.max(child.uid.counter().saturating_add(1));
    }

    /// Removes the tables that are now in the applied state. Records are applied in order, so it checks only the front.
    pub(crate) fn remove_applied(&mut self, state: &VnodeState) {
        self.next_table = self.next_table.max(state.next_table());
        while let Some((uid, _)) = self.in_order.front()
            && state.tables.knows(*uid)
            && let Some((_, name)) = self.in_order.pop_front()
        {
            self.by_name.remove(&name);
        }
    }

    /// Removes tables whose record was not queued. They must be the most recently added ones.
    pub(crate) fn forget(&mut self, names: &[String]) {
        self.in_order.truncate(self.in_order.len().saturating_sub(names.len()));
        for name in names {
            self.by_name.remove(name);
        }
    }

    /// Call when nothing is in flight, whether the proposals succeeded or not.
    pub(crate) fn clear(&mut self) {
        self.by_name.clear();
        self.in_order.clear();
    }
}
