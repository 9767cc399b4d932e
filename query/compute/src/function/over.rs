//! Functions with OVER, as calls of DataFusion's window functions.

mod queue;
mod sliding;

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::functions_window::{cume_dist, lead_lag, nth_value, rank, row_number};
use datafusion::logical_expr::{Expr, WindowFunctionDefinition, WindowUDF, cast, lit, when};
use model::{Error, Result};

use super::call::{Aggregation, Call, count_error, range_error, type_error};
use super::coerce::to_double;
use super::registry::{Category, Kind, Registry};
use crate::error::from_datafusion;
use crate::expr::Typed;
pub(crate) use queue::AggregateQueue;
pub use sliding::Sliding;

/// Larger offsets mean the same, because no partition has that many rows, and could overflow.
pub const ROW_OFFSET_MAX: i64 = 1 << 48;

pub(super) fn register(registry: &mut Registry) {
    for name in ["row_number", "rank", "dense_rank", "percent_rank", "cume_dist"] {
        registry.planned(name, 0..=0, Category::Window);
    }
    registry.planned("first_value", 1..=1, Category::Window);
    registry.planned("last_value", 1..=1, Category::Window);
    registry.planned("nth_value", 2..=2, Category::Window);
}

/// The rows that a window function reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    /// Rows up to this far from the current one, whatever the frame is.
    Neighbors(u64),
    /// The rows of the frame.
    Frame,
    /// The frame, and it keeps a copy of the values.
    FrameValues,
    /// The whole partition, whatever the frame is.
    Partition,
}

/// The window that a call belongs to.
pub struct OverWindow<'a> {
    /// Whether rows leave the frame as it moves.
    pub is_sliding: bool,
    /// The primary timestamp, if the rows have one.
    pub time: Option<Expr>,
    /// Adds a window function and returns its output column.
    pub sink: &'a mut dyn FnMut(WindowFunctionDefinition, Vec<Expr>, Reads) -> Expr,
}

impl OverWindow<'_> {
    fn add(&mut self, function: impl Into<WindowFunctionDefinition>, args: Vec<Expr>, reads: Reads) -> Expr {
        (self.sink)(function.into(), args, reads)
    }
}

/// Whether the function `name` needs ORDER BY in its window. Fails if it cannot be called with OVER.
pub fn needs_order(name: &str) -> Result<bool> {
    match name {
        "count" | "sum" | "avg" | "min" | "max" | "percentile" | "first" | "last" | "last_row" => Ok(false),
        "lag" | "lead" => Ok(true),
        _ if super::category(name) == Some(Category::Window) => Ok(true),
        _ if super::counter::is_counter(name) => Err(super::counter::refused_over(name)),
        _ => Err(Error::not_supported(format_args!("function {name} with OVER"))),
    }
}

/// Binds a call of a function that [`needs_order`] accepts.
pub fn bind(call: &Call<'_>, window: &mut OverWindow<'_>) -> Result<Typed> {
    let mut position = |function: Arc<WindowUDF>| {
        Ok(Typed::bigint(cast(window.add(function, Vec::new(), Reads::Neighbors(0)), Arrow::Int64)))
    };
    match call.name {
        "row_number" => position(row_number::row_number_udwf()),
        "rank" => position(rank::rank_udwf()),
        "dense_rank" => position(rank::dense_rank_udwf()),
        "percent_rank" => {
            Ok(Typed::double(window.add(rank::percent_rank_udwf(), Vec::new(), Reads::Partition)))
        }
        "cume_dist" => {
            Ok(Typed::double(window.add(cume_dist::cume_dist_udwf(), Vec::new(), Reads::Partition)))
        }
        "lag" => shifted(call, window, &lead_lag::lag_udwf()),
        "lead" => shifted(call, window, &lead_lag::lead_udwf()),
        "first_value" => frame_value(call, window, nth_value::first_value_udwf()),
        "last_value" => frame_value(call, window, nth_value::last_value_udwf()),
        "nth_value" => frame_value(call, window, nth_value::nth_value_udwf()),
        "first" | "last" | "last_row" => by_time(call, window),
        "percentile" => percentile(call, window),
        "sum" | "avg" if window.is_sliding && call.arg(0)?.ty.is_float() => float_sum(call, window),
        _ => aggregate(call, window),
    }
}

/// The constant at `index`, which counts rows.
fn row_offset(call: &Call<'_>, index: usize, min: i64) -> Result<i64> {
    let offset = call.arg(index)?.integer().ok_or_else(|| type_error(call.name))?;
    if offset < min { Err(range_error(call.name)) } else { Ok(offset.min(ROW_OFFSET_MAX)) }
}

/// LAG and LEAD.
fn shifted(call: &Call<'_>, window: &mut OverWindow<'_>, function: &Arc<WindowUDF>) -> Result<Typed> {
    let value = call.arg(0)?;
    let offset = if call.args.len() > 1 { row_offset(call, 1, 0)? } else { 1 };
    if offset == 0 {
        return Ok(Typed::new(value.expr.clone(), value.ty));
    }
    let reads = Reads::Neighbors(offset.unsigned_abs());
    let mut shift = |expr: Expr| window.add(Arc::clone(function), vec![expr, lit(offset)], reads);
    let shifted = shift(value.expr.clone());
    let Some(default) = call.args.get(2).filter(|default| !default.ty.is_null()) else {
        return Ok(Typed::new(shifted, value.ty));
    };
    if value.ty.is_null() {
        return Err(type_error(call.name));
    }
    // DataFusion accepts only a constant default. A shifted constant is NULL where there is no row.
    let default = super::cast::cast(default.clone(), value.ty, call.cx.session.zone)?;
    let expr = when(shift(lit(true)).is_null(), default.expr).otherwise(shifted).map_err(from_datafusion)?;
    Ok(Typed::new(expr, value.ty))
}

/// FIRST_VALUE, LAST_VALUE and NTH_VALUE.
fn frame_value(call: &Call<'_>, window: &mut OverWindow<'_>, function: Arc<WindowUDF>) -> Result<Typed> {
    let value = call.arg(0)?;
    let mut args = vec![value.expr.clone()];
    if call.args.len() > 1 {
        args.push(lit(row_offset(call, 1, 1)?));
    }
    Ok(Typed::new(window.add(function, args, Reads::Frame), value.ty))
}

/// FIRST, LAST and LAST_ROW. Rows without a primary timestamp count in the order of the window.
fn by_time(call: &Call<'_>, window: &mut OverWindow<'_>) -> Result<Typed> {
    let [value] = call.args.as_slice() else { return Err(count_error(call.name)) };
    if value.ty.is_null() {
        return Err(type_error(call.name));
    }
    let time = window.time.clone().map_or_else(|| lit(0_i64), |time| cast(time, Arrow::Int64));
    let function = Sliding::ByTime { is_last: call.name != "first", skips_nulls: call.name != "last_row" };
    Ok(Typed::new(window.add(function.udaf(), vec![value.expr.clone(), time], Reads::Frame), value.ty))
}

fn percentile(call: &Call<'_>, window: &mut OverWindow<'_>) -> Result<Typed> {
    let [value, percent] = call.args.as_slice() else {
        return Err(Error::not_supported("PERCENTILE of several percentages with OVER"));
    };
    if !value.ty.is_numeric() || !percent.ty.is_numeric() {
        return Err(type_error(call.name));
    }
    let Some(&ScalarValue::Float64(Some(percent))) = to_double(percent.clone())?.folded()?.constant() else {
        return Err(type_error(call.name));
    };
    if !(0.0..=100.0).contains(&percent) {
        return Err(range_error(call.name));
    }
    let function = Sliding::Percentile { percent_bits: percent.to_bits() }.udaf();
    Ok(Typed::double(window.add(function, vec![to_double(value.clone())?.expr], Reads::FrameValues)))
}

/// SUM and AVG of floating-point numbers in a sliding frame.
fn float_sum(call: &Call<'_>, window: &mut OverWindow<'_>) -> Result<Typed> {
    let value = to_double(call.arg(0)?.clone())?.expr;
    let function = if call.name == "sum" { Sliding::Sum } else { Sliding::Avg };
    Ok(Typed::double(window.add(function.udaf(), vec![value], Reads::Frame)))
}

/// An aggregate that is bound as in GROUP BY, which gives it the same types and overflow checks.
fn aggregate(call: &Call<'_>, window: &mut OverWindow<'_>) -> Result<Typed> {
    let (Kind::Aggregate(bind) | Kind::Selector { value_only: Some(bind), .. }) =
        super::lookup(call.name)?.kind
    else {
        return Err(Error::internal(format_args!("not an aggregate: function={}", call.name)));
    };
    if call.name != "count" && call.arg(0)?.ty.json_member {
        return Err(type_error(call.name).hint("use CAST on the member of the JSON tag"));
    }
    let mut sink = |expr: Expr| match expr {
        Expr::AggregateFunction(aggregate) => window.add(aggregate.func, aggregate.params.args, Reads::Frame),
        other => other,
    };
    bind(call, &mut Aggregation { single_table: true, windowed: false, sink: &mut sink })
}
