//! The watermark: the newest source timestamp minus WATERMARK.
//!
//! A burst of rows without timestamps runs ahead of the clock. Its lead closes windows, but makes no other row late.

use std::collections::{BTreeMap, VecDeque};

use model::{Precision, VgroupId};
use vnode::GENERATED_AHEAD_MAX_NS;

/// The parts of one INSERT reach their vgroups at slightly different times. Records of different vgroups that are
/// received within this time therefore do not expire each other.
const SIMULTANEOUS_NS: i64 = 5_000_000;
const RECENT_MAX: usize = 4_096;

#[derive(Debug)]
pub(super) struct Watermark {
    precision: Precision,
    delay_ticks: i64,
    max_time: Option<i64>,
    /// A timestamp from a checkpoint or from stored rows, which do not say whether it was generated.
    stored: Option<i64>,
    /// The newest timestamp that expires rows, without those in `recent`.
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

    /// The watermark that decides which rows of a record have expired.
    pub fn before_record(&mut self, vgroup: VgroupId, received_ns: i64) -> Option<i64> {
        if let Some(time) = self.stored.take() {
            let lead = time.saturating_sub(self.precision.ticks_from_ns(received_ns));
            let lead_max = self.precision.ticks_from_ns(GENERATED_AHEAD_MAX_NS);
            let may_be_generated = (1..=lead_max).contains(&lead);
            let time = if may_be_generated { time.saturating_sub(lead_max) } else { time };
            self.earlier = self.earlier.max(Some(time));
        }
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
        let newest = self.by_vgroup.entry(vgroup).or_insert(time);
        *newest = time.max(*newest);
        self.max_time = self.max_time.max(Some(time));
        if Some(time) > self.earlier.max(self.recent.back().map(|(_, time)| *time)) {
            self.recent.push_back((received_ns, time));
        }
    }

    /// Notes the newest timestamp that the server has generated for a record.
    pub fn after_generated(&mut self, vgroup: VgroupId, received_ns: i64, time: i64) {
        self.after_record(vgroup, received_ns, time.min(self.precision.ticks_from_ns(received_ns)));
        self.max_time = self.max_time.max(Some(time));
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

    #[test]
    fn simultaneous_records_of_other_vgroups_expire_nothing() {
        let mut watermark = Watermark::new(Precision::Ms, 10, None);
        watermark.after_record(VgroupId(2), 0, 100);
        assert_eq!(watermark.get(), Some(90));
        assert_eq!(watermark.before_record(VgroupId(2), 1), Some(90));
        assert_eq!(watermark.before_record(VgroupId(3), 1), None);
        assert_eq!(watermark.before_record(VgroupId(3), SIMULTANEOUS_NS + 1), Some(90));
    }

    #[test]
    fn the_lead_of_generated_timestamps_expires_nothing() {
        const HOUR: i64 = 3_600_000;
        let (now, now_ns) = (10 * HOUR, 10 * HOUR * 1_000_000);
        let mut watermark = Watermark::new(Precision::Ms, 0, None);
        watermark.after_generated(VgroupId(2), now_ns, now + HOUR);
        assert_eq!(watermark.get(), Some(now + HOUR));
        for vgroup in [2, 3] {
            assert_eq!(watermark.before_record(VgroupId(vgroup), 2 * now_ns), Some(now));
        }
        // After a restart, only a timestamp that cannot have been generated counts in full.
        for (stored, expected) in [(now, now), (now + HOUR, now - HOUR), (now + 3 * HOUR, now + 3 * HOUR)] {
            let mut watermark = Watermark::new(Precision::Ms, 0, Some(stored));
            assert_eq!(watermark.before_record(VgroupId(2), now_ns), Some(expected));
        }
    }
}
