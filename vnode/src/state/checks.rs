//! The views that Check records leave behind, from which replicas compute their digests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::{StableInfo, TableSchema, TableUid, Version};
use store::StoreSnapshot;
use tokio::time::Instant;

use super::VnodeState;

/// The most views that wait for their digest. Each pins memtables and data files.
const WAITING_MAX: usize = 4;
/// How long a view waits for its digest.
const WAIT_MAX: Duration = Duration::from_mins(1);

/// What has no history in the state, as it was at one version. The history of tables and tags is kept back to that
/// version while the view exists.
#[derive(Debug)]
pub(crate) struct CheckView {
    pub(crate) version: Version,
    pub(crate) next_row: u64,
    pub(crate) store: StoreSnapshot,
    pub(crate) stables: Vec<Arc<StableInfo>>,
    /// Of super tables and normal tables.
    pub(crate) schemas: BTreeMap<TableUid, Arc<TableSchema>>,
}

/// The views of this replica. They are in no checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    /// False during recovery, when nobody waits for a digest.
    is_enabled: bool,
    /// Oldest first, each with the time at which a sweep first saw it.
    waiting: VecDeque<(Arc<CheckView>, Option<Instant>)>,
    /// Also those whose digest is being computed.
    all: Vec<(Version, Weak<CheckView>)>,
}

impl Checks {
    pub(crate) const fn enable(&mut self) {
        self.is_enabled = true;
    }

    /// Takes the view of the Check record at `version`.
    pub(crate) fn take(&mut self, version: Version) -> Option<Arc<CheckView>> {
        let at = self.waiting.iter().position(|(view, _)| view.version == version)?;
        self.waiting.remove(at).map(|(view, _)| view)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Drops the views that nobody has asked for yet.
    pub(crate) fn drop_waiting(&mut self) {
        self.waiting.clear();
    }

    /// Drops the views that nobody has asked for in time.
    pub(crate) fn sweep(&mut self, now: Instant) {
        self.waiting.retain_mut(|(_, since)| now.duration_since(*since.get_or_insert(now)) < WAIT_MAX);
    }

    /// The version of the oldest view that still exists.
    pub(super) fn oldest(&self) -> Option<Version> {
        self.all.iter().find(|(_, view)| view.strong_count() > 0).map(|(version, _)| *version)
    }

    fn add(&mut self, view: Arc<CheckView>) {
        if self.waiting.len() >= WAITING_MAX {
            self.waiting.pop_front();
        }
        self.all.retain(|(_, view)| view.strong_count() > 0);
        self.all.push((view.version, Arc::downgrade(&view)));
        self.waiting.push_back((view, None));
    }
}

impl VnodeState {
    pub(super) fn apply_check(&mut self, version: Version) {
        if !self.checks.is_enabled {
            return;
        }
        let stables: Vec<_> = self.stables.iter().cloned().collect();
        let owners = stables.iter().map(|stable| stable.uid).chain(self.tables.normal_from(TableUid(0)));
        let schemas =
            owners.filter_map(|owner| Some((owner, Arc::clone(self.current_schema(owner)?)))).collect();
        let view =
            CheckView { version, next_row: self.rows.next(), store: self.store.snapshot(), stables, schemas };
        self.checks.add(Arc::new(view));
    }
}
