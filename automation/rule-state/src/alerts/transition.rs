//! A change of an alarm that an alert has decided on.

use std::sync::Arc;

use model::Version;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

/// A reading that is older than this on arrival is history: 10 minutes.
pub(super) const HISTORY_AGE_MS: i64 = 600_000;
const ROW_BITS: u32 = 24;

/// A version and a row of that WAL record. It rises for each table, also across splits and restores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position(pub u64);

impl Position {
    pub fn new(version: Version, row: usize) -> Self {
        Self(
            (model::backup::version_without_day(version) << ROW_BITS) | (row as u64).min((1 << ROW_BITS) - 1),
        )
    }
}

/// A change of a table's alarm. Raising an active alarm only announces it, if it is unannounced and the reading is live.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transition {
    pub table: Arc<str>,
    pub position: Position,
    /// The start of the alarm to raise. `None` clears it.
    pub start_ms: Option<i64>,
    /// The values of the row as JSON, or empty.
    pub values: String,
    /// The timestamp of the row, if there is one.
    pub ticks: Option<i64>,
    /// The time of the reading, which is the end of a cleared alarm.
    pub time_ms: i64,
    /// How old the reading was on arrival. It is 0 for a timer or a query.
    pub age_ms: i64,
    /// Set by an alert on a query. With `None`, those of the table are looked up.
    pub tags: Option<Map<String, Json>>,
}

impl Transition {
    pub const fn is_history(&self) -> bool {
        self.age_ms > HISTORY_AGE_MS
    }
}

#[cfg(test)]
mod tests {
    use model::backup::{version_after_restore, version_of_restore};

    use super::*;

    #[test]
    fn versions_and_positions_rise_across_restores() {
        let mut last = Version(70_000);
        // Twice on one day, at midnight, much later, and with a clock that is behind.
        for at_s in [1_800_000_000, 1_800_000_060, 1_800_057_600, 2_000_000_000, 5] {
            let next = version_after_restore(last.next(), at_s * 1_000_000_000);
            assert!(next >= version_of_restore(at_s * 1_000_000_000));
            assert!(next.0 - last.0 >= 1 << 40 && next.0 < 1 << 53, "{next}");
            assert!(Position::new(Version(last.0 + 16_000), 9) < Position::new(next, 0));
            last = next;
        }
    }
}
