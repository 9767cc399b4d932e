//! The results of a stream's query over some rows of the model.

use std::collections::BTreeMap;
use std::ops::Range;

use super::consumption::Reading;
use super::meter::Meter;
use super::results::Row;
use super::stream::{COUNT_ROWS, Function, HIGH, LIMIT, LOW, Partitions, SESSION_HOURS, Stream, Window};

/// The results of the ascending `rows` of one table, which follow the readings `earlier`.
pub(super) fn compute(
    stream: Stream,
    table: usize,
    tag: i64,
    earlier: &[Reading],
    rows: &[Reading],
) -> Vec<Row> {
    let table = (stream.partitions == Partitions::ByTable).then_some(table);
    let tag = if stream.partitions == Partitions::One { 0 } else { tag };
    let terms = terms(stream.function, earlier, rows);
    let row = |window: Range<usize>| {
        let (first, last) = (rows[window.start].0, rows[window.end - 1].0);
        let Range { start, end } = match stream.window {
            Window::Interval(hours) => window_of(first, hours),
            _ => first..last,
        };
        let total = terms[window.clone()].iter().flatten().copied().reduce(|sum, term| sum + term);
        Row { table, start, end, tag, count: window.len().try_into().unwrap(), total }
    };
    windows(stream.window, rows).into_iter().map(row).collect()
}

/// What each of `rows` adds to its window.
pub(super) fn terms(function: Function, earlier: &[Reading], rows: &[Reading]) -> Vec<Option<i64>> {
    let (mut meter, mut last) = (Meter::new(LIMIT), None);
    let term = |&(hour, value): &Reading| match function {
        Function::Sum => Some(value),
        // A drop of a tenth or more is a reset.
        Function::Increase => {
            last.replace(value).map(|last| if 10 * (last - value) >= last { value } else { value - last })
        }
        Function::Consumption => meter.step(hour * 60, value).map(|(amount, _)| amount),
    };
    Vec::from_iter(earlier.iter().chain(rows).map(term)).split_off(earlier.len())
}

/// The indices of the rows in each window.
fn windows(window: Window, rows: &[Reading]) -> Vec<Range<usize>> {
    let (mut windows, mut start) = (Vec::new(), None);
    for (index, &(hour, value)) in rows.iter().enumerate() {
        start = start.or((window != Window::Event || value > HIGH).then_some(index));
        let Some(first) = start else { continue };
        let is_last = match (window, rows.get(index + 1)) {
            (Window::Event, _) => value < LOW,
            (_, None) => true,
            (Window::Interval(hours), Some(next)) => !window_of(hour, hours).contains(&next.0),
            (Window::Session, Some(next)) => next.0 - hour > SESSION_HOURS,
            (Window::State, Some(next)) => (next.1 > HIGH) != (value > HIGH),
            (Window::Count, _) => index + 1 - first == COUNT_ROWS,
        };
        if is_last {
            windows.push(first..index + 1);
            start = None;
        }
    }
    windows
}

/// Adds up the results of tables that share a partition, and sorts them.
pub(super) fn merged(rows: Vec<Row>) -> Vec<Row> {
    let mut merged: BTreeMap<_, Row> = BTreeMap::new();
    for row in rows {
        let add = |sum: &mut Row| {
            sum.count += row.count;
            sum.total = sum.total.into_iter().chain(row.total).reduce(|left, right| left + right);
        };
        merged.entry((row.table, row.start, row.tag)).and_modify(add).or_insert(row);
    }
    let mut rows = Vec::from_iter(merged.into_values());
    rows.sort_unstable();
    rows
}

/// The window of `hours` that has `hour`.
pub(super) const fn window_of(hour: i64, hours: i64) -> Range<i64> {
    let start = hour - hour.rem_euclid(hours);
    start..start + hours
}
