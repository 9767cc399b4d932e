//! The starts of windows that are equally far apart, without a division for each timestamp.

/// Timestamps up to this far from 0 cause no overflow.
const TICKS_MAX: u64 = 3 << 61;
/// The longest period.
const PERIOD_MAX: u64 = 1 << 60;

/// Starts at a fixed distance.
#[derive(Debug)]
pub(crate) struct Periodic {
    period: u64,
    /// 2^64 divided by the period, rounded down. The quotient that it gives is too small by at most 1.
    reciprocal: u64,
    /// The distance from a start before all permitted timestamps to 0.
    bias: u64,
}

impl Periodic {
    /// `phase` is the distance from some start to 0. `None` unless `period` is positive and of a usual length.
    pub(crate) fn new(phase: i128, period: i64) -> Option<Self> {
        let period = u64::try_from(period).ok().filter(|period| (1..=PERIOD_MAX).contains(period))?;
        let phase = u64::try_from(phase.rem_euclid(period.into())).ok()?;
        Some(Self { period, reciprocal: u64::MAX / period, bias: TICKS_MAX.next_multiple_of(period) + phase })
    }

    /// The latest start at or before `ticks`. `None` near the ends of time.
    #[inline]
    pub(crate) fn start(&self, ticks: i64) -> Option<i64> {
        if ticks.unsigned_abs() > TICKS_MAX {
            return None;
        }
        let distance = self.bias.wrapping_add_signed(ticks);
        let periods = u64::try_from((u128::from(distance) * u128::from(self.reciprocal)) >> 64).ok()?;
        let rest = distance - periods * self.period;
        Some(ticks - rest.min(rest.wrapping_sub(self.period)).cast_signed())
    }
}
