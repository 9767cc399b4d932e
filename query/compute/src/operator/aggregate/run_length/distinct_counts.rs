//! Counts the distinct values of all groups in one hash table, with the states and results of DataFusion.
//!
//! For text and 16-bit integers, DataFusion allocates at least 8 KiB for each group, however few values it has.

use std::iter::repeat_n;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, BooleanArray, ListArray, UInt64Array, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{cast, filter as filter_array, take};
use arrow_schema::{DataType, Field, FieldRef, Schema};
use datafusion::common::cast::{as_list_array, as_uint64_array};
use datafusion::common::{Result as DfResult, internal_err, resources_err};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;

use super::dictionary_expr::decoded;
use super::selection::mask_of;
use crate::error::{Invariant as _, broken};

pub(super) struct DistinctCounts {
    types: Types,
    /// The distinct pairs of a group and a value. `None` until there is one.
    pairs: Option<Box<dyn GroupValues>>,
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

/// Columns of equal length.
struct Pairs {
    groups: UInt64Array,
    values: ArrayRef,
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

    const fn new(types: Types) -> Self {
        Self { types, pairs: None, counts: Vec::new() }
    }

    /// Adds the rows that pass `filter` and are not NULL.
    fn add_rows(
        &mut self,
        groups: impl Iterator<Item = usize>,
        values: &ArrayRef,
        filter: Option<&BooleanArray>,
    ) -> DfResult<()> {
        let groups = UInt64Array::from_iter_values(groups.map(|group| group as u64));
        let rows = Pairs { groups, values: cast(&decoded(values)?, &self.types.stored)? };
        match mask_of(Some(&rows.values), filter) {
            Some(mask) => self.add(rows.filtered(&BooleanArray::new(mask, None))?),
            None => self.add(rows),
        }
    }

    fn add(&mut self, rows: Pairs) -> DfResult<()> {
        if rows.groups.is_empty() {
            return Ok(());
        }
        let pairs = self.pairs.take().map_or_else(|| self.types.new_table(), Ok)?;
        let pairs = self.pairs.insert(pairs);
        let (known, mut numbers) = (pairs.len(), Vec::new());
        pairs.intern(&[Arc::new(rows.groups.clone()), rows.values], &mut numbers)?;
        let mut is_counted = vec![false; pairs.len() - known];
        for (number, group) in numbers.into_iter().zip(indices(&rows.groups)) {
            if number >= known && !std::mem::replace(&mut is_counted[number - known], true) {
                self.counts[group] += 1;
            }
        }
        Ok(())
    }

    /// Removes groups, and returns their counts and their pairs.
    fn remove(&mut self, emit_to: EmitTo) -> DfResult<(Vec<usize>, Pairs)> {
        let columns = self.pairs.take().map(|mut pairs| pairs.emit(EmitTo::All)).transpose()?;
        let all = match columns.as_deref() {
            Some([groups, values]) => {
                Pairs { groups: as_uint64_array(groups)?.clone(), values: Arc::clone(values) }
            }
            Some(_) => return Err(broken("a pair has a group and a value")),
            None => Pairs { groups: UInt64Array::new_null(0), values: new_empty_array(&self.types.stored) },
        };
        let counts = emit_to.take_needed(&mut self.counts);
        if self.counts.is_empty() {
            return Ok((counts, all));
        }
        let first = counts.len() as u64;
        let rest = all.filtered(&BooleanArray::from_unary(&all.groups, |group| group >= first))?;
        self.counts.fill(0);
        self.add(Pairs { groups: rest.groups.unary(|group| group - first), ..rest })?;
        Ok((counts, all.filtered(&BooleanArray::from_unary(&all.groups, |group| group < first))?))
    }
}

impl Types {
    fn new_table(&self) -> DfResult<Box<dyn GroupValues>> {
        let fields = vec![
            Field::new("group", DataType::UInt64, false),
            Field::new("value", self.stored.clone(), false),
        ];
        new_group_values(Arc::new(Schema::new(fields)), &GroupOrdering::None)
    }
}

impl Pairs {
    fn filtered(&self, mask: &BooleanArray) -> DfResult<Self> {
        let groups = as_uint64_array(&filter_array(&self.groups, mask)?)?.clone();
        Ok(Self { groups, values: filter_array(&self.values, mask)? })
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the numbers were indices")]
fn indices(groups: &UInt64Array) -> impl Iterator<Item = usize> {
    groups.values().iter().map(|group| *group as usize)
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
        let (counts, _) = self.remove(emit_to)?;
        let counts = UInt64Array::from_iter_values(counts.into_iter().map(|count| count as u64));
        Ok(cast(&counts, &self.types.result)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let (counts, pairs) = self.remove(emit_to)?;
        if i32::try_from(pairs.groups.len()).is_err() {
            return resources_err!("more distinct values than one batch can hold");
        }
        let offsets = OffsetBuffer::from_lengths(counts.iter().copied());
        // A counting sort by group.
        let starts = counts.iter().scan(0, |end, count| Some(std::mem::replace(end, *end + count)));
        let (mut next, mut order) = (Vec::from_iter(starts), vec![0; pairs.groups.len()]);
        for (pair, group) in (0_u64..).zip(indices(&pairs.groups)) {
            order[next[group]] = pair;
            next[group] += 1;
        }
        let values =
            cast(&take(&pairs.values, &UInt64Array::from(order), None)?, self.types.item.data_type())?;
        Ok(vec![Arc::new(ListArray::try_new(Arc::clone(&self.types.item), offsets, values, None)?)])
    }

    fn convert_to_state(&self, args: &[ArrayRef], filter: Option<&BooleanArray>) -> DfResult<Vec<ArrayRef>> {
        let groups: Vec<usize> = (0..args.first().map_or(0, |values| values.len())).collect();
        let mut counts = Self::new(self.types.clone());
        counts.update_batch(args, &groups, filter, groups.len())?;
        counts.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.counts.capacity() * size_of::<usize>() + self.pairs.as_ref().map_or(0, |pairs| pairs.size())
    }
}
