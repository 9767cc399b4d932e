//! What the times of a column have in common.

use model::{Precision, Zone};

use crate::parse::SECONDS_PER_DAY;
use crate::parse::local_time::{Instant, Resolver, WallTime};

/// The times that one notation finds in a column.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    pub count: u64,
    /// Whether some time has no offset.
    pub has_local: bool,
    /// Seconds since 1970, ignoring the zone.
    pub earliest_s: i64,
    pub has_time_of_day: bool,
    pub has_repeated_hour: bool,
    pub has_skipped_time: bool,
    pub(super) latest_s: i64,
    /// Equal for columns with the same instants on the same lines. It is a sum, so lines can be added in any order.
    pub(super) checksum: u64,
    digits: u8,
    resolver: Resolver,
}

impl Extent {
    pub(super) fn new(zone: Zone) -> Self {
        Self {
            count: 0,
            has_local: false,
            earliest_s: i64::MAX,
            latest_s: i64::MIN,
            checksum: 0,
            has_time_of_day: false,
            has_repeated_hour: false,
            has_skipped_time: false,
            digits: 0,
            resolver: Resolver::new(zone),
        }
    }

    #[inline]
    pub(super) fn add(&mut self, time: WallTime, line: u64) {
        self.count += 1;
        self.has_local |= time.offset.is_none();
        self.latest_s = self.latest_s.max(time.seconds);
        let seconds = time.seconds.wrapping_sub(time.offset.unwrap_or(0).into()).cast_unsigned();
        let parts = [seconds, time.fraction_ns.into(), line];
        let hash = parts
            .iter()
            .fold(0_u64, |hash, part| (hash ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29));
        self.checksum = self.checksum.wrapping_add(hash);
        self.earliest_s = self.earliest_s.min(time.seconds);
        self.digits = self.digits.max(time.digits);
        self.has_time_of_day |= time.seconds % SECONDS_PER_DAY != 0;
        match self.resolver.resolve(time) {
            Instant::Unique(_) => {}
            Instant::Repeated { .. } => self.has_repeated_hour = true,
            Instant::Skipped(_) => self.has_skipped_time = true,
        }
    }

    pub(super) fn merge(self, other: &Self) -> Self {
        Self {
            count: self.count + other.count,
            has_local: self.has_local || other.has_local,
            latest_s: self.latest_s.max(other.latest_s),
            checksum: self.checksum.wrapping_add(other.checksum),
            earliest_s: self.earliest_s.min(other.earliest_s),
            has_time_of_day: self.has_time_of_day || other.has_time_of_day,
            has_repeated_hour: self.has_repeated_hour || other.has_repeated_hour,
            has_skipped_time: self.has_skipped_time || other.has_skipped_time,
            digits: self.digits.max(other.digits),
            ..self
        }
    }

    /// The days from the first to the last. A final `24:00` starts no day.
    pub(super) fn days(&self) -> u64 {
        let last_s = self.latest_s.saturating_sub(i64::from(self.has_time_of_day));
        last_s.div_euclid(SECONDS_PER_DAY).abs_diff(self.earliest_s.div_euclid(SECONDS_PER_DAY)) + 1
    }

    /// The coarsest precision that keeps every digit.
    pub fn precision(&self) -> Precision {
        match self.digits {
            0..=3 => Precision::Ms,
            4..=6 => Precision::Us,
            _ => Precision::Ns,
        }
    }
}
