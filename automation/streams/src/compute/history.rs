//! Where each table's history ends, for STATE_WINDOW without FILL_HISTORY.
//!
//! A row with a new state makes a run compute the previous window too, which may have only rows from before the stream
//! was created. The checkpoint has one such time for all tables, so after a restart only that one applies.

use std::collections::HashMap;
use std::sync::Arc;

use model::stream::StreamProgress;
use query::stream::{Partitioning, StreamPlan, WindowKind};

/// With more tables, only the time for all tables applies.
const TABLES_MAX: usize = 250_000;

/// The first time of each table that the stream has processed. `None` if some may be missing.
#[derive(Debug, Default)]
pub(super) struct History(Option<HashMap<Arc<str>, i64>>);

impl History {
    pub fn new(plan: &StreamPlan, progress: &StreamProgress) -> Self {
        let is_needed = plan.window() == WindowKind::State && plan.partitioning() == Partitioning::PerTable;
        let is_new = progress.min_time.is_none() && progress.backfill.is_none();
        Self((is_needed && is_new).then(HashMap::new))
    }

    /// Notes that `table` has a new row or a result at `time`.
    pub fn note(&mut self, table: &Arc<str>, time: i64) {
        let Some(tables) = &mut self.0 else { return };
        if let Some(first) = tables.get_mut(table) {
            *first = time.min(*first);
        } else if tables.len() < TABLES_MAX {
            tables.insert(Arc::clone(table), time);
        } else {
            self.0 = None;
        }
    }

    /// A window of `table` that ends before this time has no new row.
    pub fn end(&self, table: &str) -> i64 {
        self.0.as_ref().map_or(i64::MIN, |tables| tables.get(table).copied().unwrap_or(i64::MAX))
    }
}
