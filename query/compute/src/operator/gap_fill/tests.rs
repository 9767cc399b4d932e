//! Compares the operator with plain loops, for several ways to divide its input.

use arrow::array::{ArrayRef, AsArray as _, Int64Array};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow_schema::DataType;
use datafusion::common::ScalarValue;
use model::Zone;

use super::*;
use crate::memory::QueryMemory;

/// Group, bucket and value.
type Row = (i64, Option<i64>, Option<i64>);
/// Bucket, the plain value, then `locf`, `locf` that replaces NULL, and `interpolate`.
type Filled = [Option<i64>; 5];

const BUCKETS: std::ops::Range<i64> = 3..9;
/// The neighbours of every group. Their values divide evenly.
const BEFORE: (i64, i64) = (-1, 0);
const AFTER: (i64, i64) = (12, 360_360);

fn operator(keys: usize, last_inclusive: i64) -> GapFill {
    use GapValue::{Linear, Null, Previous};
    let (width, range) = (ScalarValue::Int64(Some(1)), (BUCKETS.start, last_inclusive));
    let buckets = BucketSeries::new(&DataType::Int64, &width, None, Zone::UTC, true, range).map(Arc::new);
    let [keeps, replaces] = [false, true].map(|replaces_null| Previous { replaces_null });
    GapFill { keys, values: vec![Null, keeps, Null, replaces, Null, Linear, Null, Null, Null, Null], buckets }
}

fn batch(rows: &[Row], keys: usize) -> RecordBatch {
    let cells = |&(group, time, value): &Row| {
        let [t0, v0, t1, v1] = [BEFORE.0, BEFORE.1, AFTER.0, AFTER.1].map(Some);
        [Some(group), time, value, value, Some(-group), value, Some(-group), value, t0, v0, t1, v1]
    };
    let column =
        |index: usize| Arc::new(Int64Array::from_iter(rows.iter().map(|row| cells(row)[index]))) as ArrayRef;
    RecordBatch::try_from_iter((1 - keys..12).map(|index| ("", column(index)))).unwrap()
}

fn run(operator: &GapFill, rows: &[Row], batch_rows: usize) -> Vec<RecordBatch> {
    let mut run = operator.start(QueryMemory::default().reservation("a test"));
    let mut output = Vec::new();
    for chunk in rows.chunks(batch_rows).map(Some).chain([None]) {
        match chunk {
            Some(chunk) => run.push(batch(chunk, operator.keys)).unwrap(),
            None => run.finish().unwrap(),
        };
        output.extend(std::iter::from_fn(|| run.more().unwrap()));
    }
    output
}

fn filled(batches: &[RecordBatch], keys: usize) -> Vec<Filled> {
    let rows = batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| batch.slice(row, 1)));
    let cell = |row: &RecordBatch, index: usize| {
        row.column(keys + index).as_primitive::<Int64Type>().iter().next()?
    };
    rows.map(|row| [0, 1, 2, 4, 6].map(|index| cell(&row, index))).collect()
}

fn expected(group: i64, rows: &[Row]) -> Vec<Filled> {
    let own: Vec<(i64, Option<i64>)> =
        rows.iter().filter(|row| row.0 == group).filter_map(|row| Some((row.1?, row.2))).collect();
    let times = (0..12).filter(|time| BUCKETS.contains(time) || own.iter().any(|row| row.0 == *time));
    let row_at = |time: i64| {
        let so_far = || own.iter().rev().filter(|row| row.0 <= time);
        let from = so_far().next().copied().unwrap_or((BEFORE.0, Some(BEFORE.1)));
        let to = own.iter().find(|row| row.0 > time).copied().unwrap_or((AFTER.0, Some(AFTER.1)));
        let between = from.1.zip(to.1).map(|(a, b)| a + (b - a) * (time - from.0) / (to.0 - from.0));
        [
            Some(time),
            from.1.filter(|_| from.0 == time),
            so_far().next().map_or(Some(-group), |row| row.1),
            so_far().find_map(|row| row.1).or(Some(-group)),
            if from.0 == time { from.1 } else { between },
        ]
    };
    times.map(row_at).collect()
}

#[test]
fn the_result_does_not_depend_on_batches() {
    let mut state = 11_u64;
    let mut next = |below: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((state >> 33) % below).cast_signed()
    };
    for round in 0..100 {
        let keys = round % 2;
        let mut rows: Vec<Row> = if keys == 0 { vec![(1, None, None)] } else { Vec::new() };
        for group in 1..=if keys == 0 { 1 } else { 4 } {
            let rarity = 1 + next(12).cast_unsigned();
            for time in 0..12 {
                if next(rarity) == 0 {
                    rows.push((group, Some(time), Some(next(4) * AFTER.1).filter(|value| *value > 0)));
                }
            }
        }
        let groups = (1..=4).filter(|group| rows.iter().any(|row| row.0 == *group));
        let expected: Vec<Filled> = groups.flat_map(|group| expected(group, &rows)).collect();
        for batch_rows in [1, 2, 3, 100] {
            let output = run(&operator(keys, BUCKETS.end - 1), &rows, batch_rows);
            assert_eq!(filled(&output, keys), expected, "{rows:?} in batches of {batch_rows}");
        }
    }
}

#[test]
fn a_long_gap_comes_in_bounded_batches() {
    let output = run(&operator(0, 30_002), &[(1, None, None)], 1);
    assert_eq!(Vec::from_iter(output.iter().map(RecordBatch::num_rows)), [8192, 8192, 8192, 5424]);
}
