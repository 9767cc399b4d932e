//! Finds the rows of a time range among one table's timestamps.
//!
//! Each probe of a binary search misses the CPU cache. So a search starts at the position that the table index predicts,
//! and moves away from it in growing steps. Among evenly spaced timestamps it reads nothing else.

use std::ops::Range;

use query::source::TimeRange;

use crate::format::table_index::TableRows;

/// A search first looks this many rows to each side of a predicted position.
const NEAR_ROWS: usize = 4;

/// The rows within `time` among those that begin at the file's row `start` and have the ascending `ticks`.
pub(super) fn rows_within(time: TimeRange, table: &TableRows, start: u64, ticks: &[i64]) -> Range<u64> {
    let predicted = predict(time.first, table, start);
    let first =
        if time.first > table.time.first { rows_before(ticks, time.first, predicted) as u64 } else { 0 };
    let end = match time.last_inclusive < table.time.last_inclusive {
        // The end of a short range is near its start, however wrong that prediction was.
        true => {
            let tick = time.last_inclusive + 1;
            rows_before(ticks, tick, (first + predict(tick, table, start)).saturating_sub(predicted))
        }
        false => ticks.len(),
    };
    start + first..start + end as u64
}

/// Where [`rows_within`] will first look for `tick`.
pub(super) fn predicted_tick<'a>(
    tick: i64,
    table: &TableRows,
    start: u64,
    ticks: &'a [i64],
) -> Option<&'a i64> {
    ticks.get(usize::try_from(predict(tick, table, start)).ok()?).or(ticks.last())
}

/// The likely number of a table's rows from `tick` on.
pub(super) fn predicted_rows_from(tick: i64, table: &TableRows) -> u64 {
    table.rows.end - predict(tick, table, 0)
}

/// The likely number of a table's rows within `time`.
pub(super) fn predicted_rows_within(time: TimeRange, table: &TableRows) -> u64 {
    predict(time.last_inclusive.saturating_add(1), table, 0).saturating_sub(predict(time.first, table, 0))
}

/// The likely position of `tick`, counted from the file's row `start`.
fn predict(tick: i64, table: &TableRows, start: u64) -> u64 {
    (table.rows.start + interpolate(tick, table.time, table.rows.end - table.rows.start))
        .saturating_sub(start)
}

/// The number of ascending `ticks` before `tick`.
fn rows_before(ticks: &[i64], tick: i64, predicted: u64) -> usize {
    let position = usize::try_from(predicted).unwrap_or(usize::MAX).min(ticks.len());
    let (mut start, mut end, mut step) =
        (position.saturating_sub(NEAR_ROWS), ticks.len().min(position + NEAR_ROWS), 2 * NEAR_ROWS);
    while start > 0 && ticks.get(start).is_some_and(|other| *other >= tick) {
        (start, end, step) = (start.saturating_sub(step), start, 2 * step);
    }
    while end < ticks.len() && ticks.get(end - 1).is_some_and(|other| *other < tick) {
        (start, end, step) = (end, ticks.len().min(end + step), 2 * step);
    }
    start + ticks.split_at(end).0.split_at(start).1.partition_point(|other| *other < tick)
}

/// The position of `tick` among `rows` that are evenly spaced over `time`, from 0 to `rows`.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the result is an estimate, and the cast saturates"
)]
fn interpolate(tick: i64, time: TimeRange, rows: u64) -> u64 {
    let share = tick.saturating_sub(time.first) as f64 / time.last_inclusive.abs_diff(time.first) as f64;
    ((share * rows as f64) as u64).min(rows)
}

#[cfg(test)]
mod tests {
    use model::TableUid;

    use super::*;

    #[test]
    fn predicts_the_rows_of_a_time_range() {
        let time = |first, last_inclusive| TimeRange { first, last_inclusive };
        let table = TableRows { table: TableUid(1), rows: 50..178, time: time(0, 1_024) };
        let ranges = [time(256, 511), time(512, i64::MAX), time(-9, -1), TimeRange::ALL];
        assert_eq!(ranges.map(|time| predicted_rows_within(time, &table)), [32, 64, 0, 128]);
        assert_eq!(predicted_rows_within(time(7, 7), &TableRows { time: time(7, 7), ..table }), 128);
    }

    #[test]
    fn finds_the_rows_that_a_filter_finds() {
        const START: u64 = 1_000;
        let even: Vec<i64> = (0..100).map(|row| row * 10 + row % 7).collect();
        let skewed: Vec<i64> = (0..100).map(|row| row * row * row / 1_000).collect();
        let gap: Vec<i64> = (0..100).map(|row| if row < 40 { row } else { 900 + row }).collect();
        for all in [even, skewed, gap, vec![5], vec![5; 40], vec![i64::MIN, -1, 7, i64::MAX]] {
            let table = TableRows {
                table: TableUid(1),
                rows: START..START + all.len() as u64,
                time: TimeRange { first: all[0], last_inclusive: all[all.len() - 1] },
            };
            let third = all.len() / 3;
            for part in [0..all.len(), 0..third, third..2 * third, 2 * third..all.len()] {
                let (start, ticks) = (START + part.start as u64, &all[part]);
                for first in (-20..1_020).chain([i64::MIN, i64::MIN + 1, i64::MAX]) {
                    for last_inclusive in [first, first.saturating_add(55), i64::MAX] {
                        let rows = (start..).zip(ticks);
                        let expected = rows.filter(|(_, tick)| (first..=last_inclusive).contains(tick));
                        let found = rows_within(TimeRange { first, last_inclusive }, &table, start, ticks);
                        assert!(
                            found.eq(expected.map(|(row, _)| row)),
                            "{first}..={last_inclusive} {ticks:?}"
                        );
                    }
                }
            }
        }
    }
}
