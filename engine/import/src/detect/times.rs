//! The times of one column: which notation reads all of them.

use chrono::{DateTime, Datelike as _};
use model::Zone;

use super::extent::Extent;
use crate::message::{Ambiguity, Example};
use crate::parse::SECONDS_PER_DAY;
use crate::parse::calendar::{self, Calendar, DateOrder};
use crate::parse::digits::Digits;
use crate::parse::epoch::EpochUnit;
use crate::parse::local_time::WallTime;
use crate::parse::time_format::TimeFormat;

/// A spreadsheet's serial days of the years 1990 to 2049.
const SERIAL_DAYS: std::ops::Range<u32> = 32_874..54_789;

/// How the cells of a TIMESTAMP column are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TimeReading {
    Format(TimeFormat),
    /// Dates; numbers only if their digit count tells their unit.
    Calendar(DateOrder),
    /// `YYYYMMDDHHMMSS` or a prefix of it.
    Compact,
    Epoch(EpochUnit),
    /// Numbers are ticks of the database.
    Ticks,
}

#[derive(Debug)]
pub struct TimeStats {
    /// Cells that `--time-format` reads.
    pub formatted: Extent,
    /// Dates with one reading.
    known: Extent,
    /// Dates that depend on the order of their fields: how many, and what each order makes of them.
    unordered: u64,
    by_order: [(DateOrder, Extent); 3],
    /// Decides if several orders read all of them.
    pub(super) order_of_file: Option<DateOrder>,
    /// Whether it also decides otherwise, because the plan states it.
    pub(super) is_order_given: bool,
    first_unordered: Option<Example>,
    /// A bit for each hour of the day that they have.
    unordered_hours: u32,
    /// The first date for which two orders give different valid days.
    first_ambiguous: Option<Example>,
    /// Whether there is a date like `25.01.2026`, and the first like `01.25.2026`.
    has_dotted_day_first: bool,
    dotted_month_first: Option<Example>,
    /// The least and the greatest [`calendar::year_first_days`].
    year_first_days: Option<(u32, u32)>,
    /// Bits for up to two hours of the day that such dates have.
    year_first_hours: u32,
    numbers: u64,
    by_unit: [(EpochUnit, Extent); 4],
    compact: Extent,
    /// Cells that read as `YYMMDDHHMM`.
    short_compact: u64,
    /// Cells with a time of day and no date.
    pub clocks: u64,
}

impl TimeStats {
    pub fn new(zone: Zone) -> Self {
        let empty = Extent::new(zone);
        Self {
            formatted: empty,
            known: empty,
            unordered: 0,
            by_order: DateOrder::ALL.map(|order| (order, empty)),
            order_of_file: None,
            is_order_given: false,
            first_unordered: None,
            unordered_hours: 0,
            first_ambiguous: None,
            has_dotted_day_first: false,
            dotted_month_first: None,
            year_first_days: None,
            year_first_hours: 0,
            numbers: 0,
            by_unit: EpochUnit::ALL.map(|unit| (unit, empty)),
            compact: empty,
            short_compact: 0,
            clocks: 0,
        }
    }

    /// Adds the statistics of other lines of the same column.
    pub fn merge(&mut self, other: Self) {
        let by_order =
            self.by_order.iter_mut().zip(&other.by_order).map(|(own, other)| (&mut own.1, &other.1));
        let by_unit = self.by_unit.iter_mut().zip(&other.by_unit).map(|(own, other)| (&mut own.1, &other.1));
        let single = [
            (&mut self.formatted, &other.formatted),
            (&mut self.known, &other.known),
            (&mut self.compact, &other.compact),
        ];
        by_order.chain(by_unit).chain(single).for_each(|(own, other)| *own = own.merge(other));
        self.unordered += other.unordered;
        self.unordered_hours |= other.unordered_hours;
        self.year_first_hours |= other.year_first_hours;
        self.numbers += other.numbers;
        self.short_compact += other.short_compact;
        self.clocks += other.clocks;
        self.has_dotted_day_first |= other.has_dotted_day_first;
        Example::keep_first(&mut self.first_unordered, other.first_unordered);
        Example::keep_first(&mut self.first_ambiguous, other.first_ambiguous);
        Example::keep_first(&mut self.dotted_month_first, other.dotted_month_first);
        if let Some((least, greatest)) = other.year_first_days {
            self.add_year_first(least, greatest);
        }
    }

    fn add_year_first(&mut self, least: u32, greatest: u32) {
        let (known_least, known_greatest) = self.year_first_days.unwrap_or((least, greatest));
        self.year_first_days = Some((known_least.min(least), known_greatest.max(greatest)));
    }

    /// Whether dates like `26.01.25` give several rows a day if the year comes first, and are years apart otherwise.
    fn seems_year_first(&self) -> bool {
        self.year_first_days.is_some_and(|(least, greatest)| {
            let days = u64::from(greatest - least) + 1;
            let day_first_days = self.known.latest_s.abs_diff(self.known.earliest_s) / 86_400;
            // Many meters that are read once a year share one hour.
            days > 1
                && self.year_first_hours.count_ones() > 1
                && self.known.count >= 4 * days
                && day_first_days > 10 * days
        })
    }

    /// Adds a date that starts with its year.
    #[inline]
    pub fn add_iso(&mut self, time: WallTime, line: u64) {
        self.known.add(time, line);
    }

    /// Whether [`Self::add_digits`] can take a number: it is no compact date, and any Unix time fits 64 bits.
    #[inline(always)]
    pub fn takes_digits(digits: Digits, text: &[u8]) -> bool {
        let may_be_compact = || {
            matches!((text, text.len()), ([b'1', b'9', ..] | [b'2', b'0', ..], _) | ([b'2' | b'3', ..], 10))
        };
        digits.whole_digits < 8
            || (digits.fits_mark(b'.')
                && !may_be_compact()
                && (EpochUnit::of_digits(digits.whole_digits).is_none() || digits.to_epoch().is_some()))
    }

    /// Does what [`Self::add_number`] does.
    #[inline(always)]
    pub fn add_digits(&mut self, digits: Digits, line: impl FnOnce() -> u64) {
        self.numbers += 1;
        if digits.whole_digits >= 10
            && let Some((unit, ns)) = digits.to_epoch()
            && let Some((_, extent)) = self.by_unit.get_mut(unit as usize)
        {
            let time = WallTime::from_unix_ns_i64(ns);
            extent.add(WallTime { digits: time.digits.max(unit.digits()), ..time }, line());
        }
    }

    /// Adds numbers that cannot be times.
    pub fn add_other_numbers(&mut self, count: u64) {
        self.numbers += count;
    }

    /// Returns whether `format` reads the cell.
    pub fn add_formatted(&mut self, format: &TimeFormat, text: &str, line: u64) -> bool {
        format.parse(text).map(|time| self.formatted.add(time, line)).is_some()
    }

    /// Whether [`Self::add_text`] would change nothing.
    pub fn ignores(text: &str) -> bool {
        calendar::dotted_fields(text).is_none()
            && calendar::year_first_days(text).is_none()
            && Calendar::parse(text).is_none()
            && calendar::compact(text).is_none()
            && !calendar::is_time_of_day(text)
    }

    /// Returns whether the cell is a date.
    pub fn add_text(&mut self, text: &str, line: u64) -> bool {
        match calendar::dotted_fields(text) {
            Some((13..=31, 1..=12)) => self.has_dotted_day_first = true,
            Some((1..=12, 13..=31)) => {
                _ = self.dotted_month_first.get_or_insert_with(|| Example::new(line, text))
            }
            _ => {}
        }
        if let Some(days) = calendar::year_first_days(text) {
            self.add_year_first(days, days);
            if self.year_first_hours.count_ones() < 2 {
                let hour =
                    text.get(9..).and_then(|clock| clock.split([':', '.']).next()?.parse::<u32>().ok());
                self.year_first_hours |= hour.and_then(|hour| 1_u32.checked_shl(hour)).unwrap_or(0);
            }
        }
        let Some(calendar) = Calendar::parse(text) else {
            if let Some(month) = calendar::compact(text) {
                self.numbers += 1;
                self.compact.add(month, line);
            }
            self.clocks += u64::from(calendar::is_time_of_day(text));
            return false;
        };
        if !calendar.needs_order() {
            return calendar.read(DateOrder::Ymd).map(|time| self.known.add(time, line)).is_some();
        }
        let mut previous = None;
        for (order, extent) in &mut self.by_order {
            let Some(time) = calendar.read(*order) else { continue };
            extent.add(time, line);
            self.unordered_hours |= 1_u32 << (time.seconds.rem_euclid(SECONDS_PER_DAY) / 3_600);
            self.first_unordered.get_or_insert_with(|| Example::new(line, text));
            if previous.replace(time).is_some_and(|previous| previous != time) {
                self.first_ambiguous.get_or_insert_with(|| Example::new(line, text));
            }
        }
        self.unordered += u64::from(previous.is_some());
        previous.is_some()
    }

    /// Adds a number in plain notation.
    pub fn add_number(&mut self, plain: &str, line: u64) {
        self.numbers += 1;
        // Most numbers are measurements, and are dismissed here.
        let Some(start) = plain.as_bytes().first_chunk::<8>() else { return };
        if start.contains(&b'.') && !matches!(plain.as_bytes(), [.., b'e' | b'E', b'+', _, _]) {
            return;
        }
        if let Some(time) = calendar::compact(plain) {
            self.compact.add(time, line);
        }
        if plain.len() == 10 && plain.starts_with(['2', '3']) {
            self.short_compact += u64::from(calendar::compact(&["20", plain].concat()).is_some());
        }
        let unit = EpochUnit::of(plain);
        if let Some((unit, extent)) = self.by_unit.iter_mut().find(|(known, _)| Some(*known) == unit)
            && let Some(time) = unit.to_ns(plain).and_then(WallTime::from_unix_ns)
        {
            extent.add(WallTime { digits: time.digits.max(unit.digits()), ..time }, line);
        }
    }

    /// Cells written as dates.
    pub fn dates(&self) -> u64 {
        self.known.count + self.unordered
    }

    /// Cells that could be Unix times.
    pub fn epochs(&self) -> u64 {
        self.by_unit.iter().map(|(_, extent)| extent.count).sum()
    }

    /// Cells that are a date or a time of day.
    pub fn dates_and_clocks(&self) -> u64 {
        self.dates().max(self.formatted.count) + self.clocks
    }

    /// Whether the numbers are dates without separators.
    pub fn is_compact(&self) -> bool {
        self.is_nearly_all(self.compact.count)
    }

    fn is_nearly_all(&self, count: u64) -> bool {
        count * 3 >= self.numbers * 2 && count > self.dates()
    }

    pub fn has_time_of_day(&self) -> bool {
        self.all_dates().has_time_of_day || self.epochs() > 0
    }

    /// Whether some date depends on the order of its fields.
    pub fn needs_order(&self) -> bool {
        self.unordered > 0
    }

    pub fn is_constant(&self) -> bool {
        let all = self.all_dates();
        all.earliest_s == all.latest_s
    }

    pub fn has_same_instants(&self, other: &Self) -> bool {
        self.all_dates().checksum == other.all_dates().checksum
    }

    pub(super) fn all_dates(&self) -> Extent {
        let others = self.by_order.iter().map(|(_, extent)| extent).chain([&self.formatted, &self.compact]);
        others.fold(self.known, Extent::merge)
    }

    /// The reading without `--time-format`. `first` is the column's first value.
    pub fn reading(&self, first: Option<&Example>) -> Result<TimeReading, Ambiguity> {
        if let Some(example) = self.dotted_month_first.clone().filter(|_| !self.has_dotted_day_first) {
            let [mdy, dmy] =
                [DateOrder::Mdy, DateOrder::Dmy].map(|order| calendar::pattern(&example.text, order));
            let hint = format!("give --time-format '{mdy}', or '{dmy}' if this cell is wrong");
            return Err(Ambiguity { example, what: "has the month before the day".into(), hint });
        }
        if let Some(example) = first.filter(|_| self.seems_year_first()).cloned() {
            let [ymd, dmy] =
                [DateOrder::Ymd, DateOrder::Dmy].map(|order| calendar::pattern(&example.text, order));
            let hint = format!("give --time-format '{ymd}', or '{dmy}' if the rows are years apart");
            return Err(Ambiguity { example, what: "seems to start with the year".into(), hint });
        }
        if self.unordered > 0 || self.dates() >= self.numbers {
            return self.order().map(TimeReading::Calendar);
        }
        let unit = self.by_unit.iter().max_by_key(|(_, extent)| extent.count);
        let unit = unit.filter(|_| self.epochs() * 2 >= self.numbers).map(|(unit, _)| *unit);
        let pattern = match unit {
            None if self.is_compact() => return Ok(TimeReading::Compact),
            None if first
                .is_some_and(|first| first.text.parse().is_ok_and(|day| SERIAL_DAYS.contains(&day))) =>
            {
                return Err(Ambiguity {
                    example: first.cloned().unwrap_or_default(),
                    what: "is ambiguous".into(),
                    hint: "give --time-format excel for a spreadsheet's days, or unix_ms for a time in 1970"
                        .into(),
                });
            }
            None => return Ok(TimeReading::Ticks),
            Some(_) if self.is_compact() => "%Y%m%d%H",
            Some(_) if self.is_nearly_all(self.short_compact) => "%y%m%d%H%M",
            Some(unit) => return Ok(TimeReading::Epoch(unit)),
        };
        Err(Ambiguity {
            example: first.cloned().unwrap_or_default(),
            what: "is ambiguous".into(),
            hint: format!(
                "give --time-format '{pattern}' for a date and hour, or '%s' for seconds since 1970"
            ),
        })
    }

    /// The orders that read at least `count` dates.
    fn orders(&self, count: u64) -> Vec<DateOrder> {
        self.by_order.iter().filter(|(_, extent)| extent.count >= count).map(|(order, _)| *order).collect()
    }

    /// The orders that read all dates.
    pub(super) fn complete_orders(&self) -> Vec<DateOrder> {
        self.orders(self.unordered)
    }

    /// The same, if no date decides between them.
    pub(super) fn open_orders(&self) -> Vec<DateOrder> {
        if self.order().is_ok() && self.continuous_order().is_none() {
            Vec::new()
        } else {
            self.complete_orders()
        }
    }

    /// If several orders read all dates: the one in which the rows cover consecutive days around the clock, while the
    /// others put those days a month or more apart.
    pub fn continuous_order(&self) -> Option<DateOrder> {
        let complete = self.complete_orders();
        let hours = |extent: &Extent| extent.latest_s.abs_diff(extent.earliest_s) / 3_600;
        let mut short = self
            .by_order
            .iter()
            .filter(|(order, extent)| complete.contains(order) && hours(extent) < 27 * 24);
        let (order, extent) = short.next().filter(|_| short.next().is_none())?;
        let is_dense = self.unordered_hours.count_ones() == 24 && extent.count * 10 >= hours(extent) * 9;
        (complete.len() > 1 && is_dense && !self.may_be_months(*order)).then_some(*order)
    }

    /// Whether the days in `order` may be the months of a year, as `01/01/2026` to `01/12/2026` are, or of its start.
    pub(super) fn may_be_months(&self, order: DateOrder) -> bool {
        let (complete, extent) = (self.complete_orders(), self.extent(&TimeReading::Calendar(order)));
        let starts_year =
            DateTime::from_timestamp(extent.earliest_s, 0).is_some_and(|day| day.ordinal() == 1);
        complete.contains(&DateOrder::Dmy)
            && complete.contains(&DateOrder::Mdy)
            && (starts_year || extent.days() >= 12)
    }

    fn order(&self) -> Result<DateOrder, Ambiguity> {
        if let Some(order) = self.order_of_file.filter(|_| self.is_order_given) {
            return Ok(order);
        }
        let complete = self.complete_orders();
        let of_file = self.order_of_file.filter(|order| self.unordered > 0 && complete.contains(order));
        if let Some(order) = of_file.or_else(|| self.continuous_order()) {
            return Ok(order);
        }
        let (orders, example, what) = match (&complete[..], &self.first_ambiguous) {
            ([order], _) | ([order, ..], None) => return Ok(*order),
            ([], _) => (
                self.orders(1),
                &self.first_unordered,
                "is in a column that mixes day-first and month-first dates",
            ),
            _ => (complete, &self.first_ambiguous, "is ambiguous, and no other line shows the date order"),
        };
        let example = example.clone().unwrap_or_default();
        let patterns: Vec<_> = orders.iter().map(|order| calendar::pattern(&example.text, *order)).collect();
        Err(Ambiguity {
            example,
            what: what.into(),
            hint: format!("give --time-format '{}'", patterns.join("', or '")),
        })
    }

    /// The times that `reading` finds.
    pub fn extent(&self, reading: &TimeReading) -> Extent {
        let units = self.by_unit.iter();
        match reading {
            TimeReading::Format(_) => self.formatted,
            TimeReading::Ticks => self.known,
            TimeReading::Compact => self.known.merge(&self.compact),
            TimeReading::Epoch(unit) => {
                units.filter(|(of, _)| of == unit).map(|(_, extent)| extent).fold(self.known, Extent::merge)
            }
            TimeReading::Calendar(order) => {
                let ordered = self.by_order.iter().filter(|(of, _)| of == order).map(|(_, extent)| extent);
                ordered.chain(units.map(|(_, extent)| extent)).fold(self.known, Extent::merge)
            }
        }
    }
}
