//! The starts of windows that are equally far apart, without a division for each timestamp.

/// Timestamps up to this far from 0 cause no overflow.
const TICKS_MAX: u64 = 3 << 61;
/// The longest period.
const PERIOD_MAX: u64 = 1 << 60;
/// Distances of this many bits are divided exactly by a 32-bit factor.
const NARROW_BITS: u32 = 31;
/// The largest unit of such distances is 2 to this power, so that they cause no overflow beyond [`TICKS_MAX`].
const UNIT_BITS_MAX: u32 = 20;

/// Starts at a fixed distance.
#[derive(Debug)]
pub(crate) struct Periodic {
    period: u64,
    /// 2^64 divided by the period, rounded down. The quotient that it gives is too small by at most 1.
    reciprocal: u64,
    /// The distance from a start before all permitted timestamps to 0.
    bias: u64,
    narrow: Option<Narrow>,
}

/// Divides short distances by a period, after Granlund and Montgomery, "Division by invariant integers using
/// multiplication" (1994), theorem 4.2.
#[derive(Clone, Copy, Debug)]
struct Narrow {
    /// Distances are counted in units of 2 to this power, which divides the period.
    unit_bits: u32,
    /// In units.
    period: u32,
    /// 2 to the power of `factor_bits`, divided by `period` and rounded up.
    factor: u32,
    factor_bits: u32,
    /// Whole periods that make at most half of the longest distance, in ticks.
    reach: i64,
}

impl Narrow {
    fn new(period: u64) -> Option<Self> {
        let (unit_bits, half) = (period.trailing_zeros().min(UNIT_BITS_MAX), 1_u32 << (NARROW_BITS - 1));
        let period = u32::try_from(period >> unit_bits).ok().filter(|period| (1..=half).contains(period))?;
        let factor_bits = NARROW_BITS + period.next_power_of_two().trailing_zeros();
        let factor = u32::try_from((1_u64 << factor_bits).div_ceil(u64::from(period))).ok()?;
        let reach = i64::from(half - half % period) << unit_bits;
        Some(Self { unit_bits, period, factor, factor_bits, reach })
    }
}

impl Periodic {
    /// `phase` is the distance from some start to 0. `None` unless `period` is positive and of a usual length.
    pub(crate) fn new(phase: i128, period: i64) -> Option<Self> {
        let period = u64::try_from(period).ok().filter(|period| (1..=PERIOD_MAX).contains(period))?;
        let phase = u64::try_from(phase.rem_euclid(period.into())).ok()?;
        let bias = TICKS_MAX.next_multiple_of(period) + phase;
        Some(Self { period, reciprocal: u64::MAX / period, bias, narrow: Narrow::new(period) })
    }

    /// Appends the start of each of `ticks`, in a loop without branches. Returns false, and appends nothing, unless they
    /// are all near the first.
    pub(crate) fn append_near(&self, ticks: &[i64], starts: &mut Vec<i64>) -> bool {
        const LOW: u64 = 0xFFFF_FFFF;
        let first = ticks.first().and_then(|first| self.start(*first));
        let Some((first, narrow)) = first.zip(self.narrow) else { return false };
        let Narrow { unit_bits, period, factor, factor_bits, reach } = narrow;
        let base = first - reach;
        let distance = move |tick: i64| tick.wrapping_sub(base).cast_unsigned();
        let all = ticks.iter().fold(0_u64, |all, tick| all | distance(*tick));
        if all >> (NARROW_BITS + unit_bits) != 0 {
            return false;
        }
        // The masks change no value. They let the compiler use 32-bit multiplications, which vectorize.
        starts.extend(ticks.iter().map(move |tick| {
            let periods = (((distance(*tick) >> unit_bits) & LOW) * u64::from(factor)) >> factor_bits;
            base + (((periods & LOW) * u64::from(period)) << unit_bits).cast_signed()
        }));
        true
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

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn near_timestamps_have_the_same_starts_as_single_ones() {
        let mut random = StdRng::seed_from_u64(75);
        for period in
            [1_i64, 7, 1_024, 60_000, 86_400_000, (1 << 29) + 1, (1 << 30) - 1, 60_000_000_000, 1 << 45]
        {
            let periodic = Periodic::new(5, period).unwrap();
            let mut appended = 0;
            for shift in (3_u32..64).cycle().take(2_000) {
                let first = random.random::<i64>() >> random.random_range(3..64_u32);
                let start = periodic.start(first + (random.random::<i64>() >> shift)).unwrap();
                let ticks = [first, start - 1, start, start + period - 1];
                let (mut starts, mut expected) = (Vec::new(), Vec::new());
                if periodic.append_near(&ticks, &mut starts) {
                    expected.extend(ticks.map(|tick| periodic.start(tick).unwrap()));
                    appended += 1;
                }
                assert_eq!(starts, expected, "{period} {ticks:?}");
            }
            assert!(appended > 0, "{period}");
            for ticks in [[0, i64::MIN], [0, i64::MAX], [i64::MIN; 2], [i64::MAX; 2]] {
                assert!(!periodic.append_near(&ticks, &mut Vec::new()));
            }
        }
    }
}
