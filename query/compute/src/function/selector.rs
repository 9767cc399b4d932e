//! The UDAF behind FIRST, LAST, LAST_ROW, MIN and MAX.
//!
//! It returns a struct of values from the row with the best key, so that a query can show other columns of that row.

mod accumulator;
mod picker;
mod rank;

use std::sync::{Arc, LazyLock};

use arrow_schema::{DataType as Arrow, Field, FieldRef};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, GroupsAccumulator, Signature, Volatility,
};
use serde::{Deserialize, Serialize};

pub use accumulator::field;
use accumulator::{SelectorAccumulator, SelectorGroups, value_fields};
pub(crate) use picker::{RowPicker, leading_rows};
pub use rank::is_number;
pub(crate) use rank::{RowOrder, numbers};

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

/// A selector call. `time` is in ticks, `tie` is the composite key, and `values` are taken from the chosen row.
pub(crate) fn call(
    order: RowOrder,
    key: Expr,
    time: Expr,
    tie: Option<Expr>,
    values: impl Iterator<Item = Expr>,
) -> Expr {
    let function = SelectorUdaf { order, has_tie: tie.is_some() };
    let arguments = [key, time].into_iter().chain(tie).chain(values);
    AggregateUDF::new_from_impl(function).call(arguments.collect())
}

/// For a selector without composite key: true if it prefers the largest key and time, false if the smallest.
pub(crate) fn by_time(function: &AggregateUDF) -> Option<bool> {
    let function = function.inner().downcast_ref::<SelectorUdaf>().filter(|function| !function.has_tie)?;
    let RowOrder { key_largest, time_largest } = function.order;
    (key_largest == time_largest).then_some(time_largest)
}

/// For a selector: true if it prefers the largest key, false if the smallest.
pub(super) fn prefers_largest(function: &AggregateUDF) -> Option<bool> {
    function.inner().downcast_ref::<SelectorUdaf>().map(|function| function.order.key_largest)
}

/// Whether `function` is a selector that prefers the largest key and time.
pub(crate) fn is_last(function: &AggregateUDF) -> bool {
    function.inner().downcast_ref::<SelectorUdaf>().is_some_and(|function| function.order == RowOrder::LAST)
}

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct SelectorUdaf {
    order: RowOrder,
    has_tie: bool,
}

impl AggregateUDFImpl for SelectorUdaf {
    fn name(&self) -> &str {
        match (self.order.key_largest, self.order.time_largest) {
            (true, true) => "selector[last]",
            (true, false) => "selector[largest]",
            (false, true) => "selector[smallest_last]",
            (false, false) => "selector[smallest]",
        }
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(Arrow::Struct(value_fields(arguments, self.has_tie)))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(SelectorAccumulator::new(self.order, self.has_tie, &types_of(&args))?))
    }

    fn groups_accumulator_supported(&self, _args: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(SelectorGroups::new(self.order, self.has_tie, &types_of(&args))?))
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
