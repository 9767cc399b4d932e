//! Functions of timestamps without a division or a time zone lookup for each row.

use std::ops::Range;

use arrow::array::{
    Array as _, ArrowPrimitiveType, Int64Array, NullBufferBuilder, PrimitiveArray, StringArray, StringBuilder,
};
use arrow::buffer::NullBuffer;
use hashbrown::hash_map::{Entry, HashMap};
use model::Zone;

use super::integers::Divisor;
use crate::calendar::Calendar;

pub(crate) const DAY_S: i64 = 86_400;

/// The functions here are fast from 1970 until this second, in 2106. Its ticks are below 2^62 in every precision.
const ORDINARY_END_S: i64 = 1 << 32;

/// Whether all values are in `range`, whose bounds must not be negative.
#[inline]
pub(crate) fn all_within(values: &[i64], range: Range<i64>) -> bool {
    let last = range.end - 1;
    let signs = |value: i64| value.wrapping_sub(range.start) | last.wrapping_sub(value);
    values.iter().fold(0, |found, value| found | signs(*value)) >= 0
}

/// Rounds down to `origin` plus a multiple of `step`. Declines negative values, and any number from 2^62 on.
pub(crate) fn floor_to_step(values: &[i64], origin: i64, step: i64) -> Option<Vec<i64>> {
    const LIMIT: i64 = 1 << 62;
    let divisor = Divisor::new(step).filter(|_| step < LIMIT && (-LIMIT..LIMIT).contains(&origin))?;
    let shift = step - origin.rem_euclid(step);
    let floor = |value: i64| value - divisor.div_rem((value + shift).cast_unsigned()).1.cast_signed();
    let mut starts = Vec::with_capacity(values.len());
    for chunk in values.chunks(32) {
        // Rows are mostly in time order, so a chunk often lies within one step.
        let start = floor(*chunk.first().filter(|first| (0..LIMIT).contains(*first))?);
        let current = start.max(0)..(start + step).min(LIMIT);
        if chunk.last().is_some_and(|last| current.contains(last)) && all_within(chunk, current) {
            starts.resize(starts.len() + chunk.len(), start);
        } else if all_within(chunk, 0..LIMIT) {
            starts.extend(chunk.iter().map(|value| floor(*value)));
        } else {
            return None;
        }
    }
    Some(starts)
}

/// The most spans that [`Offsets`] keeps. With daylight saving time, they cover 32 years.
const SPANS_MAX: usize = 64;

/// Remembers a zone's offset, and the instants that have it.
struct Offsets {
    calendar: Calendar,
    /// Lies within [`Self::ordinary`].
    span: Range<i64>,
    offset: i64,
    /// The spans seen so far, with their offsets. Unordered times and the slots of NULLs alternate between them.
    known: Vec<(Range<i64>, i64)>,
}

impl Offsets {
    fn new(calendar: Calendar) -> Self {
        Self { calendar, span: 0..0, offset: 0, known: Vec::new() }
    }

    fn ordinary(&self) -> Range<i64> {
        0..ORDINARY_END_S * self.calendar.precision.ticks_per_second()
    }

    /// The offset in ticks. `None` unless `ticks` is ordinary.
    #[inline]
    fn at(&mut self, ticks: i64) -> Option<i64> {
        if !self.span.contains(&ticks) {
            self.load(ticks)?;
        }
        Some(self.offset)
    }

    #[cold]
    fn load(&mut self, ticks: i64) -> Option<()> {
        if !self.ordinary().contains(&ticks) {
            return None;
        }
        if let Some(known) = self.known.iter().find(|(span, _)| span.contains(&ticks)) {
            (self.span, self.offset) = known.clone();
            return Some(());
        }
        let per_second = self.calendar.precision.ticks_per_second();
        let second = ticks / per_second;
        let offset = self.calendar.zone.offset_at(second);
        let (mut start, mut end) = (0, ORDINARY_END_S);
        if let Zone::Named(zone) = self.calendar.zone {
            start = zone.last_transition(second).map_or(0, |transition| transition.clamp(0, second));
            end = end.min(second + 200 * DAY_S);
            while let Some(next) =
                zone.last_transition(end - 1).filter(|next| (second + 1..end).contains(next))
            {
                end = next;
            }
            // jiff skips the last transition of a compact zone file if the zone's recurring rule has none at that time.
            while self.calendar.zone.offset_at(start) != offset {
                start = start.midpoint(second + 1);
            }
            while self.calendar.zone.offset_at(end - 1) != offset {
                end = end.midpoint(second + 1);
            }
        }
        self.span = start * per_second..end * per_second;
        self.offset = i64::from(offset) * per_second;
        if self.known.len() < SPANS_MAX {
            self.known.push((self.span.clone(), self.offset));
        }
        Some(())
    }
}

/// A period of the wall clock whose length divides a day.
#[derive(Clone, Copy)]
struct Period {
    length: Divisor,
    /// Whole days that exceed every offset, so that no ordinary wall-clock time stays negative.
    lead: i64,
}

impl Period {
    fn new(length: i64, calendar: Calendar) -> Option<Self> {
        Some(Self { length: Divisor::new(length)?, lead: 2 * DAY_S * calendar.precision.ticks_per_second() })
    }

    /// The ticks since the period began.
    #[inline]
    fn elapsed(self, wall: i64) -> i64 {
        self.length.div_rem((wall + self.lead).cast_unsigned()).1.cast_signed()
    }
}

/// Calls `f` with each timestamp and its wall-clock time. Declines times before 1970 and after 2105.
#[inline]
pub(crate) fn map_shifted<T>(
    values: &[i64],
    calendar: Calendar,
    f: impl Fn(i64, i64) -> T,
) -> Option<Vec<T>> {
    let (mut offsets, mut results) = (Offsets::new(calendar), Vec::with_capacity(values.len()));
    for chunk in values.chunks(256) {
        let offset = offsets.at(*chunk.first()?)?;
        if all_within(chunk, offsets.span.clone()) {
            results.extend(chunk.iter().map(|ticks| f(*ticks, ticks + offset)));
            continue;
        }
        for ticks in chunk {
            results.push(f(*ticks, ticks + offsets.at(*ticks)?));
        }
    }
    Some(results)
}

/// Like [`map_shifted`], but `f` gets the ticks since the wall clock showed a multiple of `length`, which divides a day.
#[inline]
pub(crate) fn map_elapsed<T>(
    values: &[i64],
    calendar: Calendar,
    length: i64,
    f: impl Fn(i64, i64) -> T,
) -> Option<Vec<T>> {
    let period = Period::new(length, calendar)?;
    map_shifted(values, calendar, move |ticks, wall| f(ticks, period.elapsed(wall)))
}

/// Divides rows into runs that have one offset and fall into one period of the wall clock.
pub(crate) struct Runs<'a> {
    times: &'a Int64Array,
    offsets: Offsets,
    length: i64,
    period: Option<Period>,
    next_row: usize,
    /// Where the period of the latest run begins, if its time is ordinary.
    period_start: Option<i64>,
}

impl<'a> Runs<'a> {
    /// The periods are `length` ticks long, which must divide a day.
    pub(crate) fn new(times: &'a Int64Array, calendar: Calendar, length: i64) -> Self {
        Self {
            times,
            offsets: Offsets::new(calendar),
            length,
            period: Period::new(length, calendar),
            next_row: 0,
            period_start: None,
        }
    }

    /// The periods are local days.
    pub(crate) fn days(times: &'a Int64Array, calendar: Calendar) -> Self {
        Self::new(times, calendar, DAY_S * calendar.precision.ticks_per_second())
    }

    /// Calls `f` at most once for each run, and repeats its result. The periods of one table recur in the next.
    pub(crate) fn map<T: ArrowPrimitiveType, E>(
        mut self,
        f: &mut dyn FnMut(i64) -> Result<Option<T::Native>, E>,
    ) -> Result<PrimitiveArray<T>, E> {
        let times = self.times;
        let (mut values, mut valid) = (Vec::with_capacity(times.len()), NullBufferBuilder::new(times.len()));
        let mut known = HashMap::new();
        while let Some((ticks, rows)) = self.next() {
            let value = match self.period_start.map(|start| known.entry(start)) {
                Some(Entry::Occupied(entry)) => *entry.get(),
                Some(Entry::Vacant(entry)) => *entry.insert(ticks.map(&mut *f).transpose()?.flatten()),
                None => ticks.map(&mut *f).transpose()?.flatten(),
            };
            values.resize(rows.end, value.unwrap_or_default());
            if value.is_some() {
                valid.append_n_non_nulls(rows.len())
            } else {
                valid.append_n_nulls(rows.len())
            }
        }
        Ok(PrimitiveArray::new(values.into(), NullBuffer::union(valid.finish().as_ref(), times.nulls())))
    }

    /// Like [`Self::map`], for short text. `f` appends to an empty string, and returns `None` for NULL.
    pub(crate) fn map_text(self, f: &mut dyn FnMut(i64, &mut String) -> Option<()>) -> StringArray {
        let times = self.times;
        let (mut texts, mut text) =
            (StringBuilder::with_capacity(times.len(), 16 * times.len()), String::new());
        for (ticks, rows) in self {
            text.clear();
            let is_valid = ticks.and_then(|ticks| f(ticks, &mut text)).is_some();
            rows.for_each(|row| texts.append_option((is_valid && times.is_valid(row)).then_some(&text)));
        }
        texts.finish()
    }
}

impl Iterator for Runs<'_> {
    /// The first timestamp, and the rows. A run that begins with NULL has one row. Others may contain NULLs.
    type Item = (Option<i64>, Range<usize>);

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.next_row;
        let (&ticks, rest) = self.times.values().get(first..)?.split_first()?;
        let is_valid = self.times.is_valid(first);
        (self.next_row, self.period_start) = (first + 1, None);
        if let Some(period) = self.period.filter(|_| is_valid)
            && let Some(offset) = self.offsets.at(ticks)
        {
            let (start, span) = (ticks - period.elapsed(ticks + offset), &self.offsets.span);
            let period = start.max(span.start)..(start + self.length).min(span.end);
            let chunks = rest.as_chunks::<8>().0.iter();
            let whole = 8 * chunks.take_while(|chunk| all_within(*chunk, period.clone())).count();
            self.next_row += whole + rest[whole..].iter().take_while(|ticks| period.contains(ticks)).count();
            self.period_start = Some(period.start);
        }
        Some((is_valid.then_some(ticks), first..self.next_row))
    }
}
