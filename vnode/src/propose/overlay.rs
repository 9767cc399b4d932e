//! Children that writes in flight will make: as good as there for the next write, and not to be made twice.

use std::collections::{HashMap, VecDeque};

use model::TableUid;

use crate::state::VnodeState;

/// A child in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingChild {
    pub(crate) uid: TableUid,
    pub(crate) stable: TableUid,
}

/// Children in flight, in the order of their records.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    by_name: HashMap<String, PendingChild>,
    in_order: VecDeque<(TableUid, String)>,
    /// Number that the next table gets; never falls, also when a proposal fails.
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

    /// Forgets those that the state shows by now. Records are applied in order, so looking at the front is enough.
    pub(crate) fn remove_applied(&mut self, state: &VnodeState) {
        self.next_table = self.next_table.max(state.next_table());
        while let Some((uid, _)) = self.in_order.front()
            && state.tables.knows(*uid)
            && let Some((_, name)) = self.in_order.pop_front()
        {
            self.by_name.remove(&name);
        }
    }

    /// These will not be made after all. They are the last that were added.
    pub(crate) fn forget(&mut self, names: &[String]) {
        self.in_order.truncate(self.in_order.len().saturating_sub(names.len()));
        for name in names {
            self.by_name.remove(name);
        }
    }

    /// Nothing is in flight any more, whatever became of it.
    pub(crate) fn clear(&mut self) {
        self.by_name.clear();
        self.in_order.clear();
    }
}
