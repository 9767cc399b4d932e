//! The watermark: the newest source timestamp minus WATERMARK.

use std::collections::{BTreeMap, VecDeque};

use model::VgroupId;

/// The parts of one INSERT reach their vgroups at slightly different times. Records of different vgroups that are
/// received within this time therefore do not expire each other.
const SIMULTANEOUS_NS: i64 = 5_000_000;
const RECENT_MAX: usize = 4_096;

#[derive(Debug)]
pub(super) struct Watermark {
    delay_ticks: i64,
    max_time: Option<i64>,
    /// The newest timestamp, without those in `recent`.
    earlier: Option<i64>,
    /// The receive times of the latest records that raised `max_time`, and their timestamps.
    recent: VecDeque<(i64, i64)>,
    by_vgroup: BTreeMap<VgroupId, i64>,
}

impl Watermark {
    pub fn new(delay_ticks: i64, max_time: Option<i64>) -> Self {
        Self { delay_ticks, max_time, earlier: max_time, recent: VecDeque::new(), by_vgroup: BTreeMap::new() }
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
        if Some(time) > self.max_time {
            self.max_time = Some(time);
            self.recent.push_back((received_ns, time));
        }
    }

    /// Notes the newest stored timestamp.
    pub fn raise(&mut self, time: i64) {
        self.max_time = self.max_time.max(Some(time));
        self.earlier = self.earlier.max(Some(time));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simultaneous_records_of_other_vgroups_expire_nothing() {
        let mut watermark = Watermark::new(10, None);
        watermark.after_record(VgroupId(2), 0, 100);
        assert_eq!(watermark.get(), Some(90));
        assert_eq!(watermark.before_record(VgroupId(2), 1), Some(90));
        assert_eq!(watermark.before_record(VgroupId(3), 1), None);
        assert_eq!(watermark.before_record(VgroupId(3), SIMULTANEOUS_NS + 1), Some(90));
    }
}
