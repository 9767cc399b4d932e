//! The handles of a running vnode that its background tasks, scans and subscriptions share.

use std::sync::Arc;

use model::{Clock, DatabaseInfo, TableSchema, TableUid, VgroupId};
use parking_lot::RwLock;
use query::source::TimeRange;
use raft::Group;
use tokio::sync::watch;
use wal::Disk;

use crate::options::{OptionsSource, WalHold};
use crate::propose::Proposer;
use crate::state::VnodeState;
use crate::store::{SchemaSource, VnodeMemory};

/// This node's replica of a vgroup: the Raft group, its state machine and the proposer.
pub(crate) struct Replica {
    pub(crate) vgroup: VgroupId,
    pub(crate) group: Arc<Group<VnodeState>>,
    pub(crate) state: Arc<RwLock<VnodeState>>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) memory: Arc<VnodeMemory>,
    /// `None` without a cluster.
    pub(crate) authority: Option<Arc<dyn OptionsSource>>,
    /// Set when the vnode starts to close. Ends waiting readers and background tasks.
    pub(crate) closing: watch::Sender<bool>,
}

impl Replica {
    /// The database, with its current options.
    pub(crate) fn database(&self) -> Arc<DatabaseInfo> {
        self.proposer.database()
    }

    pub(crate) fn wal_hold(&self) -> WalHold {
        // No hold times out while the clock is in doubt.
        let now_ns = self.clock.expiry_now_ns().unwrap_or(i64::MIN);
        let state = self.state.read();
        WalHold { applied: state.applied(), from: state.retain_from(now_ns) }
    }

    pub(crate) fn schemas(&self) -> Schemas {
        Schemas::of(&self.state)
    }

    /// Removes the expired part of a time range. This only hides rows, so a wrong clock does no lasting damage.
    pub(crate) fn clamp_to_keep(&self, time: TimeRange) -> TimeRange {
        let first = self.first_kept();
        time.intersect(TimeRange { first, last_inclusive: i64::MAX })
    }

    /// The oldest timestamp within KEEP.
    pub(crate) fn first_kept(&self) -> i64 {
        let options = &self.database().options;
        options.precision.ticks_from_ns(self.clock.hiding_now_ns()).saturating_sub(options.keep_ticks())
    }
}

/// Reads current schemas and table names from the state.
pub(crate) struct Schemas(Arc<RwLock<VnodeState>>);

impl Schemas {
    pub(crate) fn of(state: &Arc<RwLock<VnodeState>>) -> Self {
        Self(Arc::clone(state))
    }
}

impl SchemaSource for Schemas {
    fn schema(&self, owner: TableUid) -> Option<Arc<TableSchema>> {
        self.0.read().current_schema(owner).cloned()
    }

    fn table_name(&self, owner: TableUid, table: TableUid) -> Option<Arc<str>> {
        let state = self.0.read();
        state.tables.owner(table).filter(|found| *found == owner)?;
        state.tables.name(table).map(Into::into)
    }
}
