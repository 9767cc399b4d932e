//! Where INTERVAL windows begin and end.

use chrono::{Datelike, NaiveDate, NaiveTime};
use model::{Code, DurationLiteral, Error, Precision, Result, TimeUnit, Zone};
use serde::{Deserialize, Serialize};
use sql::ast::{Window, WindowDuration};

use crate::calendar::periodic::Periodic;
use crate::calendar::{Calendar, WallClock, checked_add_months, local, within_time};

/// A length of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Step {
    Ticks(i64),
    /// Calendar months.
    Months(i64),
}

/// Longest step of months: ten thousand years, longer than any timestamp's range. The calendar ends some way beyond.
const MONTHS_MAX: i64 = 12 * 10_000;

/// Where the calendar ends, in months from 1900 either way.
const MONTHS_END: i64 = 12 * 262_143;

/// The windows of one INTERVAL clause.
///
/// Windows are laid out in wall-clock time, which private methods take and return. The others work on instants.
///
/// A window holds its start and not its end. For CLOSED RIGHT, callers look up the tick before a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "GridSpec", try_from = "GridSpec")]
pub struct Grid {
    interval: Step,
    /// Distance of neighbouring starts.
    sliding: Step,
    /// The grid lies this much to the right.
    offset: Step,
    /// The session's clock for days, weeks, months and years; UTC for shorter units.
    clock: WallClock,
    zone: Zone,
    precision: Precision,
}

/// The serialized form of a [`Grid`].
#[derive(Serialize, Deserialize)]
struct GridSpec {
    interval: Step,
    sliding: Step,
    offset: Step,
    calendar: Calendar,
}

impl From<Grid> for GridSpec {
    fn from(Grid { interval, sliding, offset, zone, precision, .. }: Grid) -> Self {
        Self { interval, sliding, offset, calendar: Calendar { precision, zone } }
    }
}

impl TryFrom<GridSpec> for Grid {
    type Error = Error;

    fn try_from(GridSpec { interval, sliding, offset, calendar }: GridSpec) -> Result<Self> {
        let at_least = |step, min| match step {
            Step::Ticks(ticks) => ticks >= min,
            Step::Months(months) => (min..=MONTHS_MAX).contains(&months),
        };
        if !at_least(interval, 1) || !at_least(offset, 0) {
            return Err(Error::with(
                Code::OutOfRange,
                format_args!("interval={interval:?} offset={offset:?}"),
            ));
        }
        let Calendar { precision, zone } = calendar;
        let sliding = checked_sliding(sliding, interval, precision)?;
        Ok(Self { interval, sliding, offset, clock: WallClock::new(zone, precision), zone, precision })
    }
}

impl Grid {
    /// Reads the clause. `first` is the lower bound that WHERE sets, for an offset of AUTO.
    pub fn new(window: &Window, precision: Precision, zone: Zone, first: i64) -> Result<Self> {
        let Window::Interval { interval, offset, sliding, .. } = window else {
            return Err(Error::internal(format_args!("window has no grid: window={}", window.name())));
        };
        let step = |d: WindowDuration| -> Result<Step> {
            Ok(match d {
                WindowDuration::Ticks(ticks) => Step::Ticks(ticks),
                WindowDuration::Literal(d) => {
                    let too_long =
                        || Error::with(Code::OutOfRange, format_args!("window duration {d} is too long"));
                    match d.months() {
                        Some(months) if months > MONTHS_MAX => return Err(too_long()),
                        Some(months) => Step::Months(months),
                        None => Step::Ticks(d.ticks(precision).ok_or_else(too_long)?),
                    }
                }
                WindowDuration::Auto => Step::Ticks(0),
            })
        };
        let length = step(*interval)?;
        if matches!(length, Step::Ticks(n) | Step::Months(n) if n < 1) {
            return Err(Error::text(Code::IntervalTooSmall, "Interval cannot be less than 1 ms"));
        }
        let unit = |d: &WindowDuration| match d {
            WindowDuration::Literal(d) => Some(d.unit),
            _ => None,
        };
        let is_local =
            matches!(unit(interval), Some(TimeUnit::Day | TimeUnit::Week | TimeUnit::Month | TimeUnit::Year));
        let zone = if is_local { zone } else { Zone::UTC };
        let clock = WallClock::new(zone, precision);
        let mut grid =
            Self { interval: length, sliding: length, offset: Step::Ticks(0), clock, zone, precision };
        if let Some(sliding) = sliding {
            grid.sliding = checked_sliding(step(*sliding)?, length, precision)?;
        }
        match offset {
            None => {}
            Some(WindowDuration::Auto) => grid.align_to(first.saturating_sub(window.row_shift_ticks())),
            Some(offset) => {
                check_offset(unit(offset), step(*offset)?, length, precision)?;
                grid.offset = step(*offset)?;
            }
        }
        Ok(grid)
    }

    /// Shifts the grid so that a window begins at the lower bound.
    fn align_to(&mut self, first: i64) {
        if first == i64::MIN {
            return;
        }
        let first = self.clock.reading(first);
        self.offset = Step::Ticks(within_time(first.saturating_sub(self.last_start(first))));
    }

    /// The latest start at or before `ticks`. Windows may begin before the first tick and end behind the last one.
    fn last_start(&self, ticks: i128) -> i128 {
        match self.sliding {
            Step::Ticks(sliding) => {
                let offset = match self.offset {
                    Step::Ticks(offset) => offset,
                    // Months only shift a grid of months.
                    Step::Months(_) => 0,
                };
                let (sliding, origin) = (i128::from(sliding), i128::from(offset));
                (ticks - origin).div_euclid(sliding) * sliding + origin
            }
            Step::Months(months) => {
                let mut index = self.month_index(self.unshifted(ticks)).div_euclid(months) * months;
                // An offset of days may reach past the month's own end.
                while self.month_start(index) > ticks {
                    index -= months;
                }
                while self.month_start(index + months) <= ticks {
                    index += months;
                }
                self.month_start(index)
            }
        }
    }

    fn unshifted(&self, ticks: i128) -> i64 {
        match self.offset {
            Step::Ticks(offset) => within_time(ticks.saturating_sub(i128::from(offset))),
            Step::Months(offset) => {
                let ticks = within_time(ticks);
                checked_add_months(ticks, -offset, self.precision, Zone::UTC).unwrap_or(ticks)
            }
        }
    }

    /// Months from January 1900 to the local month of `ticks`.
    fn month_index(&self, ticks: i64) -> i64 {
        local(ticks, self.precision, Zone::UTC)
            .map_or(MONTHS_END * ticks.signum(), |t| i64::from(t.year() - 1900) * 12 + i64::from(t.month0()))
    }

    /// Start of the window of month `index`, offset included. Where the calendar has no such month, it lies beyond all time.
    fn month_start(&self, index: i64) -> i128 {
        let beyond = if index < 0 { i128::MIN } else { i128::MAX };
        let index = match self.offset {
            Step::Months(offset) => index + offset,
            Step::Ticks(_) => index,
        };
        let Ok(year) = i32::try_from(index.div_euclid(12) + 1900) else { return beyond };
        let month = u32::try_from(index.rem_euclid(12)).unwrap_or(0) + 1;
        let Some(date) = NaiveDate::from_ymd_opt(year, month, 1) else { return beyond };
        let midnight = i128::from(date.and_time(NaiveTime::MIN).and_utc().timestamp());
        let start = midnight * i128::from(self.precision.ticks_per_second());
        match self.offset {
            Step::Ticks(offset) => start + i128::from(offset),
            Step::Months(_) => start,
        }
    }

    fn after(&self, start: i128) -> i128 {
        match self.sliding {
            Step::Ticks(sliding) => start + i128::from(sliding),
            Step::Months(months) => self.month_start(self.month_index(self.unshifted(start)) + months),
        }
    }

    fn before(&self, start: i128) -> i128 {
        match self.sliding {
            Step::Ticks(sliding) => start - i128::from(sliding),
            Step::Months(months) => self.month_start(self.month_index(self.unshifted(start)) - months),
        }
    }

    fn end_of(&self, start: i128) -> i128 {
        match self.interval {
            Step::Ticks(interval) => start + i128::from(interval),
            Step::Months(_) if self.interval == self.sliding => self.after(start),
            Step::Months(months) => {
                let start = within_time(start);
                let end = checked_add_months(start, months, self.precision, Zone::UTC);
                end.map_or(i128::MAX, i128::from)
            }
        }
    }

    /// Wall-clock start of the window that begins at the instant `start`. Starts that the clock skips all map to the
    /// instant of the transition, and the latest of them defines the window.
    fn wall_start(&self, start: i64) -> i128 {
        match self.clock {
            WallClock::Fixed(_) => self.clock.reading(start),
            WallClock::Named(..) => self.last_start(self.clock.reached(start)),
        }
    }

    /// The start after `start`. The first and the last tick stand for what lies beyond time, here and below.
    pub fn next(&self, start: i64) -> i64 {
        self.clock.instant(self.after(self.wall_start(start)))
    }

    /// End of the window that begins at `start`, not included.
    pub fn end(&self, start: i64) -> i64 {
        self.clock.instant(self.end_of(self.wall_start(start)))
    }

    /// Whether windows overlap.
    pub fn slides(&self) -> bool {
        self.sliding != self.interval
    }

    /// Start and end of the one window that holds `ticks`; of windows that slide, of the last.
    pub fn holding(&self, ticks: i64) -> (i64, i64) {
        let start = self.last_start(self.clock.reached(ticks));
        (self.clock.instant(start), self.clock.instant(self.end_of(start)))
    }

    /// `None` unless all starts are equally far apart.
    pub(crate) fn periodic(&self) -> Option<Periodic> {
        let (Step::Ticks(period), WallClock::Fixed(_)) = (self.sliding, self.clock) else { return None };
        Periodic::new(self.clock.reading(0) - self.last_start(self.clock.reading(0)), period)
    }

    /// Starts of all windows that hold `ticks`, ascending.
    pub fn starts(&self, ticks: i64, into: &mut Vec<i64>) {
        let begin = into.len();
        let wall = self.clock.reached(ticks);
        // An end is clipped to the last day of its month, so an earlier window may end up to a day later.
        let slack = match self.interval {
            Step::Months(_) => i128::from(86_400 * self.precision.ticks_per_second()),
            Step::Ticks(_) => 0,
        };
        let mut start = self.last_start(wall);
        let mut pushed = None;
        loop {
            let end = self.end_of(start);
            if end <= wall - slack {
                break;
            }
            let instant = self.clock.instant(start);
            if end > wall && pushed != Some(instant) {
                into.push(instant);
                pushed = Some(instant);
            }
            let previous = self.before(start);
            // Of windows that began before time there is one.
            if previous >= start || instant == i64::MIN {
                break;
            }
            start = previous;
        }
        into[begin..].reverse();
    }

    /// Start of the first window that holds `ticks`.
    pub fn first_containing(&self, ticks: i64) -> i64 {
        let mut starts = Vec::new();
        self.starts(ticks, &mut starts);
        starts.first().copied().unwrap_or_else(|| self.holding(ticks).0)
    }
}

fn average(step: Step, precision: Precision) -> i64 {
    match step {
        Step::Ticks(ticks) => ticks,
        // As TDengine compares months with ticks: 30 days each.
        Step::Months(months) => {
            let month = DurationLiteral { count: 30, unit: TimeUnit::Day };
            month.ticks(precision).unwrap_or(i64::MAX).saturating_mul(months)
        }
    }
}

fn checked_sliding(sliding: Step, interval: Step, precision: Precision) -> Result<Step> {
    let Step::Ticks(ticks) = sliding else {
        return if sliding == interval { Ok(sliding) } else { Err(Error::of(Code::SlidingCalendar)) };
    };
    let length = average(interval, precision);
    if ticks > length {
        return Err(Error::of(Code::SlidingTooLarge));
    }
    if ticks < 1 || ticks < length / 100 {
        return Err(Error::of(Code::SlidingTooSmall));
    }
    Ok(sliding)
}

fn check_offset(unit: Option<TimeUnit>, offset: Step, interval: Step, precision: Precision) -> Result<()> {
    let negative = matches!(offset, Step::Ticks(n) | Step::Months(n) if n < 0);
    if negative {
        return Err(Error::of(Code::OffsetNegative));
    }
    if unit == Some(TimeUnit::Year) && matches!(interval, Step::Months(m) if m % 12 != 0) {
        return Err(Error::of(Code::OffsetUnit));
    }
    let shorter = match (offset, interval) {
        (Step::Months(_), Step::Ticks(_)) => false,
        _ => average(offset, precision) < average(interval, precision),
    };
    if shorter { Ok(()) } else { Err(Error::of(Code::OffsetTooLarge)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grid(interval: &str, offset: Option<&str>, sliding: Option<&str>, zone: Zone) -> Result<Grid> {
        let d = |t: &str| WindowDuration::Literal(DurationLiteral::parse(t).unwrap());
        let window = Window::Interval {
            interval: d(interval),
            offset: offset.map(d),
            sliding: sliding.map(d),
            closes_right: false,
        };
        Grid::new(&window, Precision::Ms, zone, i64::MIN)
    }

    fn at(text: &str) -> i64 {
        model::parse_timestamp(text, Precision::Ms, Zone::UTC).unwrap()
    }

    #[test]
    fn days_follow_the_zone_and_hours_do_not() {
        let shanghai = Zone::parse("Asia/Shanghai").unwrap();
        let row = at("2024-03-01T17:00:00Z");
        assert_eq!(grid("1d", None, None, shanghai).unwrap().holding(row).0, at("2024-03-01T16:00:00Z"));
        assert_eq!(grid("24h", None, None, shanghai).unwrap().holding(row).0, at("2024-03-01T00:00:00Z"));
        assert_eq!(grid("1w", None, None, Zone::UTC).unwrap().holding(at("2024-03-01")).0, at("2024-02-29"));
    }

    #[test]
    fn periodic_starts_equal_the_general_ones() {
        use rand::{RngExt as _, SeedableRng as _};

        let mut random = rand::rngs::StdRng::seed_from_u64(55);
        for (interval, offset) in
            [("1a", None), ("7s", Some("3s")), ("1h", None), ("1d", Some("2h")), ("900w", None)]
        {
            let grid = grid(interval, offset, None, Zone::Fixed(-19_800)).unwrap();
            let periodic = grid.periodic().unwrap();
            for shift in (1..64).cycle().take(2_000) {
                let (start, end) = grid.holding(random.random::<i64>() >> shift);
                for ticks in [start - 1, start, end - 1, end] {
                    assert_eq!(periodic.start(ticks), Some(grid.holding(ticks).0), "{interval} {ticks}");
                }
            }
            assert_eq!([i64::MIN, i64::MAX].map(|ticks| periodic.start(ticks)), [None; 2]);
        }
        assert!(grid("1n", None, None, Zone::UTC).unwrap().periodic().is_none());
        assert!(grid("1d", None, None, Zone::parse("Europe/Berlin").unwrap()).unwrap().periodic().is_none());
    }

    #[test]
    fn months_and_years() {
        let month = grid("1n", None, None, Zone::UTC).unwrap();
        assert_eq!(month.holding(at("2024-02-29")).0, at("2024-02-01"));
        assert_eq!(month.end(at("2024-02-01")), at("2024-03-01"));
        let shifted = grid("1n", Some("1d"), None, Zone::UTC).unwrap();
        assert_eq!(shifted.holding(at("2024-03-01")).0, at("2024-02-02"));
        assert_eq!(shifted.end(at("2024-02-02")), at("2024-03-02"));
        assert_eq!(grid("2y", None, None, Zone::UTC).unwrap().holding(at("2025-05-05")).0, at("2024-01-01"));
        assert_eq!(checked_add_months(at("2024-01-31"), 1, Precision::Ms, Zone::UTC), Some(at("2024-02-29")));
    }

    #[test]
    fn sliding_windows_that_hold_an_instant() {
        let grid = grid("2m", Some("30s"), Some("1m"), Zone::UTC).unwrap();
        let mut starts = Vec::new();
        grid.starts(at("2024-03-01 00:00:00"), &mut starts);
        assert_eq!(starts, [at("2024-02-29 23:58:30"), at("2024-02-29 23:59:30")]);
    }

    #[test]
    fn refuses_bad_clauses() {
        let code = |r: Result<Grid>| r.unwrap_err().code();
        assert_eq!(code(grid("1m", None, Some("2m"), Zone::UTC)), Code::SlidingTooLarge);
        assert_eq!(code(grid("1h", None, Some("1s"), Zone::UTC)), Code::SlidingTooSmall);
        assert_eq!(code(grid("1y", None, Some("1n"), Zone::UTC)), Code::SlidingCalendar);
        assert_eq!(code(grid("1m", Some("1m"), None, Zone::UTC)), Code::OffsetTooLarge);
        assert_eq!(code(grid("1n", Some("1y"), None, Zone::UTC)), Code::OffsetUnit);
        assert_eq!(code(grid("1u", None, None, Zone::UTC)), Code::IntervalTooSmall);
    }

    #[test]
    fn endless_months_are_one_window_or_refused() {
        for count in [MONTHS_MAX / 12, MONTHS_MAX, 300_000, 2_147_483_648, i64::MAX] {
            for (unit, months) in [(TimeUnit::Month, 1), (TimeUnit::Year, 12)] {
                let interval = WindowDuration::Literal(DurationLiteral { count, unit });
                let window = Window::Interval { interval, offset: None, sliding: None, closes_right: false };
                let grid = Grid::new(&window, Precision::Ms, Zone::UTC, i64::MIN);
                if count > MONTHS_MAX / months {
                    assert_eq!(grid.unwrap_err().code(), Code::OutOfRange, "{count} {unit:?}");
                    continue;
                }
                let grid = grid.unwrap();
                let now = 1_709_251_200_000;
                let start = grid.holding(now).0;
                assert!(start <= now && now < grid.end(start), "{count} {unit:?}");
            }
        }
    }

    /// Aggregation finds windows by row, FILL enumerates them, and `_wend` follows from the start alone.
    #[test]
    fn lookup_and_enumeration_agree_around_transitions() {
        const DAY: i64 = 86_400_000;
        for (zone, day) in [
            ("Europe/Berlin", "2024-03-31"),
            ("Europe/Berlin", "2024-10-27"),
            ("America/Sao_Paulo", "2018-11-04"),
            ("America/Havana", "2023-11-05"),
            ("America/St_Johns", "2010-11-07"),
            ("Australia/Lord_Howe", "2024-04-07"),
            ("Pacific/Apia", "2011-12-30"),
            ("-03:30", "2024-02-29"),
        ] {
            for clause in [
                ("1d", None, None),
                ("1d", Some("150m"), None),
                ("1w", Some("3d"), None),
                ("2d", None, Some("1d")),
                ("1d", Some("1a"), Some("25m")),
                ("1n", Some("26d"), None),
                ("1n", None, Some("12h")),
            ] {
                let grid = grid(clause.0, clause.1, clause.2, Zone::parse(zone).unwrap()).unwrap();
                let (first, last) = (at(day) - DAY, at(day) + 2 * DAY);
                let all = std::iter::successors(Some(grid.first_containing(first - 5 * DAY)), |s| {
                    Some(grid.next(*s))
                });
                let windows: Vec<_> = all.take_while(|s| *s <= last).map(|s| (s, grid.end(s))).collect();
                for tick in (first..last).step_by(1_800_000).flat_map(|tick| [tick - 1, tick]) {
                    let holding: Vec<_> =
                        windows.iter().copied().filter(|w| w.0 <= tick && tick < w.1).collect();
                    let mut starts = Vec::new();
                    grid.starts(tick, &mut starts);
                    assert!(holding.iter().map(|w| w.0).eq(starts), "{zone} {clause:?} {tick}");
                    assert!(grid.slides() || holding == [grid.holding(tick)], "{zone} {clause:?} {tick}");
                }
            }
        }
    }

    proptest::proptest! {
        /// Wherever a row lies between the first and the last tick.
        #[test]
        fn every_row_is_in_a_window(
            tick in proptest::prop_oneof![
                proptest::num::i64::ANY,
                i64::MIN..i64::MIN + 3,
                i64::MAX - 3..=i64::MAX,
            ],
            interval in proptest::sample::select(vec!["1a", "7s", "1d", "1w", "1n", "5n", "1y", "10000y"]),
            offset in proptest::option::of(proptest::sample::select(vec!["1a", "3d"])),
            sliding in proptest::sample::select(vec![None, Some(1), Some(2), Some(3)]),
            precision in proptest::sample::select(vec![Precision::Ms, Precision::Us, Precision::Ns]),
            zone in proptest::sample::select(vec!["UTC", "+14:00", "America/New_York", "Australia/Sydney"]),
        ) {
            let d = |t: &str| WindowDuration::Literal(DurationLiteral::parse(t).unwrap());
            let literal = DurationLiteral::parse(interval).unwrap();
            let sliding = match (literal.unit, sliding) {
                (TimeUnit::Day | TimeUnit::Week, Some(part)) => Some(d(["12h", "1h", "5h"][part - 1])),
                _ => None,
            };
            let window = Window::Interval { interval: d(interval), offset: offset.map(d), sliding, closes_right: false };
            let zone = Zone::parse(zone).unwrap();
            let Ok(grid) = Grid::new(&window, precision, zone, i64::MIN) else { return Ok(()) };
            let is_in = |start: i64, end: i64| start <= tick && (tick < end || end == i64::MAX);
            let (start, end) = grid.holding(tick);
            proptest::prop_assert!(is_in(start, end), "[{start}, {end})");
            let mut starts = Vec::new();
            grid.starts(tick, &mut starts);
            proptest::prop_assert!(!starts.is_empty() && starts.is_sorted(), "{starts:?}");
            proptest::prop_assert!(starts.iter().all(|start| is_in(*start, grid.end(*start))), "{starts:?}");
        }
    }
}
