//! Compares the rows that the target should have with those that it has.

use std::cmp::Ordering;

use arrow::array::{ArrayRef, AsArray as _};
use arrow::buffer::ScalarBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use arrow::row::{Row, RowConverter, Rows, SortField};
use model::{Error, Result};
use proto::keys::RowKeys;
use query::source::TimeRange;

use super::ranges::range;

/// Rows of several target children, in any order.
#[derive(Debug)]
pub(super) struct ChildRows {
    /// For each row, a number that identifies its child.
    pub children: Vec<usize>,
    /// The timestamp, the composite key if there is one, and the values.
    pub columns: Vec<ArrayRef>,
}

/// The changes to the target. The deletes remove whole timestamps. With a composite key they must come first, and the writes
/// restore the other rows of those timestamps.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Difference {
    /// A child, and the times to delete from it.
    pub deletes: Vec<(usize, TimeRange)>,
    /// Indices of expected rows, ascending by child and key.
    pub writes: Vec<usize>,
}

/// `may_delete` tells whether `stored` has all rows of a child in a range.
pub(super) fn compare(
    expected: &ChildRows,
    stored: &ChildRows,
    has_composite_key: bool,
    may_delete: impl Fn(usize, TimeRange) -> bool,
) -> Result<Difference> {
    let converter = converter_for(expected)?;
    let expected = Encoded::new(expected, &converter, has_composite_key)?;
    let stored = Encoded::new(stored, &converter, has_composite_key)?;
    let (expected, stored) = (expected.sorted(), stored.sorted());

    let mut difference = Difference::default();
    let mut follows_delete = false;
    for ((child, ticks), expected, stored) in instants(&expected, &stored) {
        let differs = |row: &&Entry<'_>| find(stored, row).is_none_or(|found| found.values != row.values);
        let is_stale = stored.iter().any(|row| find(expected, row).is_none());
        match difference.deletes.last_mut() {
            _ if !is_stale => {}
            Some((of, times))
                if follows_delete && *of == child && may_delete(child, range(times.first, ticks)) =>
            {
                times.last_inclusive = ticks;
            }
            _ => difference.deletes.push((child, range(ticks, ticks))),
        }
        follows_delete = is_stale;
        difference.writes.extend(expected.iter().filter(|row| is_stale || differs(row)).map(|row| row.index));
    }
    Ok(difference)
}

fn converter_for(rows: &ChildRows) -> Result<RowConverter> {
    let fields = rows.columns.iter().map(|column| SortField::new(column.data_type().clone()));
    RowConverter::new(fields.collect()).map_err(Error::internal)
}

/// The values of a timestamp column.
pub(super) fn ticks_of(column: Option<&ArrayRef>) -> Result<ScalarBuffer<i64>> {
    let column = column.ok_or_else(|| Error::internal("a stream's result lacks a column"))?;
    let ticks = cast(column, &DataType::Int64).map_err(Error::internal)?;
    Ok(ticks.as_primitive::<Int64Type>().values().clone())
}

/// Rows in a form that compares as bytes.
struct Encoded<'a> {
    children: &'a [usize],
    ticks: ScalarBuffer<i64>,
    keys: RowKeys,
    values: Rows,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry<'a> {
    /// The child and the timestamp.
    instant: (usize, i64),
    key: (i64, &'a str),
    values: Row<'a>,
    index: usize,
}

impl<'a> Encoded<'a> {
    fn new(rows: &'a ChildRows, converter: &RowConverter, has_composite_key: bool) -> Result<Self> {
        let keys = rows.columns.get(1).filter(|_| has_composite_key).and_then(|keys| RowKeys::of(keys));
        Ok(Self {
            children: &rows.children,
            ticks: ticks_of(rows.columns.first())?,
            keys: keys.unwrap_or_default(),
            values: converter.convert_columns(&rows.columns).map_err(Error::internal)?,
        })
    }

    /// Of rows with equal keys the smallest stays, so that the choice does not depend on their order.
    fn sorted(&self) -> Vec<Entry<'_>> {
        let rows = self.children.iter().zip(self.ticks.iter()).zip(self.values.iter()).enumerate();
        let mut entries = Vec::from_iter(rows.map(|(index, ((&child, &ticks), values))| Entry {
            instant: (child, ticks),
            key: (self.keys.number(index), self.keys.text(index)),
            values,
            index,
        }));
        entries.sort();
        entries.dedup_by_key(|entry| (entry.instant, entry.key));
        entries
    }
}

/// The row of `instant` that has the composite key of `row`.
fn find<'e, 'a>(instant: &'e [Entry<'a>], row: &Entry<'_>) -> Option<&'e Entry<'a>> {
    instant.get(instant.binary_search_by(|other| other.key.cmp(&row.key)).ok()?)
}

/// Each child and timestamp of either side in order, with the rows that each side has for it.
fn instants<'e, 'a>(
    left: &'e [Entry<'a>],
    right: &'e [Entry<'a>],
) -> impl Iterator<Item = ((usize, i64), &'e [Entry<'a>], &'e [Entry<'a>])> {
    let group = |rows: &'e [Entry<'a>]| rows.chunk_by(|a, b| a.instant == b.instant).peekable();
    let instant = |rows: &&[Entry<'_>]| rows.first().map(|row| row.instant);
    let (mut left, mut right) = (group(left), group(right));
    std::iter::from_fn(move || {
        let (order, at) = match (left.peek().and_then(instant), right.peek().and_then(instant)) {
            (Some(a), Some(b)) => (a.cmp(&b), a.min(b)),
            (Some(a), None) => (Ordering::Less, a),
            (None, b) => (Ordering::Greater, b?),
        };
        let (a, b) = (left.next_if(|_| order.is_le()), right.next_if(|_| order.is_ge()));
        Some((at, a.unwrap_or_default(), b.unwrap_or_default()))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Int64Array, TimestampMillisecondArray};

    use super::*;

    /// From (child, timestamp, value).
    fn rows(rows: &[(usize, i64, Option<i64>)]) -> ChildRows {
        let times = TimestampMillisecondArray::from_iter_values(rows.iter().map(|row| row.1));
        let values = Int64Array::from_iter(rows.iter().map(|row| row.2));
        ChildRows {
            children: rows.iter().map(|row| row.0).collect(),
            columns: vec![Arc::new(times), Arc::new(values)],
        }
    }

    #[test]
    fn only_differences_are_written_and_adjacent_deletes_are_joined() {
        let expected = rows(&[(1, 5, Some(1)), (0, 4, None), (0, 3, Some(3))]);
        let stored = rows(&[(0, 1, None), (0, 2, None), (0, 3, Some(3)), (0, 4, Some(4)), (0, 5, None)]);
        let difference = compare(&expected, &stored, false, |_, _| true).unwrap();
        assert_eq!(difference.writes, [1, 0]);
        assert_eq!(difference.deletes, [(0, range(1, 2)), (0, range(5, 5))]);
    }

    #[test]
    fn rows_that_share_a_deleted_timestamp_are_written_again() {
        let (expected, stored) = (rows(&[(0, 1, Some(7))]), rows(&[(0, 1, Some(7)), (0, 1, Some(8))]));
        let difference = compare(&expected, &stored, true, |_, _| true).unwrap();
        assert_eq!((difference.deletes, difference.writes), (vec![(0, range(1, 1))], vec![0]));
    }
}
