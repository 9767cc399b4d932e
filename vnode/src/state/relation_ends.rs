//! Where the changes of each super or normal table end in the WAL, so that a write wakes only the streams of its table.
//!
//! It is not stored. After an opening, all relations end where the WAL does.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use model::{TableUid, Version};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// A write to a further relation counts as a change of all.
const RELATIONS_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct RelationEnds {
    /// The version after the last record that may have changed any relation.
    all: Version,
    /// The later ends.
    written: HashMap<TableUid, Version>,
    waiters: Mutex<HashMap<TableUid, Weak<Notify>>>,
}

impl RelationEnds {
    pub(super) fn at(all: Version) -> Self {
        Self { all, ..Self::default() }
    }

    /// No record from this version on has changed the relation.
    pub(crate) fn of(&self, relation: TableUid) -> Version {
        self.written.get(&relation).copied().unwrap_or(self.all)
    }

    /// Completes after the next record that may change the relation.
    pub(crate) fn changed(&self, relation: TableUid) -> OwnedNotified {
        let mut waiters = self.waiters.lock();
        let known = waiters.entry(relation).or_default();
        let notify = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&notify);
        notify.notified_owned()
    }

    pub(super) fn note_write(&mut self, relation: TableUid, end: Version) {
        if self.written.len() >= RELATIONS_MAX {
            return self.note_all(end);
        }
        self.written.insert(relation, end);
        if let Some(notify) = self.waiters.get_mut().get(&relation).and_then(Weak::upgrade) {
            notify.notify_waiters();
        }
    }

    pub(super) fn note_all(&mut self, end: Version) {
        self.all = end;
        self.written.clear();
        let waiters = self.waiters.get_mut().drain();
        waiters.filter_map(|(_, notify)| notify.upgrade()).for_each(|notify| notify.notify_waiters());
    }
}
