//! Sorts the rows that fit in memory.

use std::ops::Range;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use arrow::row::Rows;
use datafusion::common::Result as DfResult;
use proto::size::batch_bytes;

use super::layout::Layout;
use crate::error::Invariant as _;
use crate::operator::spill::parts::{BatchLimit, RowWidths, copy};

/// Twelve bytes of a row's key, then 16 bits each for its batch and its position there. Equal keys thus stay in order.
type Entry = u128;
const PREFIX_BYTES: usize = 12;
const ROW_BITS: u32 = 16;
const PLACE_BITS: u32 = 2 * ROW_BITS;
const PLACE_MASK: Entry = (1 << PLACE_BITS) - 1;
/// The most rows in a batch.
const ROWS_MAX: usize = 1 << ROW_BITS;
/// Half of what an entry can address, which leaves room for the input that fills the buffer.
const BATCHES_MAX: usize = 1 << (ROW_BITS - 1);

/// Small batches are concatenated until they have this many rows,
const JOINED_ROWS: usize = 4_096;
/// or keep this much memory alive.
const JOINED_BYTES: usize = 512 << 10;

#[derive(Default)]
pub(super) struct Buffer {
    batches: Vec<RecordBatch>,
    keys: Vec<Rows>,
    widths: Vec<RowWidths>,
    rows: usize,
    /// The memory of `batches` and `widths`.
    data_bytes: usize,
    key_bytes: usize,
    /// Batches that are not yet in `batches`, and their rows and memory.
    small: Vec<RecordBatch>,
    small_rows: usize,
    small_bytes: usize,
}

impl Buffer {
    pub(super) const fn rows(&self) -> usize {
        self.rows
    }

    /// The memory that it needs while it sorts.
    pub(super) const fn bytes(&self) -> usize {
        self.data_bytes + self.key_bytes + self.small_bytes + self.rows * size_of::<Entry>()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.batches.len() >= BATCHES_MAX
    }

    pub(super) fn push(&mut self, layout: &Layout, batch: RecordBatch) -> DfResult<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        self.rows += batch.num_rows();
        self.small_rows += batch.num_rows();
        self.small_bytes += batch.get_array_memory_size();
        self.small.push(batch);
        if self.small_rows >= JOINED_ROWS || self.small_bytes >= JOINED_BYTES {
            self.join_small(layout)?;
        }
        Ok(())
    }

    fn join_small(&mut self, layout: &Layout) -> DfResult<()> {
        let batch = match std::mem::take(&mut self.small).as_slice() {
            [] => return Ok(()),
            // A slice can keep a much larger buffer alive.
            [batch] if self.small_bytes > 2 * batch_bytes(batch) + JOINED_BYTES / 16 => copy(batch)?,
            [batch] => batch.clone(),
            batches => concat_batches(&layout.schema, batches)?,
        };
        (self.small_rows, self.small_bytes) = (0, 0);
        self.data_bytes += batch.get_array_memory_size();
        for start in (0..batch.num_rows()).step_by(ROWS_MAX) {
            let part = batch.slice(start, ROWS_MAX.min(batch.num_rows() - start));
            let (keys, widths) = (layout.keys(&part)?, RowWidths::of(&part));
            self.key_bytes += keys.size();
            self.data_bytes += widths.size();
            self.batches.push(part);
            self.keys.push(keys);
            self.widths.push(widths);
        }
        Ok(())
    }

    pub(super) fn sort(mut self, layout: &Layout) -> DfResult<Sorted> {
        self.join_small(layout)?;
        let order = sorted_entries(&self.keys);
        let bytes = self.data_bytes + size_of_val(order.as_slice());
        Ok(Sorted { batches: self.batches, widths: self.widths, order: order.into_iter(), bytes })
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the low bits are wanted")]
const fn place(entry: Entry) -> (usize, usize) {
    ((entry >> ROW_BITS) as u16 as usize, entry as u16 as usize)
}

/// Sorts by twelve bytes of the keys at a time, so that a comparison is one of integers and follows no pointer. Only
/// rows that are equal in those bytes are sorted again by the next ones.
fn sorted_entries(keys: &[Rows]) -> Vec<Entry> {
    let key = |entry: Entry| {
        let (batch, row) = place(entry);
        keys[batch].row(row).data()
    };
    let mut entries = Vec::with_capacity(keys.iter().map(Rows::num_rows).sum());
    for (batch, keys) in keys.iter().enumerate() {
        entries.extend((0..keys.num_rows()).map(|row| ((batch << ROW_BITS) | row) as Entry));
    }
    // Ranges that are sorted by their prefixes, and whose ties are not. Each has the number of bytes that are done.
    let mut tied: Vec<(Range<usize>, usize)> = Vec::new();
    let depth = sort_by_prefix(&mut entries, 0, key);
    tied.push((0..entries.len(), depth));
    while let Some((range, depth)) = tied.pop() {
        let mut start = range.start;
        let rest = &mut entries[range.clone()];
        for ties in rest.chunk_by_mut(|one, next| one >> PLACE_BITS == next >> PLACE_BITS) {
            let own = start..start + ties.len();
            start = own.end;
            // No key is a prefix of another, so if one has ended, all are equal.
            if let [first, _, ..] = *ties
                && key(first).len() > depth
            {
                tied.push((own.end..range.end, depth));
                tied.push((own, sort_by_prefix(ties, depth, key)));
                break;
            }
        }
    }
    entries
}

/// Sorts entries whose keys agree in `depth` bytes by the next bytes that differ. Returns where those bytes end.
fn sort_by_prefix<'a>(entries: &mut [Entry], depth: usize, key: impl Fn(Entry) -> &'a [u8]) -> usize {
    let rest = |entry: Entry, depth: usize| &key(entry)[depth..];
    let mut common = entries.first().map_or(&[][..], |first| rest(*first, depth));
    if common.len() <= PREFIX_BYTES {
        common = &[];
    }
    for entry in entries.iter() {
        if common.is_empty() {
            break;
        }
        let other = rest(*entry, depth);
        if !other.starts_with(common) {
            let equal = common.iter().zip(other).take_while(|(one, other)| one == other).count();
            common = &common[..equal];
        }
    }
    let depth = depth + common.len();
    for entry in entries.iter_mut() {
        *entry = prefix(rest(*entry, depth)) & !PLACE_MASK | *entry & PLACE_MASK;
    }
    entries.sort_unstable();
    depth + PREFIX_BYTES
}

/// The first sixteen bytes, padded with zeros.
pub(super) fn prefix(key: &[u8]) -> u128 {
    if let Some(first) = key.first_chunk() {
        return u128::from_be_bytes(*first);
    }
    if let (Some(first), Some(last)) = (key.first_chunk(), key.last_chunk()) {
        let last = u128::from(u64::from_be_bytes(*last)) << (8 * (16 - key.len()));
        return u128::from(u64::from_be_bytes(*first)) << 64 | last;
    }
    key.iter().zip((0..16).rev()).fold(0, |prefix, (byte, place)| prefix | u128::from(*byte) << (8 * place))
}

/// The rows of a buffer in order.
pub(super) struct Sorted {
    batches: Vec<RecordBatch>,
    widths: Vec<RowWidths>,
    order: std::vec::IntoIter<Entry>,
    bytes: usize,
}

impl Sorted {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn next(&mut self, layout: &Layout, limit: BatchLimit) -> DfResult<Option<RecordBatch>> {
        let (mut rows, mut bytes) = (Vec::with_capacity(limit.rows.min(self.order.len())), 0);
        while rows.len() < limit.rows
            && bytes < limit.bytes
            && let Some((batch, row)) = self.order.next().map(place)
        {
            bytes += self.widths.get(batch).invariant("each batch has its widths")?.get(row);
            rows.push((batch, row));
        }
        layout.gather(&self.batches, &rows)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, BinaryArray, Int8Array};
    use arrow::compute::SortOptions;
    use arrow::row::{RowConverter, SortField};
    use arrow_schema::DataType;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn entries_are_in_the_order_of_a_stable_sort() {
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let options = SortOptions { descending: random.random(), nulls_first: random.random() };
            let fields =
                [DataType::Binary, DataType::Int8].map(|ty| SortField::new_with_options(ty, options));
            let converter = RowConverter::new(fields.to_vec()).unwrap();
            let (shared, longest) = (random.random_range(0..40), random.random_range(1..60));
            let mut batch = || {
                let rows = random.random_range(0..100);
                let mut value = || {
                    let bytes = (0..shared + random.random_range(0..longest))
                        .map(|at| u8::from(at >= shared && random.random_bool(0.05)))
                        .collect::<Vec<_>>();
                    (seed % 2 == 0 || random.random_bool(0.9)).then_some(bytes)
                };
                let bytes: ArrayRef = Arc::new((0..rows).map(|_| value()).collect::<BinaryArray>());
                let numbers = Int8Array::from_iter_values((0..rows).map(|_| random.random_range(-1..2)));
                converter.convert_columns(&[bytes, Arc::new(numbers)]).unwrap()
            };
            let keys = [batch(), batch(), batch()];
            let mut expected: Vec<_> =
                (0..3).flat_map(|batch| (0..keys[batch].num_rows()).map(move |row| (batch, row))).collect();
            expected.sort_by_key(|&(batch, row)| keys[batch].row(row));
            let found: Vec<_> = sorted_entries(&keys).into_iter().map(place).collect();
            assert_eq!(found, expected, "seed={seed}");
        }
    }
}
