//! What remains of the ids that a vnode no longer remembers: enough to know that it cannot judge them.

use crate::record::WriteId;

/// The producers remembered. The one that was raised longest ago is evicted first.
const PRODUCERS_MAX: usize = 4_096;

/// A function of the log, and so the same on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ForgottenIds {
    /// The highest forgotten id of each producer, in the order in which they were raised.
    pub(crate) last: Vec<WriteId>,
}

impl ForgottenIds {
    /// Whether this id, or a later one of its producer, was forgotten.
    pub(super) fn covers(&self, id: WriteId) -> bool {
        self.last
            .iter()
            .rfind(|last| last.producer == id.producer)
            .is_some_and(|last| last.sequence >= id.sequence)
    }

    pub(super) fn add(&mut self, id: WriteId) {
        if self.covers(id) {
            return;
        }
        self.last.retain(|last| last.producer != id.producer);
        if self.last.len() >= PRODUCERS_MAX {
            self.last.remove(0);
        }
        self.last.push(id);
    }
}
