//! This node's counts of topics, by which it enforces `retained_max` and `topics_max`.

use std::collections::{BTreeMap, HashMap};

use model::{DatabaseId, TableUid, VgroupId};
use row_writer::Reservation;
use tokio::sync::Mutex;

/// The topics that count against `retained_max`.
#[derive(Default)]
pub(super) struct RetainedTopics(pub Mutex<RetainedCount>);

#[derive(Default)]
pub(super) struct RetainedCount {
    pub stable: Option<TableUid>,
    pub counted_ns: i64,
    /// By table name: until when a recount keeps the entry without finding it, because its write may be in flight.
    pub tables: HashMap<String, i64>,
}

/// The child tables that count against `topics_max`.
#[derive(Default)]
pub(super) struct TopicLimit(pub Mutex<TableCount>);

#[derive(Default)]
pub(super) struct TableCount {
    pub database: Option<DatabaseId>,
    pub counted_ns: i64,
    pub counted: BTreeMap<VgroupId, usize>,
    /// Admitted tables that `counted` may lack.
    pub admitted: usize,
    /// Each clone stands for an admitted table whose first write is still in flight.
    pub reservations: Reservation,
}

impl TableCount {
    pub fn estimate(&self) -> usize {
        self.counted.values().sum::<usize>().saturating_add(self.admitted)
    }
}
