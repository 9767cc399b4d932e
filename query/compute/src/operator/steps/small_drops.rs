//! How a query learns that INCREASE or RATE has probably miscounted.

use std::sync::Arc;

use datafusion::execution::TaskContext;
use parking_lot::Mutex;

/// The drops of less than 10 % that one query has taken for resets. It is an extension of the query's configuration.
#[derive(Debug, Default)]
pub struct SmallDrops(Mutex<Option<i64>>);

impl SmallDrops {
    /// Those of the query that runs in `context`.
    pub fn of(context: &TaskContext) -> Arc<Self> {
        context.session_config().get_extension::<Self>().unwrap_or_default()
    }

    /// Notes a drop to the reading with the timestamp `ticks`.
    pub fn note(&self, ticks: i64) {
        let mut latest = self.0.lock();
        *latest = (*latest).max(Some(ticks));
    }

    /// The timestamp of the latest one among the rows that were read so far.
    pub fn latest(&self) -> Option<i64> {
        *self.0.lock()
    }
}
