//! Converts the times in a call to the types of the overload that PostgreSQL chooses.
//!
//! This happens while the query is planned, because the meaning of AT TIME ZONE depends on the type of the result. The
//! functions stay the same, so the nodes of every release compute the same values.

use arrow_schema::DataType as Arrow;
use compute::function::conversion::instant_type;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable as _, cast};
use sqlparser::ast::{self, Value};

use super::operator_names::TIMES;
use super::syntax_nodes::{operator, plain_call, take};
use super::types::{TimeTypes, is_instant, is_text, is_time, is_wall_clock, precision_of};

/// Puts [`TIMES`] around `expr` if it is a call that can mix types of times.
pub(super) fn mark(expr: &mut ast::Expr) {
    let ast::Expr::Function(function) = &*expr else { return };
    let Some((name, args)) = plain_call(function) else { return };
    if matches!(
        (name.as_str(), args.len()),
        ("date_trunc" | "date_bin" | "time_bucket", 3)
            | ("age" | "coalesce" | "greatest" | "ifnull" | "least" | "nullif" | "nvl", 2..)
    ) {
        *expr = operator(take(expr), TIMES, ast::Expr::value(Value::Null));
    }
}

/// Whether times of these types are combined without a zone. Dates and text alone become instants.
pub(super) fn are_wall_clocks(types: &[Arrow]) -> bool {
    types.iter().any(is_wall_clock) && !types.iter().any(is_instant)
}

/// The marked call `expr` with converted arguments.
pub(super) fn typed(expr: Expr, schema: &DFSchema, times: TimeTypes) -> Expr {
    let Expr::ScalarFunction(mut call) = expr else { return expr };
    let types: Vec<Arrow> = call.args.iter().map(|arg| arg.get_type(schema).unwrap_or(Arrow::Null)).collect();
    let unified = |own: &Arrow, is_local: bool| match own {
        Arrow::Timestamp(unit, None) if !is_local => Some(instant_type(precision_of(*unit), times.zone)),
        Arrow::Date32 if !is_local => Some(times.instant()),
        _ => (is_local && (*own == Arrow::Date32 || is_text(own))).then(|| times.wall_clock()),
    };
    let targets: Vec<Option<Arrow>> = match (call.name(), types.as_slice()) {
        ("date_trunc", [_, time, _]) => vec![None, unified(time, false)],
        ("date_bin", [_, time, origin]) => {
            vec![None, unified(time, are_wall_clocks(&types)), unified(origin, are_wall_clocks(&types))]
        }
        ("time_bucket", [_, time, origin]) if is_time(origin) => {
            let is_local = is_time(time) && !types.iter().any(is_instant);
            vec![None, unified(time, is_local), unified(origin, is_local)]
        }
        ("age", _) => types.iter().map(|own| unified(own, are_wall_clocks(&types))).collect(),
        ("nullif", [own, other]) if is_wall_clock(own) && is_instant(other) => vec![None, Some(own.clone())],
        _ => {
            let instant = types.iter().find(|own| is_instant(own));
            types.iter().map(|own| instant.filter(|_| *own == Arrow::Date32).cloned()).collect()
        }
    };
    for (arg, target) in call.args.iter_mut().zip(targets) {
        if let Some(target) = target {
            *arg = cast(std::mem::take(arg), target);
        }
    }
    // NULLIF has the type of its first argument.
    let is_date =
        call.name() == "nullif" && matches!(types.as_slice(), [Arrow::Date32, Arrow::Timestamp(..)]);
    let call = Expr::ScalarFunction(call);
    if is_date { cast(call, Arrow::Date32) } else { call }
}
