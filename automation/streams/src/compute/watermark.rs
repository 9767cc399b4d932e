//! The watermark: the newest source timestamp minus WATERMARK.
//!
//! A device's clock can be ahead, and so is a burst of rows without timestamps. That lead closes windows, but makes no
//! other row late. Rows beyond the [time limit](super::future::time_limit) are not noted here at all.

use std::collections::{BTreeMap, VecDeque};

use model::{Precision, VgroupId};

/// The parts of one INSERT reach their vgroups at slightly different times. Records of different vgroups that are
/// received within this time therefore do not make each other late.
const SIMULTANEOUS_NS: i64 = 5_000_000;
const RECENT_MAX: usize = 4_096;
/// A clock that is set back by less makes rows late for so short a time that nothing is done about it.
const SET_BACK_MIN_NS: i64 = 60_000_000_000;

#[derive(Debug)]
pub(super) struct Watermark {
    precision: Precision,
    delay_ticks: i64,
    max_time: Option<i64>,
    /// A timestamp from a checkpoint or from stored rows, which do not say when it was received.
    stored: Option<i64>,
    /// The newest timestamp that makes rows late, without those in `recent`.
    earlier: Option<i64>,
    /// The receive times of the latest records that raised that timestamp, and their timestamps.
    recent: VecDeque<(i64, i64)>,
    by_vgroup: BTreeMap<VgroupId, i64>,
}

impl Watermark {
    pub fn new(precision: Precision, delay_ticks: i64, max_time: Option<i64>) -> Self {
        let (recent, by_vgroup) = (VecDeque::new(), BTreeMap::new());
        Self { precision, delay_ticks, max_time, stored: max_time, earlier: None, recent, by_vgroup }
    }

    pub fn max_time(&self) -> Option<i64> {
        self.max_time
    }

    /// `None` before the first row.
    pub fn get(&self) -> Option<i64> {
        self.max_time.map(|time| time.saturating_sub(self.delay_ticks))
    }

    /// The watermark that decides which rows of a record are late.
    pub fn before_record(&mut self, vgroup: VgroupId, received_ns: i64) -> Option<i64> {
        let received = self.precision.ticks_from_ns(received_ns);
        self.earlier = self.earlier.max(self.stored.take().filter(|time| *time <= received));
        while let Some(&(at_ns, time)) = self.recent.front()
            && (received_ns.saturating_sub(at_ns) > SIMULTANEOUS_NS || self.recent.len() > RECENT_MAX)
        {
            self.earlier = self.earlier.max(Some(time));
            self.recent.pop_front();
        }
        let newest = self.earlier.max(self.by_vgroup.get(&vgroup).copied());
        newest.map(|time| time.saturating_sub(self.delay_ticks))
    }

    /// Notes the newest timestamp of a record.
    pub fn after_record(&mut self, vgroup: VgroupId, received_ns: i64, time: i64) {
        self.close_until(time);
        let time = time.min(self.precision.ticks_from_ns(received_ns));
        let newest = self.by_vgroup.entry(vgroup).or_insert(time);
        *newest = time.max(*newest);
        if Some(time) > self.earlier.max(self.recent.back().map(|(_, time)| *time)) {
            self.recent.push_back((received_ns, time));
        }
    }

    /// Notes a timestamp that closes windows and makes no row late.
    pub fn close_until(&mut self, time: i64) {
        self.max_time = self.max_time.max(Some(time));
    }

    /// Forgets the timestamps that make rows late if the clock was set back before them. Returns whether it was.
    pub fn follow_clock(&mut self, now_ns: i64) -> bool {
        let newest = self.earlier.max(self.recent.back().map(|(_, time)| *time));
        let was_set_back =
            newest > Some(self.precision.ticks_from_ns(now_ns.saturating_add(SET_BACK_MIN_NS)));
        if was_set_back {
            self.lower_to(i64::MAX);
        }
        was_set_back
    }

    /// Opens the windows after `time` again. No row is late until the next one has been noted.
    pub fn lower_to(&mut self, time: i64) {
        let max_time = self.max_time.min(Some(time));
        *self = Self { max_time, ..Self::new(self.precision, self.delay_ticks, None) };
    }

    /// Notes the newest stored timestamp.
    pub fn raise(&mut self, time: i64) {
        if Some(time) > self.max_time {
            (self.max_time, self.stored) = (Some(time), Some(time));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const NOW: i64 = 10 * HOUR;
    const NOW_NS: i64 = NOW * 1_000_000;

    #[test]
    fn simultaneous_records_of_other_vgroups_make_no_row_late() {
        let mut watermark = Watermark::new(Precision::Ms, 10, None);
        watermark.after_record(VgroupId(2), NOW_NS, 100);
        assert_eq!(watermark.get(), Some(90));
        assert_eq!(watermark.before_record(VgroupId(2), NOW_NS + 1), Some(90));
        assert_eq!(watermark.before_record(VgroupId(3), NOW_NS + 1), None);
        assert_eq!(watermark.before_record(VgroupId(3), NOW_NS + SIMULTANEOUS_NS + 1), Some(90));
    }

    #[test]
    fn a_lead_over_the_clock_closes_windows_and_makes_no_row_late() {
        let mut watermark = Watermark::new(Precision::Ms, 0, None);
        watermark.after_record(VgroupId(2), NOW_NS, NOW + 14 * HOUR);
        assert_eq!(watermark.get(), Some(NOW + 14 * HOUR));
        for vgroup in [2, 3] {
            assert_eq!(watermark.before_record(VgroupId(vgroup), 2 * NOW_NS), Some(NOW));
        }
        // After a restart, only a timestamp that the clock has reached makes rows late.
        for (stored, expected) in [(NOW, Some(NOW)), (NOW + 1, None), (NOW + 14 * HOUR, None)] {
            let mut watermark = Watermark::new(Precision::Ms, 0, Some(stored));
            assert_eq!(watermark.before_record(VgroupId(2), NOW_NS), expected);
        }
    }

    #[test]
    fn rows_are_not_late_by_a_clock_that_was_set_back() {
        let mut watermark = Watermark::new(Precision::Ms, 0, None);
        watermark.after_record(VgroupId(2), 2 * NOW_NS, 2 * NOW);
        assert!(!watermark.follow_clock(2 * NOW_NS - SET_BACK_MIN_NS));
        assert!(watermark.follow_clock(NOW_NS) && !watermark.follow_clock(NOW_NS));
        assert_eq!((watermark.get(), watermark.before_record(VgroupId(2), NOW_NS)), (Some(2 * NOW), None));

        watermark.lower_to(NOW);
        assert_eq!(watermark.get(), Some(NOW));
    }
}
