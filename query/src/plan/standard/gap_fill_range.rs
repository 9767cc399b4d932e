//! Finds the range of `time_bucket_gapfill`: in its arguments, or else in the conditions on its time.

use arrow_schema::DataType as Arrow;
use compute::function::conversion::time::unit_ns;
use compute::function::conversion::{Conversion, INTERVAL, Target};
use compute::function::standard::gap_fill::{BucketSeries, GAPFILL};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable as _, JoinType, LogicalPlan, Operator, cast};
use model::{Code, Error, Result, Zone};

use super::series::constant;
use super::standard_error;
use super::subqueries::has_subquery;
use super::types::{TimeTypes, is_text};

/// The time is `Operator` this constant.
type Bound = (Operator, Expr);

/// The buckets of `call`, which have the type `bucket` and group the rows of `input`.
pub(super) fn buckets(
    call: &ScalarFunction,
    bucket: &Arrow,
    input: &LogicalPlan,
    times: TimeTypes,
) -> Result<BucketSeries> {
    let [Expr::ScalarFunction(time_bucket), start, finish] = call.args.as_slice() else {
        return Err(Error::internal("gap filling needs a bucket"));
    };
    let [width, time, zone @ ..] = time_bucket.args.as_slice() else {
        return Err(Error::internal("a bucket needs a width and a time"));
    };
    let mut bounds = Vec::new();
    collect_bounds(input, time, &mut bounds);
    let end = |name: &str, argument: &Expr, ops: [Operator; 2]| {
        let ends: Vec<Bound> = match argument.as_literal() {
            Some(ScalarValue::Null) => bounds.iter().filter(|(op, _)| ops.contains(op)).cloned().collect(),
            _ => vec![(ops[0], argument.clone())],
        };
        let ticks = ends.into_iter().map(|end| inclusive_tick(name, end, bucket, times));
        let ticks = ticks.collect::<Result<Vec<i64>>>()?.into_iter();
        if ops[0] == Operator::GtEq { ticks.max() } else { ticks.min() }.ok_or_else(|| {
            Error::text(Code::FillRange, format!("{GAPFILL} needs a {name}"))
                .hint("compare its time with constants in WHERE, as in ts >= .. AND ts < .., or pass start and finish")
        })
    };
    let first = end("start", start, [Operator::GtEq, Operator::Gt])?;
    let last_inclusive = end("finish", finish, [Operator::Lt, Operator::LtEq])?;
    let width_type = if bucket.is_integer() { Arrow::Int64 } else { INTERVAL };
    let width = value("width", cast(width.clone(), width_type), times)?;
    let zone = zone.first().map(|zone| value("timezone", zone.clone(), times)).transpose()?;
    let zone = zone.as_ref().and_then(ScalarValue::try_as_str).flatten();
    BucketSeries::new(bucket, &width, zone, times.zone, times.has_local_days, (first, last_inclusive))
}

pub(super) fn is_constant(expr: &Expr) -> bool {
    !(expr.any_column_refs() || expr.contains_outer() || expr.is_volatile() || has_subquery(expr))
}

/// The value of an argument, which must be a constant other than NULL.
fn value(name: &str, expr: Expr, times: TimeTypes) -> Result<ScalarValue> {
    let value = is_constant(&expr).then(|| constant(expr, times)).transpose().map_err(standard_error)?;
    value.filter(|value| !value.is_null()).ok_or_else(|| {
        Error::with(Code::ParameterValue, format_args!("the {name} is NULL or varies: function={GAPFILL}"))
            .hint("use a constant expression without subqueries")
    })
}

/// The tick of type `bucket` that holds the first or last time within a bound.
fn inclusive_tick(name: &str, (op, limit): Bound, bucket: &Arrow, times: TimeTypes) -> Result<i64> {
    let nanos = times.conversion(Target::Nanos);
    let (limit, tick) = match bucket {
        Arrow::Timestamp(unit, Some(_)) => {
            // A cast would cut the digits of a string.
            let is_string = limit.get_type(&DFSchema::empty()).is_ok_and(|own| is_text(&own));
            (nanos.call(vec![if is_string { limit } else { cast(limit, times.instant()) }]), unit_ns(*unit))
        }
        Arrow::Timestamp(unit, None) => (
            Conversion { zone: Zone::UTC, ..nanos }.call(vec![cast(limit, times.wall_clock())]),
            unit_ns(*unit),
        ),
        _ => (cast(limit, Arrow::Decimal128(38, 0)), 1),
    };
    let ScalarValue::Decimal128(Some(limit), ..) = value(name, limit, times)? else {
        return Err(Error::internal("a bound is not a number"));
    };
    let inclusive = match op {
        Operator::Gt if bucket.is_integer() => limit + 1,
        Operator::Gt => limit + i128::from(times.computed_precision().ns_per_tick()),
        Operator::Lt => limit - 1,
        _ => limit,
    };
    i64::try_from(inclusive.div_euclid(tick))
        .map_err(|_| Error::text(Code::ValueOutOfRange, format!("{name} out of range: function={GAPFILL}")))
}

/// Adds the comparisons of `time` with constants that hold for all rows of `plan`.
fn collect_bounds(plan: &LogicalPlan, time: &Expr, bounds: &mut Vec<Bound>) {
    let index = || plan.schema().maybe_index_of_column(time.try_as_col()?);
    match plan {
        LogicalPlan::Filter(filter) => {
            add_bounds(&filter.predicate, time, bounds);
            collect_bounds(&filter.input, time, bounds);
        }
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner => {
            join.filter.iter().for_each(|condition| add_bounds(condition, time, bounds));
            collect_bounds(&join.left, time, bounds);
            collect_bounds(&join.right, time, bounds);
        }
        LogicalPlan::Join(join) if join.join_type == JoinType::Left => {
            collect_bounds(&join.left, time, bounds)
        }
        LogicalPlan::SubqueryAlias(alias) => {
            if let Some(column) = index().and_then(|index| alias.input.schema().iter().nth(index)) {
                collect_bounds(&alias.input, &Expr::Column(column.into()), bounds);
            }
        }
        LogicalPlan::Projection(projection) => {
            if let Some(source) = index().and_then(|index| projection.expr.get(index)) {
                collect_bounds(&projection.input, &source.clone().unalias_nested().data, bounds);
            }
        }
        LogicalPlan::Sort(sort) => collect_bounds(&sort.input, time, bounds),
        LogicalPlan::Window(window) => collect_bounds(&window.input, time, bounds),
        _ => {}
    }
}

fn add_bounds(condition: &Expr, time: &Expr, bounds: &mut Vec<Bound>) {
    let mut add = |own: &Expr, op: Option<Operator>, limit: &Expr| {
        bounds.extend(op.filter(|_| own == time && is_constant(limit)).map(|op| (op, limit.clone())));
    };
    for part in split_conjunction(condition) {
        match part {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                add(left, Some(*op), right);
                add(right, op.swap(), left);
            }
            Expr::Between(between) if !between.negated => {
                add(&between.expr, Some(Operator::GtEq), &between.low);
                add(&between.expr, Some(Operator::LtEq), &between.high);
            }
            _ => {}
        }
    }
}
