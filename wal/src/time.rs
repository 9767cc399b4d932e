//! Finds the place of a time in the log, and notices where a wrong clock makes it uncertain.
//!
//! Record times never fall within a segment. Between segments they fall only at a [`ClockStep`].

use std::ops::RangeInclusive;

use model::is_far_ahead;

use crate::error::Result;
use crate::format::segment::SegmentHeader;
use crate::reader::WalReader;
use crate::{Kind, LastRecord, Version};

/// A place where the clock was found to be far behind the last record. Either the records before it have times that
/// are too late, or those after it have times that are too early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockStep {
    /// The first version after the step.
    pub version: Version,
    /// The time of the record before it.
    pub from_ns: i64,
    /// What the clock showed.
    pub to_ns: i64,
}

/// Where the records that were received at or after some time begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeCut {
    /// As [`WalReader::version_at_time`].
    pub version: Version,
    /// The record before `version`, if it is known.
    before: Option<LastRecord>,
    /// The record at `version`, unless the log ends there.
    after: Option<LastRecord>,
    time_ns: i64,
}

impl ClockStep {
    fn before(header: &SegmentHeader) -> Option<Self> {
        let from_ns = header.before?.time_ns;
        header.follows_clock_step().then_some(Self {
            version: header.first,
            from_ns,
            to_ns: header.created_ns,
        })
    }
}

impl WalReader {
    /// The clock steps among the retained records, oldest first. Does no I/O.
    #[must_use]
    pub fn clock_steps(&self) -> Vec<ClockStep> {
        self.segments().iter().filter_map(|segment| ClockStep::before(&segment.header)).collect()
    }

    /// The version after the last record whose time is before `time_ns`; the first version if there is none.
    ///
    /// # Errors
    /// As [`Reader::next`](crate::Reader::next).
    pub fn version_at_time(&self, time_ns: i64) -> Result<Version> {
        let segments = self.segments();
        let mut end = self.next_version();
        for (index, segment) in segments.iter().enumerate().rev() {
            let header = &segment.header;
            let may_fall = header.follows_clock_step();
            // Each header stores the time of the previous segment's last record. Skip the segments that begin too late.
            if index == 0 || may_fall || header.before.is_none_or(|last| last.time_ns < time_ns) {
                let mut reader = self.reader(segment.version_before_time(time_ns)?);
                let mut found = reader.position();
                while found < end && reader.next_identity()?.is_some_and(|record| record.time_ns < time_ns) {
                    found = reader.position();
                }
                if index == 0 || !may_fall || found > segment.first() {
                    return Ok(found);
                }
            }
            end = end.min(segment.first());
        }
        Ok(end)
    }

    /// Cuts the log at `time_ns`. Ask the result whether the cut is [certain](TimeCut::uncertain_times).
    ///
    /// # Errors
    /// As [`Reader::next`](crate::Reader::next).
    pub fn cut_at_time(&self, time_ns: i64) -> Result<TimeCut> {
        let version = self.version_at_time(time_ns)?;
        let before = match version.prev().filter(|_| version > self.first_version()) {
            Some(previous) => self.identity(previous)?,
            None => self.before_first(),
        };
        Ok(TimeCut { version, before, after: self.identity(version)?, time_ns })
    }

    /// The uncertain times around `cut` in a log of data format 9 or earlier. Its times never fall, so while the clock was behind
    /// the last record, all changes got that record's time. They were received in one of the gaps beside it.
    ///
    /// # Errors
    /// As [`Reader::next`](crate::Reader::next).
    pub fn uncertain_repeated_times(&self, cut: &TimeCut) -> Result<Option<RangeInclusive<i64>>> {
        let Some(before) = cut.before else { return Ok(None) };
        let after_ns = cut.after.map_or(i64::MAX, |after| after.time_ns);
        let is_uncertain = is_far_ahead(after_ns, before.time_ns)
            && (self.repeats(before.time_ns)? || (cut.after.is_some() && self.repeats(after_ns)?));
        Ok(is_uncertain.then_some(before.time_ns..=after_ns))
    }

    /// Whether a change has the time `time_ns`, as the record before it has. The log's own records often do.
    fn repeats(&self, time_ns: i64) -> Result<bool> {
        let mut reader = self.reader(self.version_at_time(time_ns)?.next());
        while let Some(record) = reader.next()?.filter(|record| record.time_ns == time_ns) {
            if matches!(record.kind, Kind::Data | Kind::Meta | Kind::Delete) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl TimeCut {
    /// The approximate times at which a wrong clock may have put records on the wrong side of the cut, if any. `steps` are
    /// those of this log and of any that it was copied from. No record was received after `now_ns`.
    #[must_use]
    pub fn uncertain_times(&self, steps: &[ClockStep], now_ns: i64) -> Option<RangeInclusive<i64>> {
        let before_ns = self.before.map_or(i64::MIN, |before| before.time_ns);
        let after_ns = self.after.map(|after| after.time_ns);
        let of_step = |step: &ClockStep| {
            if step.version > self.version {
                // The next record may be one whose time is too late.
                after_ns.filter(|after_ns| *after_ns > step.to_ns).map(|_| {
                    let end_ns = if is_far_ahead(step.from_ns, now_ns) { step.to_ns } else { step.from_ns };
                    before_ns.min(step.to_ns)..=end_ns.max(self.time_ns)
                })
            } else if is_far_ahead(step.from_ns, now_ns) {
                // The times before the step are in the future, so those after it are the right ones.
                is_far_ahead(self.time_ns, now_ns).then_some(now_ns..=step.from_ns.max(self.time_ns))
            } else {
                // The previous record may be one whose time is too early.
                let is_uncertain = self.version > step.version && before_ns <= step.from_ns;
                is_uncertain.then_some(step.to_ns..=step.from_ns.max(after_ns.unwrap_or(now_ns)))
            }
        };
        let future = || after_ns.filter(|after_ns| is_far_ahead(*after_ns, now_ns));
        steps.iter().find_map(of_step).or_else(|| future().map(|after_ns| before_ns..=after_ns))
    }
}
