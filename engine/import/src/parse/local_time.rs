//! Wall-clock times and the instants they name in a zone.

use chrono::{NaiveDateTime, Timelike as _};
use model::Zone;
use text::time::IsoTime;

use super::{NS_PER_SECOND, SECONDS_PER_DAY};

/// A time as a cell states it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallTime {
    /// Seconds since 1970-01-01 00:00 on the same clock.
    pub seconds: i64,
    pub fraction_ns: u32,
    /// Decimal places of the second; more than 9 only if those beyond the ninth are not all zero.
    pub digits: u8,
    /// Seconds east of UTC, if stated.
    pub offset: Option<i32>,
}

impl From<IsoTime> for WallTime {
    #[inline]
    fn from(IsoTime { seconds, fraction_ns, digits, offset }: IsoTime) -> Self {
        Self { seconds, fraction_ns, digits, offset }
    }
}

impl WallTime {
    pub fn of(local: NaiveDateTime, offset: Option<i32>) -> Self {
        let fraction_ns = local.nanosecond();
        Self { seconds: local.and_utc().timestamp(), fraction_ns, digits: digits_needed(fraction_ns), offset }
    }

    /// A UTC time from nanoseconds since 1970.
    pub fn from_unix_ns(ns: i128) -> Option<Self> {
        if let Ok(ns) = ns.try_into() {
            return Some(Self::from_unix_ns_i64(ns));
        }
        let seconds = ns.div_euclid(NS_PER_SECOND).try_into().ok()?;
        let fraction_ns = ns.rem_euclid(NS_PER_SECOND).try_into().ok()?;
        Some(Self { seconds, fraction_ns, digits: digits_needed(fraction_ns), offset: Some(0) })
    }

    /// The same for a time that a database with nanoseconds can hold, which avoids dividing 128 bits.
    #[inline]
    pub fn from_unix_ns_i64(ns: i64) -> Self {
        let fraction_ns = ns.rem_euclid(1_000_000_000).try_into().unwrap_or_default();
        Self {
            seconds: ns.div_euclid(1_000_000_000),
            fraction_ns,
            digits: digits_needed(fraction_ns),
            offset: Some(0),
        }
    }

    #[inline]
    fn unix_ns(self, offset: i32) -> i128 {
        (i128::from(self.seconds) - i128::from(offset)) * NS_PER_SECOND + i128::from(self.fraction_ns)
    }
}

fn digits_needed(fraction_ns: u32) -> u8 {
    match (fraction_ns % 1_000_000, fraction_ns % 1_000) {
        (0, _) => 3,
        (_, 0) => 6,
        _ => 9,
    }
}

/// The instants that a wall time can name, in nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instant {
    Unique(i128),
    /// The clocks went back, so the time occurred twice.
    Repeated {
        first: i128,
        second: i128,
    },
    /// The clocks jumped over the time. As in SQL, it is moved forward by the length of the jump.
    Skipped(i128),
}

/// Resolves wall times in one zone.
#[derive(Clone, Copy, Debug)]
pub struct Resolver {
    zone: Zone,
    /// The last day resolved, and the offsets a day before and after it. Zone lookups are slow.
    cached: Option<(i64, [i32; 2])>,
}

impl Resolver {
    pub fn new(zone: Zone) -> Self {
        Self { zone, cached: None }
    }

    #[inline(always)]
    pub fn resolve(&mut self, time: WallTime) -> Instant {
        if let Some(offset) = time.offset {
            return Instant::Unique(time.unix_ns(offset));
        }
        let [before, after] = self.offsets_around(time.seconds.div_euclid(SECONDS_PER_DAY));
        if before == after {
            Instant::Unique(time.unix_ns(before))
        } else {
            self.near_change(time, before, after)
        }
    }

    #[inline(never)]
    fn near_change(&self, time: WallTime, before: i32, after: i32) -> Instant {
        let applies = |offset| self.zone.offset_at(time.seconds - i64::from(offset)) == offset;
        match (applies(before), applies(after)) {
            (true, true) => Instant::Repeated { first: time.unix_ns(before), second: time.unix_ns(after) },
            (true, false) => Instant::Unique(time.unix_ns(before)),
            (false, true) => Instant::Unique(time.unix_ns(after)),
            (false, false) => Instant::Skipped(time.unix_ns(before)),
        }
    }

    #[inline(always)]
    fn offsets_around(&mut self, day: i64) -> [i32; 2] {
        match self.cached {
            Some((cached, offsets)) if cached == day => offsets,
            _ => self.look_up(day),
        }
    }

    #[inline(never)]
    fn look_up(&mut self, day: i64) -> [i32; 2] {
        let offsets = [day - 1, day + 2].map(|day| self.zone.offset_at(day * SECONDS_PER_DAY));
        self.cached = Some((day, offsets));
        offsets
    }
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    #[test]
    fn agrees_with_sql_for_every_half_hour_of_a_year() {
        for (name, expected) in [("Europe/Berlin", 2), ("America/Santiago", 2), ("Australia/Lord_Howe", 1)] {
            let zone = Zone::parse(name).unwrap();
            let (mut resolver, mut repeated) = (Resolver::new(zone), 0);
            for step in 0..365 * 48 {
                let local = DateTime::from_timestamp(1_704_067_200 + step * 1_800, 0).unwrap().naive_utc();
                let instant = resolver.resolve(WallTime::of(local, None));
                repeated += u32::from(matches!(instant, Instant::Repeated { .. }));
                let (Instant::Unique(ns) | Instant::Skipped(ns) | Instant::Repeated { first: ns, .. }) =
                    instant;
                assert_eq!(ns / NS_PER_SECOND, zone.to_unix_s(local).into(), "{name} {local}");
            }
            assert_eq!(repeated, expected, "{name}");
        }
    }
}
