//! The UDAF behind FIRST, LAST, LAST_ROW, MIN and MAX.
//!
//! It returns a struct of values from the row with the best key, so that a query can show other columns of that row.
//! `first` and `last` of standard SQL are selectors that return their only value.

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
use model::{Code, Error};
use serde::{Deserialize, Serialize};

use crate::error::to_datafusion;

pub use accumulator::field;
use accumulator::{SelectorAccumulator, SelectorGroups, value_fields};
pub(crate) use picker::RowPicker;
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
    let function = SelectorUdaf { order, has_tie: tie.is_some(), is_plain: false };
    let arguments = [key, time].into_iter().chain(tie).chain(values);
    AggregateUDF::new_from_impl(function).call(arguments.collect())
}

/// `first` or `last` of standard SQL. It takes a key, a time and one value, and is NULL if all keys are.
pub(super) fn plain(order: RowOrder) -> AggregateUDF {
    AggregateUDF::new_from_impl(SelectorUdaf { order, has_tie: false, is_plain: true })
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
    /// Whether it returns its only value instead of a struct.
    #[serde(skip)]
    is_plain: bool,
}

impl AggregateUDFImpl for SelectorUdaf {
    fn name(&self) -> &str {
        match (self.order.key_largest, self.order.time_largest) {
            (true, _) if self.is_plain => "last",
            (false, _) if self.is_plain => "first",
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
        match arguments {
            _ if !self.is_plain => Ok(Arrow::Struct(value_fields(arguments, self.has_tie))),
            // The order of their parts is not that of their lengths.
            [key, _, value] if !matches!(key, Arrow::Interval(_)) => Ok(value.clone()),
            _ => {
                let hint = "the second argument must be a time, a number or text";
                Err(to_datafusion(Error::with(Code::ParameterType, self.name()).hint(hint)))
            }
        }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(SelectorAccumulator::new(self.groups(&args)?)))
    }

    fn groups_accumulator_supported(&self, _args: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.groups(&args)?))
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

impl SelectorUdaf {
    fn groups(&self, args: &AccumulatorArgs<'_>) -> DfResult<SelectorGroups> {
        let types: Vec<Arrow> = args.expr_fields.iter().map(|field| field.data_type().clone()).collect();
        let mut groups = SelectorGroups::new(self.order, self.has_tie, &types)?;
        groups.is_plain = self.is_plain;
        Ok(groups)
    }
}
