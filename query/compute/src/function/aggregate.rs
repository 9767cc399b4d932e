//! COUNT, the selectors, and measures of dispersion.

use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::{count, expr_fn as df, stddev, variance};
use datafusion::logical_expr::{Expr, Operator, cast, lit, when};
use model::{Code, Error, Result};

use super::call::{Aggregation, Call, type_error, unit_ticks};
use super::cast::ticks;
use super::coerce::to_double;
use super::decimal::{self, types::Digits, wide::wide_type};
use super::extreme::Extreme;
use super::json;
use super::registry::Registry;
use super::selector::{RowOrder, SelectorUdaf};
use super::sum::{WIDE, is_wide};
use crate::error::from_datafusion;
use crate::expr::{Typed, binary};

pub(super) fn register(registry: &mut Registry) {
    registry.aggregate("count", 1..=1, bind_count).counts();
    registry.aggregate("spread", 1..=1, spread);
    registry.aggregate("elapsed", 1..=2, elapsed).unit_at(1);
    registry.aggregate("std", 1..=1, |call, into| statistic(call, into, df::stddev_pop));
    registry.aggregate("stddev", 1..=1, |call, into| statistic(call, into, df::stddev_pop));
    registry.aggregate("stddev_pop", 1..=1, |call, into| statistic(call, into, df::stddev_pop));
    registry.aggregate("stddev_samp", 1..=1, |call, into| statistic(call, into, df::stddev));
    registry.aggregate("variance", 1..=1, |call, into| statistic(call, into, df::var_pop));
    registry.aggregate("var_pop", 1..=1, |call, into| statistic(call, into, df::var_pop));
    registry.aggregate("var_samp", 1..=1, |call, into| statistic(call, into, df::var_sample));

    registry.selector(
        "min",
        RowOrder::SMALLEST,
        value_key,
        Some(|call, into| extreme(call, into, Extreme::Min)),
    );
    registry.selector(
        "max",
        RowOrder::LARGEST,
        value_key,
        Some(|call, into| extreme(call, into, Extreme::Max)),
    );
    registry.selector("first", RowOrder::SMALLEST, non_null_time_key, None);
    registry.selector("last", RowOrder::LAST, non_null_time_key, None);
    registry.selector("last_row", RowOrder::LAST, time_key, None);

    registry.udaf::<SelectorUdaf>("selector");
    registry.builtin_udaf(count::count_udaf);
    registry.udaf::<Extreme>("min");
    registry.udaf::<Extreme>("max");
    registry.builtin_udaf(stddev::stddev_udaf);
    registry.builtin_udaf(stddev::stddev_pop_udaf);
    registry.builtin_udaf(variance::var_pop_udaf);
    registry.builtin_udaf(variance::var_samp_udaf);
}

fn bind_count(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    Ok(Typed::bigint(aggregation.add(df::count(call.arg(0)?.expr.clone()))))
}

fn statistic(call: &Call<'_>, aggregation: &mut Aggregation<'_>, udaf: fn(Expr) -> Expr) -> Result<Typed> {
    Ok(Typed::double(aggregation.add(udaf(to_double(call.number(0)?.clone())?.expr))))
}

fn spread(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let value = call.arg(0)?;
    let value = if value.ty.is_timestamp() { ticks(value.clone())? } else { call.number(0)?.clone() };
    Ok(Typed::double(range(value, aggregation)?))
}

/// The remedy for an argument of ELAPSED that is not the timeline.
pub(super) const ELAPSED_HINT: &str =
    "ELAPSED needs the primary timestamp, in a join that of the driving table; otherwise use SPREAD";

/// The time between the first and the last row, in the given unit or in ticks.
#[expect(clippy::cast_precision_loss, reason = "units are far below 2^53 ticks")]
fn elapsed(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let (value, unit) = (call.arg(0)?.clone(), call.unit(1)?);
    if aggregation.windowed {
        return Err(Error::not_supported("ELAPSED with a window"));
    }
    if !value.timeline {
        return Err(type_error(call.name).hint(ELAPSED_HINT));
    }
    let per = unit.map_or(Ok(1), |unit| unit_ticks(call.name, unit, value.ty.precision))?;
    Ok(Typed::double(binary(range(ticks(value)?, aggregation)?, Operator::Divide, lit(per as f64))))
}

/// MAX minus MIN as DOUBLE. 64-bit integers are subtracted as decimals, which is exact and cannot overflow.
fn range(value: Typed, aggregation: &mut Aggregation<'_>) -> Result<Expr> {
    if let Some(Digits { scale, .. }) = Digits::of_decimal(value.ty) {
        let [max, min] = [Extreme::Max, Extreme::Min]
            .map(|udaf| cast(aggregation.add(udaf.call(value.expr.clone())), wide_type(scale)));
        return Ok(decimal::convert::to_double(binary(max, Operator::Minus, min)).expr);
    }
    let wide = is_wide(value.ty);
    let value = if wide { value.expr } else { to_double(value)?.expr };
    let [max, min] = [Extreme::Max.call(value.clone()), Extreme::Min.call(value)].map(|aggregate| {
        let column = aggregation.add(aggregate);
        if wide { cast(column, WIDE) } else { column }
    });
    Ok(cast(binary(max, Operator::Minus, min), Arrow::Float64))
}

/// MIN or MAX without the rest of the row.
fn extreme(call: &Call<'_>, aggregation: &mut Aggregation<'_>, udaf: Extreme) -> Result<Typed> {
    let value = extreme_argument(call)?;
    let value = if value.ty.is_null() { Typed::bigint(lit(ScalarValue::Int64(None))) } else { value };
    Ok(Typed::new(aggregation.add(udaf.call(value.expr)), value.ty))
}

fn extreme_argument(call: &Call<'_>) -> Result<Typed> {
    let value = call.arg(0)?;
    if value.ty.is_bool() { Err(type_error(call.name)) } else { Ok(value.clone()) }
}

fn value_key(call: &Call<'_>, _time: Option<&Expr>) -> Result<Expr> {
    let value = extreme_argument(call)?;
    Ok(if value.ty.json_member { json::sort_key(value.expr) } else { value.expr })
}

fn time_key(call: &Call<'_>, time: Option<&Expr>) -> Result<Expr> {
    if call.arg(0)?.ty.is_null() {
        return Err(type_error(call.name));
    }
    time.cloned()
        .ok_or_else(|| Error::text(Code::Timeline, format!("Invalid timeline function: {}", call.name)))
}

/// The time of rows where the argument is not NULL.
fn non_null_time_key(call: &Call<'_>, time: Option<&Expr>) -> Result<Expr> {
    when(call.arg(0)?.expr.clone().is_not_null(), time_key(call, time)?).end().map_err(from_datafusion)
}
