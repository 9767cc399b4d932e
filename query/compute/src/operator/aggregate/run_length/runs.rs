//! Finds the runs of equal values in a column.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _};
use arrow::buffer::ScalarBuffer;
use arrow::compute::partition;
use arrow::datatypes::{ArrowNativeType, Int32Type};
use arrow_schema::DataType;

/// Runs that are always accepted, so that a few short ones do not end the search.
const SPARE_RUNS: usize = 8;
/// Values that are compared at once.
const CHUNK: usize = 64;
/// Rows from which the run length of a column without a fixed width is estimated.
const PROBE_ROWS: usize = 128;

/// The first row of each run. `None` as soon as runs are shorter than `rows_min` on average. Adjacent runs may have
/// equal values.
pub(super) fn starts(column: &ArrayRef, rows_min: usize) -> Option<Vec<u32>> {
    let plain: &dyn Array = column.as_any_dictionary_opt().map_or(column.as_ref(), |column| column.keys());
    let mut starts = match bit_width(plain.data_type()) {
        Some(8) => of_values(&natives::<u8>(plain), rows_min),
        Some(16) => of_values(&natives::<u16>(plain), rows_min),
        Some(32) => of_values(&natives::<u32>(plain), rows_min),
        Some(64) => of_values(&natives::<u64>(plain), rows_min),
        _ => {
            if column.len() > PROBE_ROWS {
                by_comparison(&column.slice(0, PROBE_ROWS), rows_min)?;
            }
            return by_comparison(column, rows_min);
        }
    }?;
    if let Some(nulls) = plain.nulls() {
        let mut edges = Vec::new();
        for (start, end) in nulls.valid_slices() {
            edges.extend([start, end].into_iter().filter(|row| *row < plain.len()).map(row_number));
            if are_short(edges.len(), end, rows_min) {
                return None;
            }
        }
        merge(&mut starts, edges);
    }
    Some(starts)
}

/// Adds the run starts of another column.
pub(super) fn merge(starts: &mut Vec<u32>, others: Vec<u32>) {
    starts.extend(others);
    // The stable sort merges two sorted halves in linear time.
    starts.sort();
    starts.dedup();
}

/// Whether two columns are dictionaries with the very same keys, as the tags of a scan are.
pub(super) fn shares_keys(one: &ArrayRef, other: &ArrayRef) -> bool {
    let both = one.as_dictionary_opt::<Int32Type>().zip(other.as_dictionary_opt::<Int32Type>());
    both.is_some_and(|(one, other)| {
        one.keys().values().ptr_eq(other.keys().values()) && one.keys().nulls() == other.keys().nulls()
    })
}

/// The width of a type whose values can be read as unsigned integers.
pub(super) fn bit_width(data_type: &DataType) -> Option<usize> {
    let is_number = data_type.is_integer()
        || data_type.is_floating()
        || matches!(data_type, DataType::Timestamp(..) | DataType::Date32);
    data_type.primitive_width().filter(|_| is_number).map(|bytes| bytes * 8)
}

/// The values of a primitive array whose type has the width of `N`.
pub(super) fn natives<N: ArrowNativeType>(array: &dyn Array) -> ScalarBuffer<N> {
    let data = array.to_data();
    ScalarBuffer::new(data.buffers()[0].clone(), data.offset(), data.len())
}

/// Batches have far fewer than 2^32 rows.
pub(super) fn row_number(row: usize) -> u32 {
    u32::try_from(row).unwrap_or(u32::MAX)
}

fn are_short(runs: usize, rows: usize, rows_min: usize) -> bool {
    runs.saturating_sub(SPARE_RUNS) * rows_min > rows
}

fn of_values<N: ArrowNativeType>(values: &[N], rows_min: usize) -> Option<Vec<u32>> {
    let mut starts = vec![0];
    let (chunks, rest) = values.get(1..)?.as_chunks::<CHUNK>();
    let mut is_steady = true;
    for (number, (chunk, previous)) in chunks.iter().zip(values.as_chunks::<CHUNK>().0).enumerate() {
        // This calls `memcmp`, which uses the widest vectors that the CPU has. Among short runs it would be wasted.
        if is_steady && chunk.as_slice() == previous.as_slice() {
            continue;
        }
        let (first, mut changes) = (row_number(number * CHUNK + 1), differences(chunk, previous));
        // Clearing the lowest bit leaves none if the value changes at most once.
        is_steady = changes & changes.wrapping_sub(1) == 0;
        while changes != 0 {
            starts.push(first + changes.trailing_zeros());
            changes &= changes - 1;
        }
        if are_short(starts.len(), (number + 1) * CHUNK, rows_min) {
            return None;
        }
    }
    let rest = values.len() - rest.len()..values.len();
    starts.extend(rest.filter(|row| values[*row] != values[row - 1]).map(row_number));
    (!are_short(starts.len(), values.len(), rows_min)).then_some(starts)
}

/// One bit for each pair of values that differ.
#[inline]
fn differences<N: PartialEq>(one: &[N; CHUNK], other: &[N; CHUNK]) -> u64 {
    /// Moves the lowest bits of eight bytes into the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let mut flags = [0_u8; CHUNK];
    for (flag, (a, b)) in flags.iter_mut().zip(one.iter().zip(other)) {
        *flag = u8::from(a != b);
    }
    let bytes = flags.as_chunks().0.iter().map(|flags| u64::from_le_bytes(*flags).wrapping_mul(GATHER) >> 56);
    bytes.rev().fold(0, |bits, byte| bits << 8 | byte)
}

/// `None` also for a type that Arrow cannot compare.
fn by_comparison(column: &ArrayRef, rows_min: usize) -> Option<Vec<u32>> {
    let runs = partition(&[Arc::clone(column)]).ok()?;
    let starts = || runs.ranges().iter().map(|run| row_number(run.start)).collect();
    (!are_short(runs.len(), column.len(), rows_min)).then(starts)
}
