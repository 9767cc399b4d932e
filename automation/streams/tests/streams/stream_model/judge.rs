//! Judges a stream by "Final windows" in `docs/streams.md`.
//!
//! It takes the final ranges from the server, and checks that they are neither too small nor too large. They then determine
//! one result for each window.

use std::ops::Range;

use super::consumption::Reading;
use super::results::{Coverage, FinalHours, Row};
use super::source::{AHEAD_HOURS_MAX, BUCKET_HOURS, Source, TABLES, Table};
use super::stream::{Function, Partitions, Stream, Trigger, Window};
use super::windows::{compute, merged, terms, window_of};

/// How long a variable window may outlast KEEP.
const OVERDUE_HOURS: i64 = 7 * 24;

#[derive(Clone, Debug)]
pub(super) struct Judge {
    stream: Stream,
    ranges: FinalHours,
    /// The rows of each table from the time when the horizon passed them.
    passed: [Vec<Reading>; TABLES],
    /// The sum of the final results, apart from that of `passed`.
    other_total: i64,
    finals: Vec<Row>,
}

fn rows_in(table: &Table, hours: Range<i64>) -> Vec<Reading> {
    table.rows.iter().map(|(hour, value)| (*hour, *value)).filter(|(hour, _)| hours.contains(hour)).collect()
}

fn sum(terms: impl IntoIterator<Item = Option<i64>>) -> i64 {
    terms.into_iter().flatten().sum()
}

impl Judge {
    pub fn new(stream: Stream) -> Self {
        Self {
            stream,
            ranges: FinalHours::default(),
            passed: Default::default(),
            other_total: 0,
            finals: Vec::new(),
        }
    }

    /// The horizons have advanced as far as is due. `rows` are sorted.
    pub fn check(&mut self, source: &Source, ranges: FinalHours, rows: &[Row], coverage: &mut Coverage) {
        for (index, range) in ranges.iter().enumerate() {
            self.check_range(source, index, range.clone());
        }
        self.pass(source, ranges, false, coverage);
        let mut expected = self.finals.clone();
        let mut total = self.other_total;
        for (index, table) in source.tables.iter().enumerate() {
            let range = self.ranges[index].clone().unwrap_or(i64::MIN..i64::MIN);
            let (early, live) = (rows_in(table, i64::MIN..range.start), rows_in(table, range.end..i64::MAX));
            expected.extend(compute(self.stream, index, table.tag, &[], &early));
            expected.extend(compute(self.stream, index, table.tag, &self.passed[index], &live));
            total += sum(terms(self.stream.function, &[], &early));
            total += sum(terms(self.stream.function, &[], &[self.passed[index].as_slice(), &live].concat()));
            coverage.early_rows += early.len();
            coverage.ignored_changes += usize::from(rows_in(table, range) != self.passed[index]);
        }
        let (mut expected, mut rows) = (merged(expected), rows.to_vec());
        if self.stream.trigger == Trigger::WindowClose {
            assert!(
                rows.iter().all(|row| row.end <= source.watermark_max().max(source.now)),
                "an open window has a result: {rows:?}"
            );
            // The streams restart before a table is silent. A window that a table has not passed may keep an earlier result.
            let is_closed = |row: &Row| self.finals.contains(row) || self.is_passed(source, row);
            expected.retain(is_closed);
            rows.retain(is_closed);
        } else if self.stream.window != Window::Event {
            assert_eq!(
                sum(rows.iter().map(|row| row.total)),
                total,
                "{}",
                self.difference(source, &rows, &expected)
            );
        }
        rows.sort_unstable();
        assert!(rows == expected, "{}", self.difference(source, &rows, &expected));
        coverage.final_windows += self.finals.len();
        coverage.current_windows += rows.len() - self.finals.len();
    }

    /// The first table has lost the hidden row of `hour` since `before`. The results of that time become final.
    pub fn lose(&mut self, before: &Source, hour: i64, ranges: FinalHours, coverage: &mut Coverage) {
        let has_grown = ranges[0] != self.ranges[0];
        let limit = before.now + AHEAD_HOURS_MAX + 1;
        assert!(ranges.iter().flatten().all(|range| range.end <= limit), "{:?}: {ranges:?}", self.stream);
        self.pass(before, ranges, true, coverage);
        if !has_grown || self.stream.function == Function::Sum {
            return;
        }
        // The result with the step from the lost row is final too, unless its window is current.
        let (table, range) = (&before.tables[0], self.ranges[0].clone().unwrap());
        let current = match self.stream.window {
            Window::Interval(hours) => window_of(before.now - 1, hours).start,
            _ => before.now,
        };
        let next = table.rows.range(hour + 1..).next().map(|(next, _)| *next);
        assert!(
            next.is_none_or(|next| range.contains(&next) || next >= current),
            "{:?}: {range:?} lacks the step from hour {hour} to {next:?}",
            self.stream
        );

        // The later steps come from the remaining rows.
        let mut rest = rows_in(table, range);
        rest.retain(|row| row.0 != hour);
        let total = |rows: &[Reading]| sum(terms(self.stream.function, &[], rows));
        self.other_total += total(&self.passed[0]) - total(&rest);
        self.passed[0] = rest;
    }

    /// Makes the results of `source` final, as far as `ranges` say.
    fn pass(&mut self, source: &Source, ranges: FinalHours, has_lost_row: bool, coverage: &mut Coverage) {
        let mut finals = Vec::new();
        for (index, table) in source.tables.iter().enumerate() {
            let Some(new) = ranges[index].clone() else { continue };
            let old = self.ranges[index].clone().unwrap_or(new.start..new.start);
            assert!(
                new.start <= old.start && old.end <= new.end,
                "{:?}: {old:?} became {new:?}",
                self.stream
            );
            let (early, next) = (rows_in(table, new.start..old.start), rows_in(table, old.end..new.end));
            finals.extend(compute(self.stream, index, table.tag, &[], &early));
            self.other_total += sum(terms(self.stream.function, &[], &early));

            let whole = compute(
                self.stream,
                index,
                table.tag,
                &self.passed[index],
                &rows_in(table, old.end..i64::MAX),
            );
            let mut parts = compute(self.stream, index, table.tag, &self.passed[index], &next);
            let is_cut = |row: &&Row| !self.is_interval() && (row.start + 1..=row.end).contains(&new.end);
            match whole.iter().find(is_cut) {
                // It stays as it is, although its future rows are not final.
                Some(cut) if has_lost_row && cut.end > source.now + AHEAD_HOURS_MAX => {
                    let first_part = parts.pop_if(|part| part.start == cut.start);
                    self.other_total += sum([cut.total]) - sum(first_part.map(|part| part.total));
                    parts.push(*cut);
                }
                Some(cut) => {
                    let is_overdue = cut.start < table.kept_from - OVERDUE_HOURS;
                    assert!(is_overdue, "{:?}: {cut:?} was cut at {}", self.stream, new.end);
                    coverage.cut_windows += 1;
                }
                None => {}
            }
            finals.extend(parts);
            self.passed[index].extend(next);
        }
        self.finals.extend(merged(finals));
        self.ranges = ranges;
    }

    /// Whether each table of the result's partition with a row in its window has a later one, up to the clock's time.
    fn is_passed(&self, source: &Source, row: &Row) -> bool {
        source.tables.iter().enumerate().all(|(index, table)| {
            let is_in_partition = row.table.map_or(table.tag == row.tag, |own| own == index);
            !is_in_partition
                || rows_in(table, row.start..row.end).is_empty() && row.end <= source.now
                || !rows_in(table, row.end..source.now + 1).is_empty()
        })
    }

    const fn is_interval(&self) -> bool {
        matches!(self.stream.window, Window::Interval(_))
    }

    fn check_range(&self, source: &Source, index: usize, range: Option<Range<i64>>) {
        let (table, stream) = (&source.tables[index], self.stream);
        let sharing = if stream.partitions == Partitions::ByTable {
            &source.tables[index..=index]
        } else {
            &source.tables
        };
        let is_final = |hour: &i64| range.as_ref().is_some_and(|range| range.contains(hour));
        assert!(table.expired.iter().all(is_final), "{stream:?}: t{index} has lost a row outside {range:?}");

        // Deletion waits for no more than one window.
        let due = window_of(table.kept_from - 1, BUCKET_HOURS).start;
        let due = match stream.window {
            Window::Interval(hours) => window_of(due, hours).start,
            _ => due - OVERDUE_HOURS,
        };
        assert!(
            table.rows.range(..due).all(|(hour, _)| is_final(hour)),
            "{stream:?}: t{index} has {range:?} at {due}"
        );

        // An accepted write still counts, and so does history that is older than all expired rows.
        let Some(range) = range.filter(|range| Some(range) != self.ranges[index].as_ref()) else { return };
        let old = self.ranges[index].clone().unwrap_or(std::ops::Range { start: i64::MAX, end: i64::MIN });
        let edge = sharing.iter().map(|table| table.kept_from).max().unwrap();
        assert!(
            range.end <= edge.max(old.end),
            "{stream:?}: t{index} has {range:?}, and KEEP ends at {edge}"
        );
        let oldest = sharing.iter().filter_map(|table| table.rows.keys().next()).min().unwrap();
        let oldest = if let Window::Interval(hours) = stream.window {
            window_of(*oldest, hours).start
        } else {
            *oldest
        };
        assert!(
            range.start >= oldest.min(old.start),
            "{stream:?}: t{index} has {range:?}, and rows from {oldest}"
        );
    }

    fn difference(&self, source: &Source, found: &[Row], expected: &[Row]) -> String {
        let only = |left: &[Row], right: &[Row]| {
            Vec::from_iter(left.iter().copied().filter(|row| !right.contains(row)))
        };
        let (extra, missing) = (only(found, expected), only(expected, found));
        format!(
            "{:?} at hour {}, final: {:?}\nfound:    {extra:?}\nexpected: {missing:?}",
            self.stream, source.now, self.ranges
        )
    }
}
