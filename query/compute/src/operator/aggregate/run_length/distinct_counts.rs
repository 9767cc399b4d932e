//! Counts the distinct values of groups, with the states and results of DataFusion.
//!
//! Each value is stored once and numbered, and a group is a sparse bitmap of those numbers.
//! For text and 16-bit integers, DataFusion allocates at least 8 KiB for each group, however few values it has.

use std::iter::{repeat_n, successors};
use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, BooleanArray, ListArray, UInt32Array, UInt64Array, new_empty_array,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{cast, filter as filter_array, take};
use arrow_schema::{DataType, Field, FieldRef, Schema};
use datafusion::common::cast::as_list_array;
use datafusion::common::{Result as DfResult, internal_err, resources_err};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use hashbrown::HashMap;

use super::dictionary_expr::decoded;
use super::runs::{self, row_number};
use super::selection::mask_of;
use crate::error::Invariant as _;

const WORD_BITS: usize = u64::BITS as usize;
/// Shorter runs are not worth finding.
const RUN_ROWS_MIN: usize = 2;

/// The words of all bitmaps that are not zero, by group and index.
type Words = HashMap<(u32, u32), u64>;

pub(super) struct DistinctCounts {
    types: Types,
    /// `None` until there is one.
    values: Option<Box<dyn GroupValues>>,
    words: Words,
    counts: Vec<usize>,
}

#[derive(Clone)]
struct Types {
    /// The items of the lists that are the states.
    item: FieldRef,
    /// The values in the table. The text of all groups together may exceed 2 GiB.
    stored: DataType,
    result: DataType,
}

/// Groups that are emitted.
struct Removed {
    counts: Vec<usize>,
    /// In the order of their numbers.
    values: ArrayRef,
    words: Words,
}

/// Whether DataFusion's own accumulator for `call` takes kilobytes for each group.
pub(crate) fn is_large_per_group(call: &AggregateFunctionExpr) -> bool {
    DistinctCounts::of(call).is_some()
}

impl DistinctCounts {
    /// `None` for any other call, and for the types that DataFusion counts cheaply.
    pub(super) fn of(call: &AggregateFunctionExpr) -> Option<Self> {
        let name = call.fun().name();
        let is_count = name == "approx_distinct" || (name == "count" && call.is_distinct());
        if !is_count || call.groups_accumulator_supported() || call.expressions().len() != 1 {
            return None;
        }
        let DataType::List(item) = call.state_fields().ok()?.first()?.data_type().clone() else {
            return None;
        };
        let stored = match item.data_type() {
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => DataType::LargeUtf8,
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView => DataType::LargeBinary,
            small @ (DataType::Int16 | DataType::UInt16) => small.clone(),
            _ => return None,
        };
        Some(Self::new(Types { item, stored, result: call.field().data_type().clone() }))
    }

    fn new(types: Types) -> Self {
        Self { types, values: None, words: Words::new(), counts: Vec::new() }
    }

    /// Adds the rows that pass `filter` and are not NULL.
    fn add_rows(
        &mut self,
        groups: impl Iterator<Item = usize>,
        values: &ArrayRef,
        filter: Option<&BooleanArray>,
    ) -> DfResult<()> {
        let Some(mask) = mask_of(Some(values), filter) else { return self.add(groups, values) };
        let passing = filter_array(values, &BooleanArray::new(mask.clone(), None))?;
        self.add(groups.zip(&mask).filter_map(|(group, passes)| passes.then_some(group)), &passing)
    }

    fn add(&mut self, groups: impl Iterator<Item = usize>, values: &ArrayRef) -> DfResult<()> {
        for (group, number) in groups.zip(self.number(values)?) {
            let word = self.words.entry((row_number(group), row_number(number / WORD_BITS))).or_default();
            let bit = 1 << (number % WORD_BITS);
            self.counts[group] += usize::from(*word & bit == 0);
            *word |= bit;
        }
        Ok(())
    }

    /// The number of each value. A run of equal ones, as a tag has them, is looked up once.
    fn number(&mut self, values: &ArrayRef) -> DfResult<Vec<usize>> {
        let mut numbers = Vec::new();
        if values.is_empty() {
            return Ok(numbers);
        }
        let starts = runs::starts(values, RUN_ROWS_MIN).map(UInt32Array::from);
        let firsts = starts.as_ref().map(|starts| take(values, starts, None)).transpose()?;
        let firsts = cast(&decoded(firsts.as_ref().unwrap_or(values))?, &self.types.stored)?;
        let table = self.values.take().map_or_else(|| self.types.new_table(), Ok)?;
        self.values.insert(table).intern(&[firsts], &mut numbers)?;
        let Some(starts) = starts else { return Ok(numbers) };
        let ends = starts.values().iter().skip(1).map(|start| *start as usize).chain([values.len()]);
        let mut of_rows = Vec::with_capacity(values.len());
        ends.zip(numbers).for_each(|(end, number)| of_rows.resize(end, number));
        Ok(of_rows)
    }

    /// Removes groups. The values that only they have are forgotten.
    fn remove(&mut self, emit_to: EmitTo) -> DfResult<Removed> {
        let values = match self.values.take() {
            Some(mut table) => table.emit(EmitTo::All)?.pop().invariant("the table has one column")?,
            None => new_empty_array(&self.types.stored),
        };
        let (counts, mut words) = (emit_to.take_needed(&mut self.counts), std::mem::take(&mut self.words));
        if !self.counts.is_empty() {
            let kept = words.extract_if(|(group, _), _| *group as usize >= counts.len());
            let (groups, numbers): (Vec<_>, Vec<_>) = kept.flat_map(pairs).unzip();
            self.counts.fill(0);
            let groups = groups.into_iter().map(|group| group - counts.len());
            self.add(groups, &take(&values, &UInt64Array::from(numbers), None)?)?;
        }
        Ok(Removed { counts, values, words })
    }
}

impl Types {
    fn new_table(&self) -> DfResult<Box<dyn GroupValues>> {
        let schema = Schema::new(vec![Field::new("value", self.stored.clone(), false)]);
        new_group_values(Arc::new(schema), &GroupOrdering::None)
    }
}

/// The group and the value's number for each bit of a word.
fn pairs(((group, index), word): ((u32, u32), u64)) -> impl Iterator<Item = (usize, u64)> {
    let rests =
        successors(Some(word), |rest| Some(rest & rest.wrapping_sub(1))).take_while(|rest| *rest != 0);
    let first = u64::from(index) * WORD_BITS as u64;
    rests.map(move |rest| (group as usize, first + u64::from(rest.trailing_zeros())))
}

impl GroupsAccumulator for DistinctCounts {
    fn update_batch(
        &mut self,
        args: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        let [values, ..] = args else { return internal_err!("a distinct count takes an argument") };
        self.counts.resize(total_groups, 0);
        self.add_rows(groups.iter().copied(), values, filter)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        let [lists] = states else { return internal_err!("a distinct count has one state") };
        let lists = as_list_array(lists)?;
        let lengths = || lists.offsets().lengths();
        let first = usize::try_from(lists.value_offsets()[0]).ok().invariant("an offset is not negative")?;
        self.counts.resize(total_groups, 0);
        let groups = groups.iter().zip(lengths()).flat_map(|(group, length)| repeat_n(*group, length));
        self.add_rows(groups, &lists.values().slice(first, lengths().sum()), None)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let counts = self.remove(emit_to)?.counts;
        let counts = UInt64Array::from_iter_values(counts.into_iter().map(|count| count as u64));
        Ok(cast(&counts, &self.types.result)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let Removed { counts, values, words } = self.remove(emit_to)?;
        let total: usize = counts.iter().sum();
        if i32::try_from(total).is_err() {
            return resources_err!("more distinct values than one batch can hold");
        }
        let offsets = OffsetBuffer::from_lengths(counts.iter().copied());
        // A counting sort by group.
        let starts = counts.iter().scan(0, |end, count| Some(std::mem::replace(end, *end + count)));
        let (mut next, mut order) = (Vec::from_iter(starts), vec![0; total]);
        for (group, number) in words.into_iter().flat_map(pairs) {
            order[next[group]] = number;
            next[group] += 1;
        }
        let values = cast(&take(&values, &UInt64Array::from(order), None)?, self.types.item.data_type())?;
        Ok(vec![Arc::new(ListArray::try_new(Arc::clone(&self.types.item), offsets, values, None)?)])
    }

    fn convert_to_state(&self, args: &[ArrayRef], filter: Option<&BooleanArray>) -> DfResult<Vec<ArrayRef>> {
        let groups: Vec<usize> = (0..args.first().map_or(0, |values| values.len())).collect();
        let mut counts = Self::new(self.types.clone());
        counts.update_batch(args, &groups, filter, groups.len())?;
        counts.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.counts.capacity() * size_of::<usize>()
            + self.words.allocation_size()
            + self.values.as_ref().map_or(0, |values| values.size())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use arrow::array::{AsArray as _, StringArray};
    use arrow::datatypes::Int64Type;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn merged_states_have_the_counts_of_plain_sets() {
        let item = Arc::new(Field::new_list_field(DataType::Utf8, true));
        let types = Types { item, stored: DataType::LargeUtf8, result: DataType::Int64 };
        for (seed, values, run_rows) in [(0, 3, 1), (1, 500, 1), (2, 500, 7), (3, 100_000, 3)] {
            let mut random = StdRng::seed_from_u64(seed);
            let [mut partial, mut last] = [(); 2].map(|()| DistinctCounts::new(types.clone()));
            let (mut model, mut emitted) = (vec![BTreeSet::new(); 60], 0);
            while emitted < model.len() {
                let texts = (0..600 / run_rows).flat_map(|_| {
                    let text = random.random_ratio(9, 10).then(|| random.random_range(0..values).to_string());
                    repeat_n(text, run_rows)
                });
                let texts = Vec::from_iter(texts);
                let open = (model.len() - emitted).min(10);
                let groups = Vec::from_iter(texts.iter().map(|_| random.random_range(0..open)));
                let passes = Vec::from_iter(texts.iter().map(|_| random.random_ratio(9, 10)));
                for row in (0..texts.len()).filter(|row| passes[*row]) {
                    model[emitted + groups[row]].extend(texts[row].clone());
                }
                let mut column: ArrayRef = Arc::new(StringArray::from(texts));
                if random.random() {
                    let keyed = DataType::Dictionary(DataType::Int32.into(), DataType::Utf8.into());
                    column = cast(&column, &keyed).unwrap();
                }
                partial.update_batch(&[column], &groups, Some(&passes.into()), open).unwrap();
                let count = random.random_range(0..=open);
                let states = partial.state(EmitTo::First(count)).unwrap();
                last.merge_batch(&states, &Vec::from_iter(emitted..emitted + count), model.len()).unwrap();
                emitted += count;
            }
            let found = last.evaluate(EmitTo::All).unwrap();
            let expected = Vec::from_iter(model.iter().map(|set| i64::try_from(set.len()).unwrap()));
            assert_eq!(found.as_primitive::<Int64Type>().values(), &expected, "seed={seed}");
        }
    }
}
