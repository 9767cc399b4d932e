//! The accumulators of the selector UDAF.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StructArray, UInt32Array, new_null_array};
use arrow::compute::{interleave, is_null, nullif, take_arrays};
use arrow_schema::{DataType as Arrow, Field, Fields};
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};

use super::rank::{Rank, Ranker, RowOrder};
use crate::error::Invariant as _;

/// Superseded rows that may accumulate, beyond two rows per group, before compaction.
const REPLACED_ROWS_MAX: usize = 1_024;
/// Bytes beyond which the chunks are compacted as soon as most of their rows are superseded.
const REPLACED_BYTES_MAX: usize = 1 << 20;
/// Chunks that may always accumulate before compaction.
const CHUNKS_MIN: usize = 64;
/// Each this many groups allow one more chunk.
const GROUPS_PER_CHUNK: usize = 64;

/// The best row of each group. Rows are copied so that their input batches can be freed.
#[derive(Debug)]
pub(super) struct SelectorGroups {
    /// Whether the result is the only value instead of a struct.
    pub(super) is_plain: bool,
    ranker: Ranker,
    /// Arguments before the values.
    heads: usize,
    fields: Fields,
    /// By argument: rows that were chosen of a batch are a chunk. The first is one row of NULLs, for groups without a row.
    arguments: Vec<Vec<ArrayRef>>,
    chunk_rows: usize,
    chunk_bytes: usize,
    chosen: Vec<Chosen>,
    rank_bytes: usize,
}

/// The best row of a group so far.
#[derive(Clone, Debug, Default)]
struct Chosen {
    /// `None` if it has none.
    rank: Option<Rank>,
    /// Chunk and row.
    place: (usize, usize),
}

impl SelectorGroups {
    /// `types` are those of the arguments.
    pub(super) fn new(order: RowOrder, has_tie: bool, types: &[Arrow]) -> DfResult<Self> {
        let heads = heads(has_tie);
        let Some(head_types) = types.get(..heads) else { return internal_err!("a key and a time expected") };
        Ok(Self {
            is_plain: false,
            ranker: Ranker::new(order, head_types)?,
            heads,
            fields: value_fields(types, has_tie),
            arguments: types.iter().map(|data_type| vec![new_null_array(data_type, 1)]).collect(),
            chunk_rows: 0,
            chunk_bytes: 0,
            chosen: Vec::new(),
            rank_bytes: 0,
        })
    }

    /// Updates each group with its best row among those that `counts` selects.
    fn choose(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        total_groups: usize,
        counts: Option<&BooleanArray>,
    ) -> DfResult<()> {
        self.chosen.resize(total_groups.max(self.chosen.len()), Chosen::default());
        let Some(heads) = arguments.get(..self.heads) else { return internal_err!("too few arguments") };
        let ranks = self.ranker.ranks(heads)?;
        let chunk = self.arguments.first().map_or(0, Vec::len);
        let mut changed: Vec<usize> = Vec::new();
        for (row, group) in groups.iter().enumerate() {
            if counts.is_some_and(|counts| !counts.is_valid(row) || !counts.value(row)) {
                continue;
            }
            let chosen = self.chosen.get_mut(*group).invariant("a group has a state")?;
            let is_of_batch = chosen.place.0 == chunk;
            let is_better = match &chosen.rank {
                _ if is_of_batch => ranks.beats(row, chosen.place.1),
                Some(rank) => ranks.beats_rank(row, rank),
                None => true,
            };
            if is_better {
                chosen.place = (chunk, row);
                if !is_of_batch {
                    changed.push(*group);
                }
            }
        }
        if changed.is_empty() {
            return Ok(());
        }
        let mut rows = Vec::with_capacity(changed.len());
        for (at, group) in changed.into_iter().enumerate() {
            let chosen = self.chosen.get_mut(group).invariant("a group has a state")?;
            let (row, rank) = (chosen.place.1, ranks.rank(chosen.place.1));
            self.rank_bytes += rank.owned_bytes();
            self.rank_bytes -= chosen.rank.replace(rank).map_or(0, |rank| rank.owned_bytes());
            chosen.place = (chunk, at);
            rows.push(u32::try_from(row).unwrap_or(u32::MAX));
        }
        self.keep(take_arrays(arguments, &UInt32Array::from(rows), None)?)
    }

    fn keep(&mut self, rows: Vec<ArrayRef>) -> DfResult<()> {
        self.chunk_rows += rows.first().map_or(0, Array::len);
        self.chunk_bytes += rows.iter().map(Array::get_array_memory_size).sum::<usize>();
        for (chunks, rows) in self.arguments.iter_mut().zip(rows) {
            chunks.push(rows);
        }
        let (groups, chunks) = (self.chosen.len(), self.arguments.first().map_or(0, Vec::len));
        let is_full = self.chunk_rows > 2 * groups + REPLACED_ROWS_MAX
            || (self.chunk_rows > 2 * groups && self.chunk_bytes > REPLACED_BYTES_MAX)
            || chunks > CHUNKS_MIN + groups / GROUPS_PER_CHUNK;
        if is_full { self.compact() } else { Ok(()) }
    }

    /// Makes one chunk of the rows that are still chosen.
    fn compact(&mut self) -> DfResult<()> {
        let places: Vec<_> = self.chosen.iter().map(|chosen| chosen.place).collect();
        let rows = self.rows(&places)?;
        self.chunk_rows = places.len();
        self.chunk_bytes = rows.iter().map(Array::get_array_memory_size).sum();
        for (chunks, rows) in self.arguments.iter_mut().zip(rows) {
            chunks.truncate(1);
            chunks.push(rows);
        }
        for (at, chosen) in self.chosen.iter_mut().enumerate() {
            chosen.place = (1, at);
        }
        Ok(())
    }

    /// All arguments of rows at these places.
    fn rows(&self, places: &[(usize, usize)]) -> DfResult<Vec<ArrayRef>> {
        let column = |chunks: &Vec<ArrayRef>| -> DfResult<ArrayRef> {
            let chunks: Vec<&dyn Array> = chunks.iter().map(|chunk| &**chunk).collect();
            Ok(interleave(&chunks, places)?)
        };
        self.arguments.iter().map(column).collect()
    }

    /// The result for the arguments of chosen rows.
    fn result(&self, mut rows: Vec<ArrayRef>) -> DfResult<ArrayRef> {
        let count = rows.first().map_or(0, Array::len);
        let values = rows.split_off(self.heads);
        match (rows.as_slice(), values.as_slice()) {
            ([key, ..], [value]) if self.is_plain => match value.data_type() {
                Arrow::Null => Ok(Arc::clone(value)),
                _ => Ok(nullif(value.as_ref(), &is_null(key.as_ref())?)?),
            },
            (_, []) => Ok(Arc::new(StructArray::new_empty_fields(count, None))),
            _ => Ok(Arc::new(StructArray::try_new(self.fields.clone(), values, None)?)),
        }
    }

    /// Removes groups and returns their rows, with a flag for whether each has seen a row.
    fn emit(&mut self, emit_to: EmitTo) -> DfResult<(Vec<ArrayRef>, BooleanArray)> {
        let chosen = emit_to.take_needed(&mut self.chosen);
        let places: Vec<_> = chosen.iter().map(|chosen| chosen.place).collect();
        let rows = self.rows(&places)?;
        let ranks = chosen.iter().filter_map(|chosen| chosen.rank.as_ref());
        self.rank_bytes -= ranks.map(Rank::owned_bytes).sum::<usize>();
        if self.chosen.is_empty() {
            self.arguments.iter_mut().for_each(|chunks| chunks.truncate(1));
            (self.chunk_rows, self.chunk_bytes) = (0, 0);
        }
        Ok((rows, chosen.iter().map(|chosen| Some(chosen.rank.is_some())).collect()))
    }
}

impl GroupsAccumulator for SelectorGroups {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        self.choose(arguments, groups, total_groups, filter)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        let Some((seen, arguments)) = states.split_last() else { return internal_err!("state expected") };
        self.choose(arguments, groups, total_groups, Some(seen.as_boolean()))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let (rows, _) = self.emit(emit_to)?;
        self.result(rows)
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let (mut state, seen) = self.emit(emit_to)?;
        state.push(Arc::new(seen));
        Ok(state)
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        let rows = arguments.first().map_or(0, Array::len);
        let seen = filter.cloned().unwrap_or_else(|| BooleanArray::from(vec![true; rows]));
        Ok(arguments.iter().cloned().chain([Arc::new(seen) as ArrayRef]).collect())
    }

    fn size(&self) -> usize {
        self.chosen.capacity() * size_of::<Chosen>() + self.chunk_bytes + self.rank_bytes
    }
}

/// The accumulator for queries without grouping keys.
#[derive(Debug)]
pub(super) struct SelectorAccumulator {
    groups: SelectorGroups,
    /// The group of each row of a batch.
    zeros: Vec<usize>,
    /// The largest size of `groups` so far. Without grouping, DataFusion adds up each growth and never subtracts.
    peak_bytes: usize,
}

impl SelectorAccumulator {
    pub(super) fn new(groups: SelectorGroups) -> Self {
        Self { groups, zeros: Vec::new(), peak_bytes: 0 }
    }

    /// The only group, created if no row has arrived.
    fn group(&mut self) -> &mut SelectorGroups {
        self.groups.chosen.resize(1, Chosen::default());
        &mut self.groups
    }
}

impl Accumulator for SelectorAccumulator {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        self.zeros.resize(arguments.first().map_or(0, Array::len), 0);
        self.peak_bytes = self.peak_bytes.max(self.groups.size());
        self.groups.choose(arguments, &self.zeros, 1, None)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.zeros.resize(states.first().map_or(0, Array::len), 0);
        self.peak_bytes = self.peak_bytes.max(self.groups.size());
        self.groups.merge_batch(states, &self.zeros, 1)
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        // The row stays, because a window function evaluates again after more rows.
        let place = self.groups.chosen.first().map_or((0, 0), |chosen| chosen.place);
        ScalarValue::try_from_array(&self.groups.result(self.groups.rows(&[place])?)?, 0)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let state = self.group().state(EmitTo::All)?;
        state.iter().map(|array| ScalarValue::try_from_array(array, 0)).collect()
    }

    fn size(&self) -> usize {
        size_of_val(self)
            + self.zeros.capacity() * size_of::<usize>()
            + self.groups.size().max(self.peak_bytes)
    }
}

/// Name of the `index`-th value in the answer.
pub fn field(index: usize) -> String {
    format!("c{index}")
}

/// Arguments before the values.
pub(super) const fn heads(has_tie: bool) -> usize {
    if has_tie { 3 } else { 2 }
}

pub(super) fn value_fields(arguments: &[Arrow], has_tie: bool) -> Fields {
    arguments
        .iter()
        .skip(heads(has_tie))
        .enumerate()
        .map(|(i, t)| Field::new(field(i), t.clone(), true))
        .collect()
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, Int64Array, StringArray, UInt32Array as Ties};

    use super::*;

    /// Group, key, time, tie; its own number is its value.
    type Row = (usize, Option<i64>, i64, u32);

    const GROUPS: usize = 40;

    /// Few keys, so that time and tie decide often; no two rows of a group are alike.
    fn rows() -> Vec<Row> {
        let mut state = 7_u64;
        let mut next = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        };
        let row = |at: u32| {
            let key = i64::try_from(next(9)).unwrap() - 4;
            (usize::try_from(next(GROUPS as u64 - 1)).unwrap(), (key != 0).then_some(key), at.into(), at % 3)
        };
        let mut rows: Vec<Row> = (0..20_000).map(row).collect();
        // As if they had come out of order.
        rows.iter_mut().for_each(|row| row.2 = row.2 * 7_919 % 1_000);
        rows.sort_unstable();
        rows.dedup();
        rows.sort_by_key(|row| (row.2 * 31 % 17, *row));
        rows
    }

    fn arguments(rows: &[(usize, Row)], keys: &dyn Fn(Vec<Option<i64>>) -> ArrayRef) -> Vec<ArrayRef> {
        let times: Int64Array = rows.iter().map(|(_, row)| Some(row.2)).collect();
        let ties: Ties = rows.iter().map(|(_, row)| Some(row.3)).collect();
        let values: StringArray = rows.iter().map(|(number, _)| Some(format!("row {number}"))).collect();
        let keys = keys(rows.iter().map(|(_, row)| row.1).collect());
        vec![keys, Arc::new(times), Arc::new(ties), Arc::new(values)]
    }

    /// What is chosen of all groups, some of them first.
    fn values(groups: &mut SelectorGroups) -> Vec<Option<String>> {
        let parts = [groups.evaluate(EmitTo::First(3)).unwrap(), groups.evaluate(EmitTo::All).unwrap()];
        let texts = |part: &ArrayRef| {
            let texts = part.as_struct().column(0).as_string::<i32>().clone();
            texts.iter().map(|text| text.map(str::to_owned)).collect::<Vec<_>>()
        };
        parts.iter().flat_map(texts).collect()
    }

    #[test]
    fn each_group_has_its_best_row_however_rows_come() {
        let rows: Vec<(usize, Row)> = rows().into_iter().enumerate().collect();
        let kinds: [&dyn Fn(Vec<Option<i64>>) -> ArrayRef; 3] = [
            &|keys| Arc::new(Int64Array::from(keys)),
            &|keys| {
                Arc::new(
                    keys.into_iter().map(|key| key.map(|key| key as f64 / 2.0)).collect::<Float64Array>(),
                )
            },
            &|keys| {
                let text = |key: i64| format!("{}", key + 5);
                Arc::new(keys.into_iter().map(|key| key.map(text)).collect::<StringArray>())
            },
        ];
        for (key_largest, time_largest) in [(true, true), (true, false), (false, true), (false, false)] {
            let order = RowOrder { key_largest, time_largest };
            let towards = |largest: bool, value: i64| if largest { value } else { -value };
            let rank = |(_, (_, key, time, tie)): &&(usize, Row)| {
                let key = key.map(|key| towards(key_largest, key));
                (key, towards(time_largest, *time), towards(time_largest, (*tie).into()))
            };
            let best = |group: usize| rows.iter().filter(|(_, row)| row.0 == group).max_by_key(rank);
            let expected: Vec<_> =
                (0..GROUPS).map(|group| best(group).map(|(number, _)| format!("row {number}"))).collect();
            for keys in kinds {
                let types: Vec<Arrow> =
                    arguments(&[], keys).iter().map(|array| array.data_type().clone()).collect();
                let groups = || SelectorGroups::new(order, true, &types).unwrap();
                let (mut whole, mut parts, mut merged) = (groups(), [groups(), groups()], groups());
                for (number, batch) in rows.chunks(97).enumerate() {
                    let of: Vec<usize> = batch.iter().map(|(_, row)| row.0).collect();
                    let arguments = arguments(batch, keys);
                    whole.update_batch(&arguments, &of, None, GROUPS).unwrap();
                    parts[number % 2].update_batch(&arguments, &of, None, GROUPS).unwrap();
                }
                assert_eq!(values(&mut whole), expected, "{order:?} by {}", types[0]);
                for mut part in parts {
                    let states = part.state(EmitTo::All).unwrap();
                    merged.merge_batch(&states, &(0..GROUPS).collect::<Vec<_>>(), GROUPS).unwrap();
                }
                assert_eq!(values(&mut merged), expected, "{order:?} by {}, merged", types[0]);
            }
        }
    }

    /// A scan in order of time has another best row in each batch.
    #[test]
    fn rows_that_were_replaced_are_not_held() {
        let types = [Arrow::Int64, Arrow::Int64, Arrow::Int64];
        let mut groups =
            SelectorGroups::new(RowOrder { key_largest: true, time_largest: true }, false, &types).unwrap();
        let mut sizes = Vec::new();
        for tick in 0..10_000 {
            let time: ArrayRef = Arc::new(Int64Array::from(vec![tick]));
            groups.update_batch(&[Arc::clone(&time), Arc::clone(&time), time], &[0], None, 1).unwrap();
            sizes.push(groups.size());
        }
        let largest = |sizes: &[usize]| sizes.iter().copied().max().unwrap();
        assert!(largest(&sizes[1_000..]) < 2 * largest(&sizes[..1_000]));
        let last = groups.evaluate(EmitTo::All).unwrap();
        assert_eq!(last.as_struct().column(0).as_primitive::<arrow::datatypes::Int64Type>().value(0), 9_999);
    }

    #[test]
    fn without_a_row_all_is_null() {
        let types = [Arrow::Int64, Arrow::Int64, Arrow::Utf8];
        let order = RowOrder { key_largest: true, time_largest: true };
        let mut one = SelectorAccumulator::new(SelectorGroups::new(order, false, &types).unwrap());
        let nothing = one.evaluate().unwrap();
        let ScalarValue::Struct(nothing) = nothing else { panic!("{nothing:?}") };
        assert!(nothing.column(0).is_null(0));
    }
}
