//! The rows of a batch that a mask selects. The selection is computed once and applied to every column.

use std::cell::OnceCell;
use std::ops::Range;

use arrow_array::{ArrayRef, UInt32Array};
use arrow_buffer::BooleanBuffer;
use arrow_select::take::take;
use model::{Error, Result};

use super::compress::compress;
use super::dictionary::concatenate;
use crate::rows::{MergedBatch, Run};

/// Ranges of at least this many rows on average are copied whole instead of row by row.
const SLICE_ROWS_MIN: usize = 128;
/// If at least 1/n of the span is selected, passing over all its rows is faster than listing them.
const DENSE_DIVISOR: usize = 4;

/// Selected rows in ascending order.
#[derive(Debug)]
pub(super) struct RowSelection {
    /// From the first to the last selected row. A column needs to be read only there.
    pub(super) span: Range<usize>,
    pub(super) count: usize,
    /// Relative to the start of `span`.
    rows: Rows,
}

#[derive(Debug)]
enum Rows {
    Slices(Vec<Range<usize>>),
    Scattered {
        mask: BooleanBuffer,
        /// The same bits, if enough of them are set.
        dense: Option<Vec<u64>>,
        /// Listed when the first column needs them.
        indices: OnceCell<UInt32Array>,
    },
}

impl RowSelection {
    pub(super) fn new(mask: &BooleanBuffer) -> Self {
        let count = mask.count_set_bits();
        let slices: Vec<_> = mask.set_slices().take(count / SLICE_ROWS_MIN + 1).collect();
        let start = slices.first().map_or(0, |(start, _)| *start);
        if slices.iter().map(|(start, end)| end - start).sum::<usize>() == count {
            let span = start..slices.last().map_or(0, |(_, end)| *end);
            let slices = slices.into_iter().map(|(first, end)| first - start..end - start);
            return Self { span, count, rows: Rows::Slices(slices.collect()) };
        }
        let mut words: Vec<u64> = mask.slice(start, mask.len() - start).bit_chunks().iter_padded().collect();
        while words.pop_if(|last| *last == 0).is_some() {}
        let len = 64 * words.len() - words.last().map_or(0, |last| last.leading_zeros() as usize);
        let dense = (count >= len / DENSE_DIVISOR).then_some(words);
        let rows = Rows::Scattered { mask: mask.slice(start, len), dense, indices: OnceCell::new() };
        Self { span: start..start + len, count, rows }
    }

    /// The selected rows of `column`, which holds the rows of the span. At least one row must be selected.
    pub(super) fn apply(&self, column: &ArrayRef) -> Result<ArrayRef> {
        let selected = match &self.rows {
            Rows::Scattered { mask, dense, indices } => {
                if let Some(selected) = dense.as_ref().and_then(|words| compress(column, words, self.count)) {
                    return Ok(selected);
                }
                let indices = indices.get_or_init(|| {
                    let mut indices = Vec::with_capacity(self.count);
                    indices.extend(mask.set_indices_u32());
                    indices.into()
                });
                take(column, indices, None)
            }
            Rows::Slices(slices) => concatenate(
                &slices.iter().map(|rows| column.slice(rows.start, rows.len())).collect::<Vec<_>>(),
            ),
        };
        selected.map_err(|e| Error::internal("cannot select the rows of a scan").caused_by(e))
    }
}

/// Builds a batch from the rows that `mask` selects, or all `rows` without a mask; `None` if there are none. `read`
/// returns some rows of one of the `columns`.
pub(super) fn select_rows(
    mask: Option<&BooleanBuffer>,
    (rows, columns): (usize, usize),
    runs: Vec<Run>,
    mut read: impl FnMut(usize, Range<usize>) -> Result<ArrayRef>,
) -> Result<Option<MergedBatch>> {
    let count = mask.map_or(rows, BooleanBuffer::count_set_bits);
    if count == 0 {
        return Ok(None);
    }
    let mask = mask.filter(|_| count < rows);
    let columns = match mask.filter(|_| columns > 0).map(RowSelection::new) {
        Some(selection) => (0..columns)
            .map(|at| selection.apply(&read(at, selection.span.clone())?))
            .collect::<Result<_>>()?,
        None => (0..columns).map(|at| read(at, 0..rows)).collect::<Result<_>>()?,
    };
    let runs = match mask {
        Some(mask) => selected_runs(&runs, mask),
        None => runs,
    };
    Ok(Some(MergedBatch { columns, runs, rows: count }))
}

/// The runs of the rows that `mask` selects.
pub(super) fn selected_runs(runs: &[Run], mask: &BooleanBuffer) -> Vec<Run> {
    let words: Vec<u64> = mask.bit_chunks().iter_padded().collect();
    let word = |at: usize| words.get(at).copied().unwrap_or(0);
    let mut selected = Vec::with_capacity(runs.len());
    // `counted` bits are set in the words before `next`. One pass is faster than a count for each short run.
    let (mut next, mut counted, mut start) = (0_usize, 0_usize, 0_usize);
    for run in runs {
        while next < run.end / 64 {
            counted += word(next).count_ones() as usize;
            next += 1;
        }
        let end = counted + (word(next) & !(u64::MAX << (run.end % 64))).count_ones() as usize;
        if end > start {
            selected.push(Run { table: run.table, end });
        }
        start = end;
    }
    selected
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::cast::AsArray as _;
    use arrow_array::types::UInt32Type;
    use arrow_array::{BooleanArray, Int32Array};
    use arrow_schema::{DataType, TimeUnit};
    use model::TableUid;
    use rand::prelude::*;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn selects_the_rows_and_runs_of_the_mask() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let numbers: ArrayRef = Arc::new(UInt32Array::from_iter_values(0..3_000));
        let runs: Vec<Run> = (0..30).map(|n| Run { table: TableUid(n as u64), end: (n + 1) * 100 }).collect();
        let mut by_slices = 0;
        for round in 0..100 {
            let (flip, mut is_set) = ([0.0005, 0.002, 0.05, 0.5][round % 4], rng.random_bool(0.5));
            let bits = (0..3_005).map(|_| {
                is_set ^= rng.random_bool(flip);
                is_set
            });
            let mask = bits.collect::<BooleanBuffer>().slice(5, 3_000);
            let expected: Vec<u32> = mask.set_indices_u32().collect();
            by_slices += usize::from(matches!(RowSelection::new(&mask).rows, Rows::Slices(_)));
            let read = |_, rows: Range<usize>| Ok(numbers.slice(rows.start, rows.len()));
            let Some(batch) = select_rows(Some(&mask), (3_000, 1), runs.clone(), read).unwrap() else {
                assert!(expected.is_empty());
                continue;
            };
            assert_eq!(batch.columns[0].as_primitive::<UInt32Type>().values(), &expected[..]);
            let mut tables = Vec::new();
            batch.runs.iter().for_each(|run| tables.resize(run.end, run.table.0));
            assert!(tables.into_iter().eq(expected.iter().map(|row| u64::from(row / 100))));
        }
        assert!((20..80).contains(&by_slices), "{by_slices}");
    }

    #[test]
    fn short_runs_end_after_their_selected_rows() {
        let mut rng = ChaCha8Rng::seed_from_u64(3);
        for (count, run_rows) in [(128, 1), (64, 25), (5, 64), (9, 7)] {
            let rows: usize = count * run_rows;
            let mask = (0..rows + 3).map(|_| rng.random_bool(0.3)).collect::<BooleanBuffer>().slice(3, rows);
            let runs: Vec<Run> =
                (1..=count).map(|n: usize| Run { table: TableUid(n as u64), end: n * run_rows }).collect();
            let mut expected: Vec<(TableUid, usize)> =
                runs.iter().map(|run| (run.table, mask.slice(0, run.end).count_set_bits())).collect();
            expected.dedup_by_key(|(_, end)| *end);
            expected.retain(|(_, end)| *end > 0);
            assert!(
                selected_runs(&runs, &mask).iter().map(|run| (run.table, run.end)).eq(expected),
                "{run_rows}"
            );
        }
    }

    #[test]
    fn selects_values_and_nulls_like_a_filter() {
        let mut rng = ChaCha8Rng::seed_from_u64(2);
        let time = DataType::Timestamp(TimeUnit::Millisecond, None);
        for round in 0..300 {
            let (rows, null_share) = ([3, 64, 128, 191, 700][round % 5], [0.0, 0.05, 0.9][round % 3]);
            let numbers: Int32Array =
                (0..720).map(|number| (!rng.random_bool(null_share)).then_some(number)).collect();
            let mut bits = Vec::new();
            while bits.len() < rows + 5 {
                let share = *[0.0, 0.1, 0.5, 0.95, 1.0].choose(&mut rng).unwrap();
                bits.extend((0..150).map(|_| rng.random_bool(share)));
            }
            bits[5 + rng.random_range(0..rows)] = true;
            let mask = BooleanBuffer::from(bits).slice(5, rows);
            let (selection, keep) = (RowSelection::new(&mask), BooleanArray::new(mask, None));
            for data_type in
                [&DataType::Int16, &DataType::Float32, &DataType::Float64, &time, &DataType::Utf8]
            {
                let column = arrow::compute::cast(&numbers, data_type).unwrap().slice(11, rows);
                let found = selection.apply(&column.slice(selection.span.start, selection.span.len()));
                let expected = arrow_select::filter::filter(&column, &keep).unwrap();
                assert_eq!(&found.unwrap(), &expected, "round {round}");
            }
        }
    }
}
