//! What a stream reads of its source, in place of what KEEP shows.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::horizon::LastReadings;
use serde::{Deserialize, Serialize};

use super::TimeRange;

/// With these, a scan returns the rows that KEEP hides too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanBounds {
    /// It narrows the time range of the scan.
    pub time: TimeRange,
    /// Whether the scan leaves out the rows before each table's horizon.
    pub hides_earlier_rows: bool,
    /// By name, which is empty unless a super table is read.
    pub tables: BTreeMap<Arc<str>, TableBound>,
}

/// Where the live results of one table begin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableBound {
    /// The time of their first row.
    pub horizon: i64,
    /// One for each counter of the query, or none at all. Those with readings replace the counter's earlier rows.
    pub counters: Arc<[LastReadings]>,
}

impl ScanBounds {
    /// All stored rows in `time`.
    #[must_use]
    pub const fn within(time: TimeRange) -> Self {
        Self { time, hides_earlier_rows: false, tables: BTreeMap::new() }
    }

    /// The horizon and the readings of one counter of a table, if it has readings.
    pub(crate) fn readings(&self, table: &str, counter: usize) -> Option<(i64, &LastReadings)> {
        let bound = self.tables.get(table)?;
        bound.counters.get(counter).filter(|last| !last.readings.is_empty()).map(|last| (bound.horizon, last))
    }
}
