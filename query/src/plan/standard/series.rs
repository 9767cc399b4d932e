//! `generate_series` in FROM.

use std::sync::Arc;

use arrow::array::{RecordBatch, TimestampNanosecondArray};
use arrow::datatypes::IntervalMonthDayNano;
use arrow_schema::{DataType as Arrow, Field, Schema, TimeUnit};
use compute::error::to_datafusion;
use compute::expr::Typed;
use compute::function::conversion::{INTERVAL, instant_type, shifted};
use compute::tree::Tree as _;
use datafusion::common::{DFSchema, DataFusionError, Result as DfResult, ScalarValue};
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::functions_table::generate_series::{GenSeriesArgs, GenerateSeriesTable};
use datafusion::logical_expr::{
    Expr, ExprSchemable as _, LogicalPlan, LogicalPlanBuilder, TableSource, cast,
};
use model::{Code, Error, Precision, Zone};

use super::analyze::{analyze, simplify};
use super::time_arguments::are_wall_clocks;
use super::types::TimeTypes;

pub(super) const NAME: &str = "generate_series";

/// A table with the values of the series.
pub(super) fn table(args: Vec<Expr>, times: TimeTypes) -> DfResult<Arc<dyn TableSource>> {
    let types = args.iter().map(|arg| arg.get_type(&DFSchema::empty())).collect::<DfResult<Vec<_>>>()?;
    let (data_type, step_type) = match types.as_slice() {
        [_, _] | [_, _, _] if types.iter().all(|ty| ty.is_integer() || ty.is_null()) => {
            (Arrow::Int64, Arrow::Int64)
        }
        [_, _, _] if !types.iter().any(Arrow::is_numeric) => match are_wall_clocks(&types) {
            true => (Arrow::Timestamp(TimeUnit::Nanosecond, None), INTERVAL),
            false => (instant_type(Precision::Ns, times.zone), INTERVAL),
        },
        _ => return Err(invalid("wrong arguments")),
    };
    let values = args.into_iter().zip([&data_type, &data_type, &step_type]);
    let values =
        values.map(|(arg, to)| constant(cast(arg, to.clone()), times)).collect::<DfResult<Vec<_>>>()?;
    let series = series_of(&values)?;
    let schema = Arc::new(Schema::new(vec![Field::new(NAME, data_type, false)]));
    // DataFusion's series ends at a local time that a clock change skips or repeats.
    if let GenSeriesArgs::TimestampArgs { start, end, step, tz: Some(zone), .. } = &series
        && (step.months != 0 || step.days != 0)
        && matches!(times.zone, Zone::Named(_))
    {
        let instants = TimestampNanosecondArray::from(calendar_steps(*start, *end, *step, times.zone)?);
        let column = Arc::new(instants.with_timezone(Arc::clone(zone)));
        let batch = RecordBatch::try_new(Arc::clone(&schema), vec![column])?;
        return Ok(provider_as_source(Arc::new(MemTable::try_new(schema, vec![vec![batch]])?)));
    }
    Ok(provider_as_source(Arc::new(GenerateSeriesTable::new(schema, series))))
}

/// Steps of a day or more, of which the range of nanosecond timestamps holds about 200,000.
fn calendar_steps(start: i64, end: i64, step: IntervalMonthDayNano, zone: Zone) -> DfResult<Vec<i64>> {
    let range = if step.months > 0 || step.days > 0 { start..=end } else { end..=start };
    let (mut instants, mut next) = (Vec::new(), Some(start));
    while let Some(instant) = next.filter(|instant| range.contains(instant)) {
        if instants.last() == Some(&instant) {
            return Err(invalid("the series reaches a date that does not exist in the time zone"));
        }
        instants.push(instant);
        next = i64::try_from(shifted(instant.into(), step, 1, zone)?).ok();
    }
    Ok(instants)
}

fn series_of(values: &[ScalarValue]) -> DfResult<GenSeriesArgs> {
    use ScalarValue::{Int64, IntervalMonthDayNano, TimestampNanosecond};
    let (name, include_end) = (NAME, true);
    Ok(match values {
        _ if values.iter().any(ScalarValue::is_null) => GenSeriesArgs::ContainsNull { name },
        &[Int64(Some(start)), Int64(Some(end))] => {
            GenSeriesArgs::Int64Args { start, end, step: 1, include_end, name }
        }
        &[Int64(Some(start)), Int64(Some(end)), Int64(Some(step))] if step != 0 => {
            GenSeriesArgs::Int64Args { start, end, step, include_end, name }
        }
        [
            TimestampNanosecond(Some(start), tz),
            TimestampNanosecond(Some(end), _),
            IntervalMonthDayNano(Some(step)),
        ] => {
            let signs =
                [i64::from(step.months).signum(), i64::from(step.days).signum(), step.nanoseconds.signum()];
            if signs.contains(&1) == signs.contains(&-1) {
                return Err(invalid("the step must be either positive or negative"));
            }
            GenSeriesArgs::TimestampArgs {
                start: *start,
                end: *end,
                step: *step,
                tz: tz.clone(),
                include_end,
                name,
            }
        }
        _ => return Err(invalid("the step must not be zero")),
    })
}

/// Evaluates an expression that has not been analyzed yet.
pub(super) fn constant(expr: Expr, times: TimeTypes) -> DfResult<ScalarValue> {
    if expr
        .any_node(&mut |part| Ok(matches!(part, Expr::ScalarSubquery(_) | Expr::OuterReferenceColumn(..))))?
    {
        return Err(invalid("the arguments must be constants"));
    }
    let plan: LogicalPlan = analyze(LogicalPlanBuilder::empty(true).project([expr])?.build()?, times)?;
    let expr = simplify(
        plan.expressions().pop().unwrap_or_default().unalias(),
        &Arc::new(DFSchema::empty()),
        times,
    )?;
    // The simplifier leaves an expression that fails as it is. Evaluating it gives the error.
    let folded = Typed::bigint(expr).folded().map_err(to_datafusion)?;
    folded.constant().cloned().ok_or_else(|| invalid("the arguments must be constants"))
}

fn invalid(reason: &str) -> DataFusionError {
    let hint =
        "write generate_series(first, last [, step]) with integers, or with timestamps and an interval";
    to_datafusion(Error::with(Code::ParameterValue, format_args!("'{NAME}': {reason}")).hint(hint))
}
