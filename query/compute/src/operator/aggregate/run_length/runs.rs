//! Finds the runs of equal values in a column.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _};
use arrow::buffer::{NullBuffer, ScalarBuffer};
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
    let nulls = plain.nulls().filter(|nulls| nulls.null_count() > 0);
    match bit_width(plain.data_type()) {
        Some(8) => of_values(&natives::<u8>(plain), nulls, rows_min),
        Some(16) => of_values(&natives::<u16>(plain), nulls, rows_min),
        Some(32) => of_values(&natives::<u32>(plain), nulls, rows_min),
        Some(64) => of_values(&natives::<u64>(plain), nulls, rows_min),
        _ => {
            if column.len() > PROBE_ROWS {
                by_comparison(&column.slice(0, PROBE_ROWS), rows_min)?;
            }
            by_comparison(column, rows_min)
        }
    }
}

/// Adds the run starts of another column. Both lists ascend from row 0.
pub(super) fn merge(starts: &mut Vec<u32>, others: Vec<u32>) {
    if starts.len() <= 1 {
        *starts = others;
    } else if others.len() > 1 {
        let mut all = Vec::<u32>::with_capacity(starts.len() + others.len());
        let (mut own_at, mut other_at) = (0_usize, 0_usize);
        while let (Some(&own), Some(&other)) = (starts.get(own_at), others.get(other_at)) {
            all.push(own.min(other));
            own_at += usize::from(own <= other);
            other_at += usize::from(other <= own);
        }
        all.extend_from_slice(&starts[own_at..]);
        all.extend_from_slice(&others[other_at..]);
        *starts = all;
    }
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

/// Values under NULLs are not read, so a column that is mostly NULL costs little more than its bitmap.
fn of_values<N: ArrowNativeType>(
    values: &[N],
    nulls: Option<&NullBuffer>,
    rows_min: usize,
) -> Option<Vec<u32>> {
    let mut starts = vec![0_u32];
    if let Some(nulls) = nulls {
        for (start, end) in nulls.valid_slices() {
            if start > 0 {
                starts.push(row_number(start));
            }
            if end - start > 1 {
                add_changes(&mut starts, &values[start..end], start, rows_min)?;
            }
            if end < values.len() {
                starts.push(row_number(end));
            }
            if are_short(starts.len(), end, rows_min) {
                return None;
            }
        }
    } else {
        add_changes(&mut starts, values, 0, rows_min)?;
    }
    (!are_short(starts.len(), values.len(), rows_min)).then_some(starts)
}

/// Adds the rows whose value differs from the one before. `values` begin at row `offset`. `None` if there are no
/// values, or as soon as the runs are too short.
fn add_changes<N: ArrowNativeType>(
    starts: &mut Vec<u32>,
    values: &[N],
    offset: usize,
    rows_min: usize,
) -> Option<()> {
    let (chunks, rest) = values.get(1..)?.as_chunks::<CHUNK>();
    let mut is_steady = true;
    for (number, (chunk, previous)) in chunks.iter().zip(values.as_chunks::<CHUNK>().0).enumerate() {
        // This calls `memcmp`, which uses the widest vectors that the CPU has. Among short runs it would be wasted.
        if is_steady && chunk.as_slice() == previous.as_slice() {
            continue;
        }
        let (first, mut changes) = (row_number(offset + number * CHUNK + 1), differences(chunk, previous));
        // Clearing the lowest bit leaves none if the value changes at most once.
        is_steady = changes & changes.wrapping_sub(1) == 0;
        while changes != 0 {
            starts.push(first + changes.trailing_zeros());
            changes &= changes - 1;
        }
        if are_short(starts.len(), offset + (number + 1) * CHUNK, rows_min) {
            return None;
        }
    }
    let first = values.len() - rest.len();
    let previous: &[N] = &values[first - 1..values.len() - 1];
    if rest != previous {
        let changed = (first..values.len()).filter(|row| values[*row] != values[row - 1]);
        starts.extend(changed.map(|row| row_number(offset + row)));
    }
    Some(())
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
