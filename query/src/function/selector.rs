//! The choice of one row: what FIRST, LAST, LAST_ROW, MIN and MAX share.
//!
//! The function answers with values of the row whose key is the smallest or largest, so that a SELECT can show other
//! columns of that very row.

mod groups;
mod rank;

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field, FieldRef, Fields};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, GroupsAccumulator, Signature, Volatility,
};

use groups::{PickGroups, PickOne};

/// Which row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Pick {
    /// Largest key, else smallest. NULL is no key; where no row has one, time alone decides.
    pub(crate) key_largest: bool,
    /// Among equal keys the latest row, else the earliest; of rows of one instant that with the largest composite key,
    /// else the smallest.
    pub(crate) time_largest: bool,
}

/// Name of the `index`-th value in the answer.
pub(crate) fn field(index: usize) -> String {
    format!("c{index}")
}

/// A call: key, time in ticks, what decides among rows of one instant where there are several, then the values wanted of
/// the row.
pub(crate) fn call(
    pick: Pick,
    key: Expr,
    time: Expr,
    tie: Option<Expr>,
    values: impl Iterator<Item = Expr>,
) -> Expr {
    let signature = Signature::user_defined(Volatility::Immutable);
    let function = PickFunction { pick, has_tie: tie.is_some(), signature };
    let arguments = [key, time].into_iter().chain(tie).chain(values);
    AggregateUDF::new_from_impl(function).call(arguments.collect())
}

/// Whether `function` picks the row with the largest key and time, or with the smallest of both; `None` for others.
pub(crate) fn by_time(function: &AggregateUDF) -> Option<bool> {
    let function = function.inner().downcast_ref::<PickFunction>().filter(|function| !function.has_tie)?;
    let Pick { key_largest, time_largest } = function.pick;
    (key_largest == time_largest).then_some(time_largest)
}

/// Whether `function` picks the row with the largest key and time, be there one of an instant or several.
pub(crate) fn is_last(function: &AggregateUDF) -> bool {
    let last = Pick { key_largest: true, time_largest: true };
    function.inner().downcast_ref::<PickFunction>().is_some_and(|function| function.pick == last)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct PickFunction {
    pick: Pick,
    has_tie: bool,
    signature: Signature,
}

impl AggregateUDFImpl for PickFunction {
    fn name(&self) -> &str {
        match (self.pick.key_largest, self.pick.time_largest) {
            (true, true) => "pick_last",
            (true, false) => "pick_largest",
            (false, true) => "pick_smallest_last",
            (false, false) => "pick_smallest",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(Arrow::Struct(value_fields(arguments, self.has_tie)))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(PickOne::new(self.pick, self.has_tie, &types_of(&args))?))
    }

    fn groups_accumulator_supported(&self, _args: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(PickGroups::new(self.pick, self.has_tie, &types_of(&args))?))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        // The last field tells a row of NULLs from no row.
        let seen = Field::new(format_state_name(args.name, "seen"), Arrow::Boolean, true);
        Ok(args
            .input_fields
            .iter()
            .enumerate()
            .map(|(i, f)| {
                Arc::new(Field::new(
                    format_state_name(args.name, &i.to_string()),
                    f.data_type().clone(),
                    true,
                ))
            })
            .chain([Arc::new(seen)])
            .collect())
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

fn types_of(args: &AccumulatorArgs<'_>) -> Vec<Arrow> {
    args.expr_fields.iter().map(|field| field.data_type().clone()).collect()
}

/// Arguments before the values.
const fn heads(has_tie: bool) -> usize {
    if has_tie { 3 } else { 2 }
}

fn value_fields(arguments: &[Arrow], has_tie: bool) -> Fields {
    arguments
        .iter()
        .skip(heads(has_tie))
        .enumerate()
        .map(|(i, t)| Field::new(field(i), t.clone(), true))
        .collect()
}
