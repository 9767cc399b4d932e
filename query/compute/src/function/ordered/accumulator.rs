//! The UDAF that reduces the points of each group to an encoded summary.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array as _, ArrayRef, BinaryArray, BooleanArray, Float64Array, Int64Array};
use arrow_schema::{DataType as Arrow, Field, FieldRef};
use datafusion::common::{Result as DfResult, ScalarValue, internal_datafusion_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use serde::{Deserialize, Serialize};

use super::summary::{Group, Linked, Point, Summary};
use crate::error::Invariant as _;

pub(super) const NAME: &str = "series_summary";

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct SummaryUdaf;

impl AggregateUDFImpl for SummaryUdaf {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, _arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(Arrow::Binary)
    }

    fn accumulator(&self, _args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(Group::Empty))
    }

    fn groups_accumulator_supported(&self, _args: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups(Vec::new())))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "summary"), Arrow::Binary, true))])
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

impl Accumulator for Group {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        rows(values, None)?.for_each(|row| self.merge(row));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        for state in decode(states)? {
            self.merge(state?);
        }
        Ok(())
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::Binary(self.encode())])
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        Ok(ScalarValue::Binary(self.encode()))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}

struct Groups(Vec<Group>);

impl Groups {
    fn grow(&mut self, total_groups: usize) {
        self.0.resize(total_groups.max(self.0.len()), Group::Empty);
    }

    #[inline]
    fn group(&mut self, group: usize) -> DfResult<&mut Group> {
        self.0.get_mut(group).invariant("a group has a state")
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        self.grow(total_groups);
        for (state, group) in rows(values, filter)?.zip(groups) {
            self.group(*group)?.merge(state);
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        self.grow(total_groups);
        for (state, group) in decode(states)?.zip(groups) {
            self.group(*group)?.merge(state?);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        Ok(encode(emit_to.take_needed(&mut self.0).into_iter()))
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        Ok(vec![encode(rows(values, filter)?)])
    }

    fn size(&self) -> usize {
        self.0.capacity() * size_of::<Group>()
    }
}

/// The state of each input row. See [`super::summarize`] for the arguments.
fn rows<'a>(args: &'a [ArrayRef], filter: Option<&'a BooleanArray>) -> DfResult<impl Iterator<Item = Group>> {
    let (own, previous, next) = (Points::at(args, 0)?, Points::at(args, 3)?, Points::at(args, 5)?);
    let ranks: &Int64Array = argument(args, 2)?;
    Ok(ranks.iter().enumerate().map(move |(row, rank)| {
        // The placeholder row of an empty child table has no time.
        if own.times.is_null(row) || filter.is_some_and(|filter| filter.is_null(row) || !filter.value(row)) {
            return Group::Empty;
        }
        rank.zip(own.get(row)).map_or(Group::OnlyNulls, |(rank, point)| {
            Group::Points(Summary::of(Linked {
                point,
                rank,
                previous: previous.get(row),
                next: next.get(row),
            }))
        })
    }))
}

/// Two adjacent arguments.
struct Points<'a> {
    times: &'a Int64Array,
    values: &'a Float64Array,
}

impl<'a> Points<'a> {
    fn at(args: &'a [ArrayRef], index: usize) -> DfResult<Self> {
        Ok(Self { times: argument(args, index)?, values: argument(args, index + 1)? })
    }

    fn get(&self, row: usize) -> Option<Point> {
        self.values
            .is_valid(row)
            .then(|| Point { time: self.times.value(row), value: self.values.value(row) })
    }
}

fn argument<A: 'static>(args: &[ArrayRef], index: usize) -> DfResult<&A> {
    let array = args.get(index).and_then(|array| array.as_any().downcast_ref());
    array.ok_or_else(|| {
        internal_datafusion_err!("missing or mistyped argument: function={NAME} index={index}")
    })
}

fn encode(groups: impl Iterator<Item = Group>) -> ArrayRef {
    Arc::new(groups.map(|group| group.encode()).collect::<BinaryArray>())
}

fn decode(states: &[ArrayRef]) -> DfResult<impl Iterator<Item = DfResult<Group>>> {
    Ok(argument::<BinaryArray>(states, 0)?.iter().map(Group::decode))
}
