//! Checks window frames, and gives their keys the types in which DataFusion computes the right bounds.

use arrow_schema::{DataType as Arrow, TimeUnit};
use compute::error::to_datafusion;
use compute::function::calendar_frame::follow_calendar;
use compute::function::conversion::interval_length;
use compute::function::conversion::time::unit_ns;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan, WindowFrameUnits, cast};
use model::{Code, DECIMAL_DIGITS_MAX, Error, Result};
use sqlparser::ast::{self, Value, WindowFrameBound, WindowSpec};

use super::literals::string;
use super::operator_names::RANGE_KEY;
use super::syntax_nodes::{operator, take};
use super::types::{TimeTypes, is_text, is_time, scale_of};

/// Puts [`RANGE_KEY`] around the key of a frame for each of its offsets.
pub(super) fn mark_key(window: &mut WindowSpec) -> Result<()> {
    let Some(frame) = &mut window.window_frame else { return Ok(()) };
    for bound in [Some(&mut frame.start_bound), frame.end_bound.as_mut()].into_iter().flatten() {
        let (WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset))) = bound
        else {
            continue;
        };
        // sqlparser reads every string here as an interval.
        if let ast::Expr::Interval(interval) = &**offset
            && interval.leading_field.is_none()
            && let Some(digits) =
                string(&interval.value).filter(|text| text.bytes().all(|c| matches!(c, b'0'..=b'9' | b'.')))
        {
            **offset = ast::Expr::value(Value::Number(digits.to_owned(), false));
        }
        let is_constant = match &**offset {
            ast::Expr::Interval(interval) => string(&interval.value).is_some(),
            other => matches!(other, ast::Expr::Value(_)),
        };
        if frame.units != ast::WindowFrameUnits::Range {
            if !is_constant || offset.to_string().parse::<i64>().is_err() {
                return Err(invalid("ROWS and GROUPS need a whole number below 2^63 as their offset"));
            }
        } else if let ([key], true) = (window.order_by.as_mut_slice(), is_constant) {
            key.expr = operator(take(&mut key.expr), RANGE_KEY, (**offset).clone());
        }
    }
    Ok(())
}

fn invalid(reason: &str) -> Error {
    Error::with(Code::ParameterValue, reason).hint(
        "write a constant that is not negative: an interval for RANGE over times, and otherwise a number",
    )
}

/// `key` in a type that holds its sum with `offset`. DataFusion would round the offset, and take an overflow as
/// unbounded.
pub(super) fn range_key(key: Expr, offset: &Expr, schema: &DFSchema, times: TimeTypes) -> DfResult<Expr> {
    let own = key.get_type(schema)?;
    let to = match (&own, offset.as_literal()) {
        (_, Some(ScalarValue::IntervalMonthDayNano(Some(step)))) if is_time(&own) => {
            if interval_length(*step) < 0 {
                return Err(to_datafusion(invalid("the offset of the frame is negative")));
            }
            let Arrow::Timestamp(unit, zone) = &own else { return Ok(cast(key, times.wall_clock())) };
            let is_exact = |unit: &TimeUnit| i128::from(step.nanoseconds) % unit_ns(*unit) == 0;
            let unit = [*unit, TimeUnit::Microsecond].into_iter().find(is_exact);
            Arrow::Timestamp(unit.unwrap_or(TimeUnit::Nanosecond), zone.clone())
        }
        (Arrow::Null, _) => return Ok(key),
        (_, Some(offset)) if own.is_numeric() && offset.data_type().is_numeric() => {
            match scale_of(&own).max(scale_of(&offset.data_type())) {
                _ if own.is_floating() => Arrow::Float64,
                0 if own.is_integer() && own != Arrow::UInt64 => Arrow::Int64,
                scale => Arrow::Decimal128(DECIMAL_DIGITS_MAX, scale),
            }
        }
        _ => {
            let error = Error::not_supported("RANGE with this type of key and offset");
            let hint =
                "order by a timestamp or date and use an interval, or order by a number and use a number";
            return Err(to_datafusion(error.hint(hint)));
        }
    };
    Ok(if to == own { key } else { cast(key, to) })
}

/// RANGE without offsets is the same as GROUPS, which DataFusion allows for every type of key.
pub(super) fn allow_any_key(expr: &mut Expr, schema: &DFSchema) {
    let Expr::WindowFunction(call) = expr else { return };
    let is_allowed = |key: &Arrow| key.is_numeric() || key.is_null() || is_time(key) || is_text(key);
    if call.params.window_frame.units == WindowFrameUnits::Range
        && call.params.window_frame.can_accept_multi_orderby()
        && let Some(key) = call.params.order_by.first()
        && key.expr.get_type(schema).is_ok_and(|key| !is_allowed(&key))
    {
        call.params.window_frame.units = WindowFrameUnits::Groups;
    }
}

/// Makes frames of days and months follow the calendar. The functions of `plan` must be final.
pub(super) fn use_calendar(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        let (schema, names) = (window.input.schema().clone(), NamePreserver::new(&node));
        node.rewrite_expressions(&mut |expr| {
            let name = names.save(&expr);
            let corrected = expr.rewrite_up(&mut |mut part| {
                if let Expr::WindowFunction(call) = &mut part {
                    follow_calendar(call, &schema)?;
                }
                Ok(Transformed::yes(part))
            });
            Ok(corrected?.update_data(|expr| name.restore(expr)))
        })
    });
    rewritten.data()
}
