//! The probes of vnodes that have not been answered yet.

use std::collections::BTreeSet;

use model::{Epoch, VgroupId};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::state::GroupKey;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Probe {
    /// Does the vgroup serve?
    Ready(VgroupId),
    /// Has the group, as of this epoch, records left to read in the retired vgroup?
    Backlog(GroupKey, Epoch, VgroupId),
}

/// The probes in flight, each at most once.
#[derive(Debug, Default)]
pub(super) struct Probes {
    pub(super) running: Mutex<BTreeSet<Probe>>,
    pub(super) tasks: Mutex<JoinSet<()>>,
}

impl Probes {
    pub(super) fn cancel(&self) {
        self.tasks.lock().abort_all();
        self.running.lock().clear();
    }
}
