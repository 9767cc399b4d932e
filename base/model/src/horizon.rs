//! The stored horizons of a stream's target, and how expiry waits for them.

use crate::{DatabaseOptions, TableUid, is_far_ahead};

/// How long deletion waits for a paused or failed stream, and for a window that outlasts KEEP.
pub const WAIT_MAX_NS: i64 = 7 * 86_400_000_000_000;

/// Which results of a target are final, and the readings that its next results need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredHorizons {
    /// It applies to all source tables.
    pub shared: Option<FinalRange>,
    /// What each counter of the query reads, in the order of [`TableHorizon::counters`].
    pub counters: Vec<String>,
    /// The source tables that have a range or readings of their own.
    pub tables: Vec<TableHorizon>,
    /// The target children whose horizon is later than the shared one.
    pub partitions: Vec<PartitionHorizon>,
}

/// The timestamps of final results. The horizon follows the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FinalRange {
    /// It only falls.
    pub first: i64,
    /// It only rises.
    pub last_inclusive: i64,
}

/// One source table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableHorizon {
    /// Empty if the source is no super table.
    pub name: String,
    /// `None` after it was dropped.
    pub uid: Option<TableUid>,
    /// Set if it has one of its own.
    pub range: Option<FinalRange>,
    /// One for each counter, or none at all.
    pub counters: Vec<LastReadings>,
    /// The target children with its results, if no tag of theirs names the table.
    pub children: Vec<String>,
    /// Whether all its readings were deleted before any was stored, which its next row has yet to report.
    pub has_lost_readings: bool,
}

/// The readings before the horizon that the next step of one counter needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LastReadings {
    /// In time order: the last one, or for CONSUMPTION the first and the last one of each remembered value.
    pub readings: Vec<StoredReading>,
}

/// A reading of a counter.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct StoredReading {
    /// The row's timestamp.
    pub ticks: i64,
    /// As a decimal number, which stays valid when the column's type changes.
    pub value: String,
}

/// One partition of a variable window whose partitions are not tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionHorizon {
    /// Its child in the target.
    pub child: String,
    /// Its windows that begin earlier are final.
    pub horizon: i64,
}

/// What a stream's checkpoint allows expiry to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiryHold {
    /// Expiry uses this time instead of now. The rows that it deletes by that time are in final windows.
    pub until_ns: i64,
    /// When the horizons were advanced. `until_ns` is earlier if a window still needed expired rows.
    pub checked_ns: i64,
    /// The [`DatabaseOptions::keep_digest`] that it is valid for.
    pub keep_digest: u64,
    /// The [`Stream::keep_changed_ns`](crate::stream::Stream::keep_changed_ns) that it is valid for. A KEEP that was raised
    /// and lowered again has the same digest, but has let older rows in.
    pub keep_changed_ns: i64,
}

/// How the expiry of a source waits for one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiryWait {
    /// `None` if KEEP has changed since.
    pub hold: Option<ExpiryHold>,
    /// Whether it is neither paused nor failed.
    pub is_running: bool,
    /// When the stream last advanced its horizons, or KEEP has changed since.
    pub since_ns: i64,
}

impl ExpiryWait {
    /// The hold, unless it was made for another KEEP or by a clock that has been set back since.
    #[must_use]
    pub fn valid_hold(self, options: &DatabaseOptions, source: TableUid, now_ns: i64) -> Option<ExpiryHold> {
        let digest = options.keep_digest(source);
        self.hold.filter(|hold| hold.keep_digest == digest && !is_far_ahead(hold.checked_ns, now_ns))
    }

    /// The time by which rows of `source` may be deleted. `None` if none may.
    #[must_use]
    pub fn expiry_ns(self, options: &DatabaseOptions, source: TableUid, now_ns: i64) -> Option<i64> {
        let held = self.valid_hold(options, source, now_ns).map(|hold| hold.until_ns.min(now_ns));
        let overdue = now_ns.saturating_sub(WAIT_MAX_NS);
        held.max((!self.is_running && overdue >= self.since_ns).then_some(overdue))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_NS: i64 = WAIT_MAX_NS / 7;
    const SOURCE: TableUid = TableUid(1);

    #[test]
    fn expiry_waits_for_a_running_stream_and_seven_days_for_another() {
        let options = DatabaseOptions::default();
        let (until_ns, keep_digest) = (10 * DAY_NS, options.keep_digest(SOURCE));
        let hold = ExpiryHold { until_ns, checked_ns: until_ns, keep_digest, keep_changed_ns: 0 };
        let day = |hold, is_running, now: i64| {
            let wait = ExpiryWait { hold, is_running, since_ns: 9 * DAY_NS };
            wait.expiry_ns(&options, SOURCE, now * DAY_NS).map(|ns| ns / DAY_NS)
        };
        assert_eq!([11, 30].map(|now| day(Some(hold), true, now)), [Some(10), Some(10)]);
        assert_eq!([11, 30].map(|now| day(Some(hold), false, now)), [Some(10), Some(23)]);
        // KEEP was changed on day 9.
        assert_eq!([15, 16].map(|now| day(None, false, now)), [None, Some(9)]);
        assert_eq!(day(None, true, 30), None);
        assert_eq!(day(Some(ExpiryHold { keep_digest: 0, ..hold }), true, 11), None);
        // The clock was set back.
        assert_eq!(day(Some(hold), true, 9), None);
    }
}
