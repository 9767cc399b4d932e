//! Rows that are dated far ahead of the clock.
//!
//! They change their windows like any row, but move no watermark until the clock has reached them. A checkpoint has only
//! the earliest of their times, so after a restart `review` finds them in storage.

use model::Precision;
use model::stream::{FutureRows, StreamProgress};
use query::source::TimeRange;
use vnode::changes::Spacing;

use super::ranges::range;

const HOUR_NS: i64 = 3_600_000_000_000;
/// It covers every time zone, and the lead of generated timestamps.
const AHEAD_MAX_NS: i64 = 24 * HOUR_NS;
/// 2020-01-01. A clock that shows an earlier time was never set, and says nothing about any row.
const CLOCK_SET_NS: i64 = 1_577_836_800_000_000_000;
/// How long the clock is past a future row before that moves the watermark. It also spaces the reviews.
const REVIEW_DELAY_NS: i64 = 10_000_000_000;

/// The last timestamp that moves the watermark while the clock shows `clock_ns`.
pub(super) fn time_limit(precision: Precision, clock_ns: i64) -> i64 {
    if clock_ns < CLOCK_SET_NS {
        return i64::MAX;
    }
    precision.ticks_from_ns(clock_ns.saturating_add(AHEAD_MAX_NS))
}

/// Whether the newest timestamp came from a future row. The margin spares a row at the limit when the clock steps back.
pub(super) fn is_stuck(precision: Precision, max_time: Option<i64>, now_ns: i64) -> bool {
    max_time > Some(time_limit(precision, now_ns).saturating_add(precision.ticks_from_ns(HOUR_NS)))
}

/// What a stream knows of its future rows.
#[derive(Debug)]
pub(super) struct FutureTracker {
    pub saved: FutureRows,
    /// Whether the schedule may lack windows of the rows from `saved.waiting_from` on.
    pub has_unscheduled: bool,
}

impl FutureTracker {
    /// `now` is the clock in ticks.
    pub fn new(progress: &StreamProgress, now: i64) -> Self {
        let mut saved = progress.future.clone();
        // A checkpoint from before format 11 does not say whether there are any.
        if saved.waiting_from.is_none() && progress.min_time.is_some() {
            saved.waiting_from = Some(now.max(progress.max_time.unwrap_or(i64::MIN).saturating_add(1)));
        }
        Self { has_unscheduled: saved.waiting_from.is_some(), saved }
    }

    /// Counts the rows of a change that lie beyond `time_limit`. Returns the timestamp of the newest other row.
    pub fn note_rows(
        &mut self,
        table: &str,
        time: TimeRange,
        spacing: &Spacing,
        time_limit: i64,
    ) -> Option<i64> {
        if time.last_inclusive > time_limit {
            self.saved.rows += spacing.rows() - spacing.rows_before(time, time_limit + 1);
            (self.saved.table, self.saved.time) = (Some(table.to_owned()), Some(time.last_inclusive));
            self.wait_from(time.first.max(time_limit + 1));
        }
        spacing.last_until(time, time_limit)
    }

    /// Notes that the rows in `time` are gone from a table, or from all. The next review names another row, if there is one.
    pub fn note_removed(&mut self, table: Option<&str>, time: TimeRange) {
        if self.saved.time.is_some_and(|last| time.contains(last))
            && (table.is_none() || table == self.saved.table.as_deref())
        {
            (self.saved.table, self.saved.time, self.has_unscheduled) = (None, None, true);
        }
    }

    /// Notes that unknown rows may be stored beyond `time_limit`.
    pub fn note_stored_after(&mut self, time_limit: i64) {
        if let Some(first) = time_limit.checked_add(1) {
            self.wait_from(first);
            self.has_unscheduled = true;
        }
    }

    fn wait_from(&mut self, time: i64) {
        self.saved.waiting_from = Some(self.saved.waiting_from.map_or(time, |known| known.min(time)));
    }

    /// The times that future rows may have or have had. `now` is the clock in ticks.
    pub fn times(&self, now: i64) -> Option<TimeRange> {
        let first =
            self.saved.waiting_from.map(|time| time.min(now)).or((self.saved.rows > 0).then_some(now));
        first.map(|first| range(first, i64::MAX))
    }

    /// When the stored rows need the next review. It is 0 if that does not depend on the clock.
    pub fn review_due_ns(&self, precision: Precision) -> Option<i64> {
        let first_ns = precision.convert(self.saved.waiting_from?, Precision::Ns);
        Some(if self.has_unscheduled { 0 } else { first_ns.saturating_add(REVIEW_DELAY_NS) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_NS: i64 = 1_800_000_000_000_000_000;
    const NOW: i64 = NOW_NS / 1_000_000;
    const HOUR: i64 = 3_600_000;

    #[test]
    fn only_the_future_rows_of_a_range_are_counted_and_left_out() {
        let mut future = FutureTracker::new(&StreamProgress::default(), NOW);
        let (time_limit, spacing) = (time_limit(Precision::Ms, NOW_NS), Spacing::Even { rows: 4 });
        assert_eq!(future.note_rows("a", range(0, 30), &spacing, time_limit), Some(30));
        assert_eq!((&future.saved, future.times(NOW)), (&FutureRows::default(), None));

        let mixed = range(NOW, NOW + 60 * HOUR);
        assert_eq!(future.note_rows("b", mixed, &spacing, time_limit), Some(NOW + 20 * HOUR));
        assert_eq!(future.note_rows("c", range(2 * NOW, 2 * NOW + 3), &spacing, time_limit), None);
        let (table, time, waiting_from) = (Some("c".into()), Some(2 * NOW + 3), Some(time_limit + 1));
        assert_eq!(future.saved, FutureRows { rows: 6, table, time, waiting_from });
        assert_eq!(future.review_due_ns(Precision::Ms), Some((time_limit + 1) * 1_000_000 + REVIEW_DELAY_NS));
    }

    #[test]
    fn a_checkpoint_without_future_rows_is_reviewed_from_the_clock_on() {
        let progress = StreamProgress { min_time: Some(0), max_time: Some(5), ..StreamProgress::default() };
        let future = FutureTracker::new(&progress, NOW);
        assert_eq!((future.saved.waiting_from, future.review_due_ns(Precision::Ms)), (Some(NOW), Some(0)));
    }

    #[test]
    fn neither_a_small_step_nor_an_unset_clock_makes_a_stream_stuck() {
        let is_stuck = |max_time, now_ns| is_stuck(Precision::Ms, Some(max_time), now_ns);
        assert!(is_stuck(NOW + 26 * HOUR, NOW_NS));
        assert!(!is_stuck(NOW + 24 * HOUR, NOW_NS - HOUR_NS / 2));
        assert!(!is_stuck(NOW, HOUR_NS));
    }
}
