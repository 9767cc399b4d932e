//! Block sums: the count, sum, minimum, maximum, first and last value of each numeric column, per block of one
//! table's rows. Aggregates use them instead of reading the block.
//!
//! Like the table index, they are stored between the last row group and the footer; the footer key
//! `tidemark.blocks` locates them. Tables with few rows in the file have no blocks, because reading the rows is as
//! fast and the sums would be larger than the data. DECIMAL columns have no sums, because these are 64 bits wide.

use std::ops::Range;

use arrow_array::cast::AsArray;
use arrow_array::types::*;
use arrow_array::{Array, ArrayRef, ArrowPrimitiveType};
use arrow_schema::{DataType, SchemaRef};
use model::invariant::Invariant as _;
use model::{ColumnId, Error, Result, TableUid};
use query::source::{BlockSum, TimeRange};

use super::schema::column_id;
use crate::conversion::number_type;
use crate::rows::Run;
use crate::threshold::Threshold;

/// Key in the footer's metadata.
pub(crate) const KEY: &str = "tidemark.blocks";
/// Maximum rows per block.
const ROWS_MAX: usize = 8_192;
/// Shorter runs get no block. Lower in tests, so that small data sets have blocks too.
const ROWS_MIN: Threshold<usize> = Threshold { normal: 128, in_tests: 4 };
/// Integers stored per block and column.
pub(crate) const COLUMN_NUMBERS: usize = 6;
/// Integers stored once per block: first row, row count, first and last timestamp.
pub(crate) const HEAD_NUMBERS: usize = 4;

/// One block of one table.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Block {
    pub(crate) rows: Range<u64>,
    pub(crate) time: TimeRange,
    /// By position in [`Blocks::columns`].
    pub(crate) sums: Vec<BlockSum>,
}

/// Blocks of a file in the order of their rows.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Blocks {
    /// Numeric columns.
    pub(crate) columns: Vec<ColumnId>,
    pub(crate) blocks: Vec<Block>,
}

/// Computes block sums while a file is written.
#[derive(Debug, Default)]
pub(crate) struct BlockSumsWriter {
    /// Indexes of the numeric columns in a batch.
    indexes: Vec<usize>,
    blocks: Blocks,
    rows: u64,
    /// The last table of the previous batch. If its run was too short, also the pending block, which is kept only
    /// if the next batch continues the table.
    edge: Option<(TableUid, Option<Block>)>,
}

impl BlockSumsWriter {
    pub(crate) fn new(schema: &SchemaRef) -> Self {
        let (mut indexes, mut columns) = (Vec::new(), Vec::new());
        for (index, field) in schema.fields().iter().enumerate() {
            if let Some(id) = column_id(field)
                && (field.data_type().is_integer() || field.data_type().is_floating())
            {
                indexes.push(index);
                columns.push(id);
            }
        }
        Self { indexes, blocks: Blocks { columns, blocks: Vec::new() }, rows: 0, edge: None }
    }

    /// Adds the next batch of the file.
    pub(crate) fn push(&mut self, columns: &[ArrayRef], ticks: &[i64], runs: &[Run]) -> Result<()> {
        let mut start = 0;
        for run in runs {
            // A run that is short only because a batch boundary split it still gets a block.
            let edge = self.edge.take().filter(|(table, _)| *table == run.table);
            let (continues, mut few) = (edge.is_some(), None);
            self.blocks.blocks.extend(edge.and_then(|(_, few)| few));
            if run.end - start >= ROWS_MIN.get() || continues {
                let parts = (run.end - start).div_ceil(ROWS_MAX).max(1);
                let rows = (run.end - start).div_ceil(parts).max(1);
                for from in (start..run.end).step_by(rows) {
                    let block = self.block(columns, ticks, from..run.end.min(from + rows))?;
                    self.blocks.blocks.extend(block);
                }
            } else if run.end == ticks.len() {
                few = self.block(columns, ticks, start..run.end)?;
            }
            if run.end == ticks.len() {
                self.edge = Some((run.table, few));
            }
            start = run.end;
        }
        self.rows += ticks.len() as u64;
        Ok(())
    }

    /// `None` if `rows` is empty.
    fn block(&self, columns: &[ArrayRef], ticks: &[i64], rows: Range<usize>) -> Result<Option<Block>> {
        let times = ticks.get(rows.clone()).invariant("a run lies within its batch")?;
        let Some((&first, &last_inclusive)) = times.first().zip(times.last()) else { return Ok(None) };
        let mut sums = Vec::with_capacity(self.indexes.len());
        for index in &self.indexes {
            let array = columns.get(*index).invariant("a batch has the columns of its file")?;
            sums.push(sum(&array.slice(rows.start, rows.len())));
        }
        let (start, end) = (self.rows + rows.start as u64, self.rows + rows.end as u64);
        Ok(Some(Block { rows: start..end, time: TimeRange { first, last_inclusive }, sums }))
    }

    pub(crate) fn finish(self) -> Blocks {
        self.blocks
    }
}

/// The sum of the same block after its values are converted from one type to another.
pub(crate) fn converted(sum: BlockSum, from: &DataType, to: &DataType) -> BlockSum {
    if from == to || !sum.is_known() {
        return sum;
    }
    let is_wider = number_type(from).zip(number_type(to)).is_some_and(|(from, to)| from.converts_to(to));
    if !is_wider || !from.is_integer() {
        return BlockSum::UNKNOWN;
    }
    if to.is_integer() {
        return sum;
    }
    if sum.may_have_wrapped(from.is_signed_integer()) {
        return BlockSum::UNKNOWN;
    }
    let value =
        |bits: u64| if from.is_signed_integer() { i128::from(bits.cast_signed()) } else { i128::from(bits) };
    let [_, total, min, max, first, last] = sum.numbers().map(|bits| (value(bits) as f64).to_bits());
    BlockSum { count: sum.count, sum: total, min, max, first, last }
}

/// Aggregates the values of an array.
pub(crate) fn sum(array: &dyn Array) -> BlockSum {
    macro_rules! numeric {
        ($($pattern:pat => $native:ty, $bits:expr, $add:expr);+ $(;)?) => {
            match array.data_type() {
                $($pattern => primitive::<$native>(array, $bits, $add),)+
                _ => BlockSum::UNKNOWN,
            }
        };
    }
    let add_i = |sum: u64, v: u64| sum.wrapping_add(v);
    let add_f = |sum: u64, v: u64| (f64::from_bits(sum) + f64::from_bits(v)).to_bits();
    numeric! {
        DataType::Int8 => Int8Type, |v| i64::from(v).cast_unsigned(), add_i;
        DataType::Int16 => Int16Type, |v| i64::from(v).cast_unsigned(), add_i;
        DataType::Int32 => Int32Type, |v| i64::from(v).cast_unsigned(), add_i;
        DataType::Int64 => Int64Type, |v: i64| v.cast_unsigned(), add_i;
        DataType::UInt8 => UInt8Type, u64::from, add_i;
        DataType::UInt16 => UInt16Type, u64::from, add_i;
        DataType::UInt32 => UInt32Type, u64::from, add_i;
        DataType::UInt64 => UInt64Type, |v| v, add_i;
        DataType::Float32 => Float32Type, |v| f64::from(v).to_bits(), add_f;
        DataType::Float64 => Float64Type, |v: f64| v.to_bits(), add_f;
    }
}

fn primitive<T: ArrowPrimitiveType>(
    array: &dyn Array,
    bits: impl Fn(T::Native) -> u64,
    add: impl Fn(u64, u64) -> u64,
) -> BlockSum
where
    T::Native: PartialOrd,
{
    let Some(array) = array.as_primitive_opt::<T>() else { return BlockSum::UNKNOWN };
    let mut valid: Vec<T::Native> = Vec::new();
    let all: &[T::Native] = array.values();
    let values = match array.nulls().filter(|nulls| nulls.null_count() > 0) {
        None => all,
        Some(nulls) => {
            valid.reserve(all.len() - nulls.null_count());
            for (start, end) in nulls.valid_slices() {
                let Some(slice) = all.get(start..end) else { return BlockSum::UNKNOWN };
                valid.extend_from_slice(slice);
            }
            valid.as_slice()
        }
    };
    let Some((&first, rest)) = values.split_first() else { return BlockSum::EMPTY };
    // NaN is unordered and poisons the sum.
    #[expect(clippy::eq_op, reason = "NaN is not equal to itself")]
    let is_nan = |v: T::Native| v != v;
    let (mut least, mut largest, mut total, mut has_nan) = (first, first, bits(first), is_nan(first));
    // The loop has no branch, so it is vectorized for integers. Floats are added in the order of their rows.
    for &value in rest {
        has_nan |= is_nan(value);
        least = if value < least { value } else { least };
        largest = if value > largest { value } else { largest };
        total = add(total, bits(value));
    }
    if has_nan {
        return BlockSum::UNKNOWN;
    }
    let (count, last) = (values.len() as u64, rest.last().copied().unwrap_or(first));
    BlockSum { count, sum: total, min: bits(least), max: bits(largest), first: bits(first), last: bits(last) }
}

impl Blocks {
    /// Encodes one zstd frame of little-endian 64-bit integers: the column count, the column ids, then each field
    /// for all blocks.
    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let mut raw: Vec<u8> = Vec::new();
        let mut put = |number: u64| raw.extend_from_slice(&number.to_le_bytes());
        put(self.columns.len() as u64);
        self.columns.iter().for_each(|id| put(u64::from(id.0)));
        let blocks = || self.blocks.iter();
        blocks().for_each(|block| put(block.rows.start));
        blocks().for_each(|block| put(block.rows.end - block.rows.start));
        blocks().for_each(|block| put(block.time.first.cast_unsigned()));
        blocks().for_each(|block| put(block.time.last_inclusive.cast_unsigned()));
        for column in 0..self.columns.len() {
            for number in 0..COLUMN_NUMBERS {
                for block in blocks() {
                    let stored = block.sums.get(column).and_then(|sum| sum.numbers().get(number).copied());
                    put(stored.invariant("a block has the sums of each column")?);
                }
            }
        }
        zstd::bulk::compress(&raw, 3)
            .map_err(|e| Error::internal("cannot compress the block sums").caused_by(e))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{Float32Array, Int32Array, TimestampMillisecondArray};
    use model::TableSchema;

    use super::super::block_sums_reader::BlockSumsReader;
    use super::super::schema::file_schema;
    use super::*;

    /// Encodes and decodes `blocks`.
    fn stored(blocks: &Blocks) -> Blocks {
        let (len, columns) = (blocks.blocks.len(), blocks.columns.len());
        let stored = BlockSumsReader::decode(&blocks.encode().unwrap(), len, columns).unwrap();
        let block = |at: usize| Block {
            rows: stored.rows(at),
            time: stored.time(at),
            sums: (0..columns).map(|column| stored.sum(at, column)).collect(),
        };
        Blocks { columns: stored.columns.clone(), blocks: (0..stored.len()).map(block).collect() }
    }

    /// Writes a short run of table 1, and the remaining rows as table 2.
    fn written(values: Vec<Option<i32>>, floats: Vec<f32>) -> Blocks {
        let runs = [(1, ROWS_MIN.get() - 1), (2, values.len())];
        written_in_batches(values, floats, &[&runs])
    }

    /// Each batch is a list of `(table, end row in the file)`.
    fn written_in_batches(values: Vec<Option<i32>>, floats: Vec<f32>, batches: &[&[(u64, usize)]]) -> Blocks {
        let rows = values.len();
        let columns = [
            ("ts", model::DataType::Timestamp),
            ("i", model::DataType::Int),
            ("f", model::DataType::Float),
            ("s", model::DataType::Varchar(4)),
        ];
        let columns = columns.map(|(name, ty)| (name.to_owned(), ty)).to_vec();
        let schema = file_schema(&TableSchema::new(columns, Vec::new()), model::Precision::Ms, false);
        let ticks: Vec<i64> = (0..).take(rows).collect();
        let arrays: [ArrayRef; 5] = [
            Arc::new(Int32Array::from(vec![0; rows])),
            Arc::new(TimestampMillisecondArray::from(ticks.clone())),
            Arc::new(Int32Array::from(values)),
            Arc::new(Float32Array::from(floats)),
            Arc::new(Int32Array::from(vec![0; rows])),
        ];
        let mut writer = BlockSumsWriter::new(&schema);
        let mut start = 0;
        for runs in batches {
            let len = runs[runs.len() - 1].1 - start;
            let arrays: Vec<ArrayRef> = arrays.iter().map(|array| array.slice(start, len)).collect();
            let run = |(table, end): &(u64, usize)| Run { table: TableUid(*table), end: end - start };
            let runs: Vec<Run> = runs.iter().map(run).collect();
            writer.push(&arrays, &ticks[start..start + len], &runs).unwrap();
            start += len;
        }
        writer.finish()
    }

    #[test]
    fn sums_are_those_of_the_values_and_survive_encoding() {
        let values: Vec<Option<i32>> = (0..20_100).map(|n| (n % 3 != 0).then_some(n - 10_000)).collect();
        let blocks = written(values.clone(), (0..20_100_u16).map(|n| f32::from(n) / 2.0).collect());
        assert_eq!(blocks.columns, [ColumnId(2), ColumnId(3)]);
        // The first table has too few rows; the second's are cut evenly.
        let parts: Vec<_> = blocks.blocks.iter().map(|b| b.rows.clone()).collect();
        assert_eq!(parts, [3..6_702, 6_702..13_401, 13_401..20_100]);
        let block = &blocks.blocks[0];
        let expected: Vec<i64> = values[3..6_702].iter().flatten().map(|v| i64::from(*v)).collect();
        let sum = block.sums[0];
        assert_eq!(sum.count, expected.len() as u64);
        assert_eq!(sum.sum.cast_signed(), expected.iter().sum::<i64>());
        assert_eq!((sum.min.cast_signed(), sum.max.cast_signed()), (expected[0], *expected.last().unwrap()));
        assert_eq!(
            (sum.first.cast_signed(), sum.last.cast_signed()),
            (expected[0], *expected.last().unwrap())
        );
        assert_eq!(f64::from_bits(block.sums[1].max), 3_350.5);
        assert_eq!(stored(&blocks), blocks);
    }

    #[test]
    fn blocks_cover_a_table_across_batch_boundaries() {
        let few = ROWS_MIN.get() - 1;
        // The second batch has a short tail of table 1 and a short head of table 2. Table 3 is short in total.
        let batches: [&[(u64, usize)]; 3] =
            [&[(1, 100)], &[(1, 100 + few), (2, 100 + 2 * few)], &[(2, 300), (3, 300 + few)]];
        let rows = 300 + few;
        let blocks = written_in_batches(vec![Some(1); rows], vec![1.0; rows], &batches);
        let parts: Vec<_> = blocks.blocks.iter().map(|b| b.rows.start..b.rows.end).collect();
        let (first, second) = (100, 100 + few as u64);
        assert_eq!(parts, [0..first, first..second, second..second + few as u64, second + few as u64..300]);
    }

    #[test]
    fn empty_runs_create_no_block() {
        let batches: [&[(u64, usize)]; 2] = [&[(1, 200)], &[(1, 200), (2, 400)]];
        let blocks = written_in_batches(vec![Some(1); 400], vec![1.0; 400], &batches);
        let parts: Vec<_> = blocks.blocks.iter().map(|b| b.rows.clone()).collect();
        assert_eq!(parts, [0..200, 200..400]);
    }

    #[test]
    fn nan_is_unknown_and_all_null_is_empty() {
        let mut floats = vec![1.0; 300];
        floats[200] = f32::NAN;
        let blocks = written(vec![None; 300], floats);
        assert_eq!(blocks.blocks[0].sums, [BlockSum::EMPTY, BlockSum::UNKNOWN]);
    }

    #[test]
    fn values_under_nulls_are_not_summed() {
        let nulls = arrow_buffer::NullBuffer::from(vec![true, false, true, true, false, true, false]);
        let values = vec![9.0_f32, f32::NAN, 2.0, -1.0, 50.0, 0.5, -70.0];
        let found = sum(&Float32Array::new(values.into(), Some(nulls)).slice(1, 6));
        let [total, min, max, first, last] = [1.5, -1.0, 2.0, 2.0, 0.5].map(f64::to_bits);
        assert_eq!(found, BlockSum { count: 3, sum: total, min, max, first, last });
    }

    #[test]
    fn rejects_invalid_bytes() {
        let blocks = written(vec![Some(1); 300], vec![1.0; 300]);
        let bytes = blocks.encode().unwrap();
        assert!(BlockSumsReader::decode(&bytes, 1, 2).is_ok());
        assert!(BlockSumsReader::decode(&bytes, 2, 2).is_err());
        assert!(BlockSumsReader::decode(&bytes, 1, 3).is_err());
        assert!(BlockSumsReader::decode(&bytes[1..], 1, 2).is_err());
        assert!(BlockSumsReader::decode(&[], 0, 0).is_err());
    }
}
