//! MIN and MAX of a value alone. For floats, DataFusion's own forget the values before a NaN, and never return an
//! infinity. Other types are left to them.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array as _, ArrayRef, BooleanArray, Float64Array};
use arrow::compute::{cast, nullif};
use arrow_schema::DataType as Arrow;
use datafusion::common::cast::as_float64_array;
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::functions_aggregate::min_max::{Max, Min, max_udaf, min_udaf};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, Expr, GroupsAccumulator, ReversedUDAF, Signature,
    Volatility,
};
use serde::{Deserialize, Serialize};

use super::vector::bits::is_true;
use crate::float_order::{from_ordinal, one_nan, ordinal, with_one_nan};

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

/// It has the name and the state of DataFusion's function. Of the two zeros, MIN returns -0.0 and MAX 0.0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Extreme {
    /// The least value.
    Min,
    /// The greatest value.
    Max,
}

impl Extreme {
    /// Ours, if `function` is DataFusion's MIN or MAX.
    pub fn replacing(function: &AggregateUDF) -> Option<Arc<AggregateUDF>> {
        let ours = [(function.inner().is::<Min>(), Self::Min), (function.inner().is::<Max>(), Self::Max)];
        ours.into_iter().find(|(is_called, _)| *is_called).map(|(_, ours)| Arc::new(ours.into()))
    }

    pub(super) fn call(self, value: Expr) -> Expr {
        AggregateUDF::from(self).call(vec![value])
    }

    fn builtin(self) -> Arc<AggregateUDF> {
        match self {
            Self::Min => min_udaf(),
            Self::Max => max_udaf(),
        }
    }
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        match self {
            Self::Min => "min",
            Self::Max => "max",
        }
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        self.builtin().coerce_types(arguments)
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        self.builtin().return_type(arguments)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let is_float = args.return_type().is_floating();
        let builtin = self.builtin().accumulator(args)?;
        Ok(if is_float { Box::new(OneNan(builtin)) } else { builtin })
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let is_float = args.return_type().is_floating();
        let builtin = self.builtin().create_sliding_accumulator(args)?;
        Ok(if is_float { Box::new(OneNan(builtin)) } else { builtin })
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.builtin().groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        if !args.return_type().is_floating() {
            return self.builtin().create_groups_accumulator(args);
        }
        let reversal = if *self == Self::Max { 0 } else { -1 };
        Ok(Box::new(FloatGroups { data_type: args.return_type().clone(), reversal, ranks: Vec::new() }))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}

/// An accumulator that compares floats by their bits, and sees only the NaN that is greatest in that order.
#[derive(Debug)]
struct OneNan(Box<dyn Accumulator>);

fn unified(arrays: &[ArrayRef]) -> Vec<ArrayRef> {
    arrays.iter().map(with_one_nan).collect()
}

impl Accumulator for OneNan {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.update_batch(&unified(values))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(&unified(states))
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.retract_batch(&unified(values))
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.0.state()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.0.evaluate()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

/// The rank of a group without a value. It would be that of a NaN that [`one_nan`] replaces.
const NO_VALUE: i64 = i64::MIN;

struct FloatGroups {
    data_type: Arrow,
    /// The rank of a value is its ordinal XOR this, so that the best value has the greatest rank.
    reversal: i64,
    ranks: Vec<i64>,
}

/// The only argument, with NULL in the rows that `filter` rejects.
fn filtered(args: &[ArrayRef], filter: Option<&BooleanArray>) -> DfResult<ArrayRef> {
    match (args, filter) {
        ([values], None) => Ok(Arc::clone(values)),
        ([values], Some(filter)) => Ok(nullif(values, &BooleanArray::from(!&is_true(filter)))?),
        _ => internal_err!("MIN and MAX take one value"),
    }
}

impl GroupsAccumulator for FloatGroups {
    fn update_batch(
        &mut self,
        args: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        let values = cast(&filtered(args, filter)?, &Arrow::Float64)?;
        let (values, reversal) = (as_float64_array(&values)?, self.reversal);
        self.ranks.resize(total_groups, NO_VALUE);
        let ranks = self.ranks.as_mut_slice();
        let mut add = |group: usize, value: f64| {
            let rank = ordinal(one_nan(value)) ^ reversal;
            let best = &mut ranks[group];
            if rank > *best {
                *best = rank;
            }
        };
        match values.nulls() {
            None => groups.iter().zip(values.values().iter()).for_each(|(group, value)| add(*group, *value)),
            Some(nulls) => nulls.valid_indices().for_each(|row| add(groups[row], values.value(row))),
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        self.update_batch(states, groups, None, total_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let value = |rank: i64| (rank != NO_VALUE).then(|| from_ordinal(rank ^ self.reversal));
        let values: Float64Array = emit_to.take_needed(&mut self.ranks).into_iter().map(value).collect();
        Ok(cast(&values, &self.data_type)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(&self, args: &[ArrayRef], filter: Option<&BooleanArray>) -> DfResult<Vec<ArrayRef>> {
        Ok(vec![filtered(args, filter)?])
    }

    fn size(&self) -> usize {
        self.ranks.capacity() * size_of::<i64>()
    }
}
