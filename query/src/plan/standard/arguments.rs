//! Converts the arguments of functions for which DataFusion would choose too narrow a type.

use arrow_schema::DataType as Arrow;
use compute::function::conversion::{INTERVAL, Target};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable as _, cast};
use model::{Code, DECIMAL_DIGITS_MAX, Error, Result};
use sqlparser::ast::{self, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};

use super::literals;
use super::names::folded_parts;
use super::operator_names::{AVERAGED, SUMMED, WITH_DEFAULT};
use super::syntax_nodes::{copy, operator, take};
use super::types::{NUMERIC_SCALE, TimeTypes, is_interval, scale_of};

/// The digits that DataFusion's AVG adds to a decimal.
const AVG_DIGITS: u8 = 4;

/// Puts the operators below around the arguments of `function`, and marks its strings.
pub(super) fn mark(function: &mut Function) -> Result<()> {
    let FunctionArguments::List(list) = &mut function.args else { return Ok(()) };
    let plain = list.args.iter_mut().filter_map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    let mut args: Vec<&mut ast::Expr> = plain.collect();
    let name = folded_parts(&function.name).pop().unwrap_or_default();
    let null = || ast::Expr::value(Value::Null);
    match (name.as_str(), args.as_mut_slice()) {
        ("coalesce" | "nullif" | "greatest" | "least" | "ifnull" | "nvl", _) => literals::mark(args),
        ("sum", [value]) => **value = operator(take(value), SUMMED, null()),
        ("avg", [value]) => **value = operator(take(value), AVERAGED, null()),
        ("lag" | "lead", [_, ast::Expr::Value(offset), ..]) if offset.value == Value::Null => {
            return Err(
                Error::with(Code::ParameterValue, &name).hint("give a number as the offset, not NULL")
            );
        }
        ("lag" | "lead", [value, _, default]) => {
            let unmarked = copy(default);
            literals::mark(vec![value, default]);
            if let Some(default) = unmarked {
                **value = operator(take(value), WITH_DEFAULT, default);
            }
        }
        _ => {}
    }
    Ok(())
}

/// The argument of SUM. Differences of timestamps add their days and their times apart.
pub(super) fn summed(value: Expr, schema: &DFSchema) -> Expr {
    if matches!(value.get_type(schema), Ok(Arrow::Duration(_))) { cast(value, INTERVAL) } else { value }
}

/// The argument of AVG, with the digits that the result should have.
pub(super) fn averaged(value: Expr, schema: &DFSchema, times: TimeTypes) -> Expr {
    match value.get_type(schema) {
        Ok(Arrow::Decimal128(precision, scale @ ..NUMERIC_SCALE)) => {
            let room = (DECIMAL_DIGITS_MAX - AVG_DIGITS).saturating_sub(precision);
            let more = NUMERIC_SCALE.abs_diff(scale).min(room);
            cast(value, Arrow::Decimal128(precision + more, scale.saturating_add_unsigned(more)))
        }
        Ok(data_type) if is_interval(&data_type) => {
            times.conversion(Target::Duration(times.computed_precision())).call(vec![value])
        }
        _ => value,
    }
}

/// The argument of LAG or LEAD, in a type that also holds `default`.
pub(super) fn with_default(value: Expr, default: &Expr, schema: &DFSchema) -> DfResult<Expr> {
    let own = value.get_type(schema)?;
    let holds = |constant: &ScalarValue| {
        let back = constant.cast_to(&own).and_then(|own| own.cast_to(&constant.data_type()));
        back.is_ok_and(|back| back == *constant)
    };
    let to = match (&own, default.get_type(schema)?) {
        (Arrow::Duration(_), Arrow::Interval(_) | Arrow::Utf8) => INTERVAL,
        (Arrow::Date32, other @ Arrow::Timestamp(..))
        | (Arrow::Timestamp(_, None), other @ Arrow::Timestamp(_, Some(_))) => other,
        (_, other) if !own.is_numeric() || !other.is_numeric() || own.is_floating() => return Ok(value),
        (_, other) if other.is_floating() => Arrow::Float64,
        (_, Arrow::Decimal128(_, scale)) if own.is_integer() => Arrow::Decimal128(DECIMAL_DIGITS_MAX, scale),
        (_, other) if own == other || default.as_literal().is_some_and(holds) => return Ok(value),
        (_, other) if own.is_signed_integer() && other.is_signed_integer() => Arrow::Int64,
        (_, other) => Arrow::Decimal128(DECIMAL_DIGITS_MAX, scale_of(&own).max(scale_of(&other))),
    };
    Ok(cast(value, to))
}
