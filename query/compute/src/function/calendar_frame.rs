//! A RANGE frame of days or months in a time zone that changes its clocks.
//!
//! DataFusion cannot compute a bound at a local time that is skipped or repeated, and takes it as unbounded. So it
//! gets a wider frame of a fixed length, which only decides what it buffers, and this function finds the real frame.

use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{
    IntervalMonthDayNano, TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType,
};
use arrow_schema::{DataType as Arrow, Field, FieldRef, Schema, SortOptions, TimeUnit};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue, exec_err, internal_datafusion_err};
use datafusion::logical_expr::expr::{NullTreatment, WindowFunction};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Accumulator, Expr, ExprSchemable as _, PartitionEvaluator, Signature, Volatility, WindowFrame,
    WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::{PhysicalExpr, expressions};
use model::Zone;

use super::conversion::shifted;
use super::conversion::time::{DAY_NS, unit_ns};
use crate::error::Invariant as _;

/// Rewrites `call` if it has such a frame. Its arguments must have their final types in `schema`.
pub fn follow_calendar(call: &mut WindowFunction, schema: &DFSchema) -> DfResult<()> {
    let (frame, params) = (&call.params.window_frame, &call.params);
    let steps = [step(&frame.start_bound), step(&frame.end_bound)];
    let has_days = steps.iter().flatten().any(|(step, _)| step.months != 0 || step.days != 0);
    let Some(key) = params.order_by.first().filter(|_| has_days) else { return Ok(()) };
    let Arrow::Timestamp(_, Some(zone)) = key.expr.get_type(schema)? else { return Ok(()) };
    let Some(zone @ Zone::Named(_)) = Zone::parse(&zone) else { return Ok(()) };
    let Some(function) = Function::of(call, schema)? else { return Ok(()) };

    let [start, end] = steps;
    let options = SortOptions { descending: !key.asc, nulls_first: key.nulls_first };
    let bounds = Bounds { start, end, zone, options };
    let wide = bounds.buffered(matches!(function, Function::Aggregate(_)));
    let udwf = CalendarFrame {
        name: format!("{} in {frame}", call.fun.name()),
        signature: Signature::variadic_any(Volatility::Immutable),
        result: Expr::from(call.clone()).get_type(schema)?,
        arguments: params.args.len(),
        function,
        bounds,
    };
    let key = key.expr.clone();
    let params = &mut call.params;
    params.args.push(key);
    params.args.extend(params.filter.take().map(|filter| *filter));
    (params.window_frame, params.distinct) = (wide, false);
    call.fun = WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(udwf)));
    Ok(())
}

/// An offset, and its direction in the order of the window.
type Step = (IntervalMonthDayNano, i8);

/// `None` for an unbounded frame.
fn step(bound: &WindowFrameBound) -> Option<Step> {
    match bound {
        WindowFrameBound::Preceding(ScalarValue::IntervalMonthDayNano(Some(step))) => Some((*step, -1)),
        WindowFrameBound::Following(ScalarValue::IntervalMonthDayNano(Some(step))) => Some((*step, 1)),
        WindowFrameBound::CurrentRow => Some((IntervalMonthDayNano::ZERO, 0)),
        _ => None,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bounds {
    start: Option<Step>,
    end: Option<Step>,
    zone: Zone,
    options: SortOptions,
}

impl Bounds {
    /// A frame that contains these bounds and the current row. An aggregate never reads a row twice unless it leaves
    /// the frame, so it needs no unbounded start.
    fn buffered(self, is_aggregate: bool) -> WindowFrame {
        let lengths = [self.start, self.end].into_iter().flatten().map(|(step, _)| {
            // No clock change exceeds a day.
            let days = i128::from(step.months).abs() * 31 + i128::from(step.days).abs() + 1;
            days * DAY_NS + i128::from(step.nanoseconds).abs()
        });
        let nanos = lengths.max().and_then(|nanos| i64::try_from(nanos).ok());
        let reach = |is_bounded: bool| {
            let reach = nanos.filter(|_| is_bounded).map(|nanos| IntervalMonthDayNano::new(0, 0, nanos));
            ScalarValue::IntervalMonthDayNano(reach)
        };
        let start = WindowFrameBound::Preceding(reach(is_aggregate || self.start.is_some()));
        let end = match self.end {
            Some((_, 0)) => WindowFrameBound::CurrentRow,
            end => WindowFrameBound::Following(reach(end.is_some())),
        };
        WindowFrame::new_bounds(WindowFrameUnits::Range, start, end)
    }

    /// A number that rises in the order of the window.
    fn rank(self, nanos: Option<i128>) -> i128 {
        match nanos {
            Some(nanos) if self.options.descending => -nanos,
            Some(nanos) => nanos,
            None if self.options.nulls_first => i128::MIN,
            None => i128::MAX,
        }
    }

    /// The rank of a bound of the row with this key.
    fn moved(self, key: Option<i128>, (step, direction): Step) -> DfResult<i128> {
        let sign = if self.options.descending { -direction } else { direction };
        Ok(self.rank(key.map(|key| shifted(key, step, sign, self.zone)).transpose()?))
    }
}

#[derive(Debug)]
enum Function {
    Aggregate(Box<AggregateFunctionExpr>),
    /// FIRST_VALUE, LAST_VALUE or NTH_VALUE.
    Value(Arc<WindowUDF>),
}

impl Function {
    /// `None` for a function that does not read its frame.
    fn of(call: &WindowFunction, schema: &DFSchema) -> DfResult<Option<Self>> {
        let udaf = match &call.fun {
            WindowFunctionDefinition::AggregateUDF(udaf) => udaf,
            WindowFunctionDefinition::WindowUDF(udwf) => {
                return Ok(udwf.name().ends_with("_value").then(|| Self::Value(Arc::clone(udwf))));
            }
        };
        let (mut fields, mut args) = (Vec::new(), Vec::<Arc<dyn PhysicalExpr>>::new());
        for (index, arg) in call.params.args.iter().enumerate() {
            let name = index.to_string();
            args.push(match arg.as_literal() {
                Some(constant) => expressions::lit(constant.clone()),
                None => Arc::new(expressions::Column::new(&name, index)),
            });
            fields.push(Field::new(name, arg.get_type(schema)?, true));
        }
        let aggregate = AggregateExprBuilder::new(Arc::clone(udaf), args)
            .schema(Arc::new(Schema::new(fields)))
            .alias(udaf.name())
            .with_distinct(call.params.distinct)
            .with_ignore_nulls(call.params.null_treatment == Some(NullTreatment::IgnoreNulls));
        Ok(Some(Self::Aggregate(Box::new(aggregate.build()?))))
    }
}

/// Takes the arguments of its function, then the key, then the condition of FILTER if there is one.
#[derive(Debug)]
struct CalendarFrame {
    /// Includes the function and the frame.
    name: String,
    signature: Signature,
    result: Arrow,
    arguments: usize,
    function: Function,
    bounds: Bounds,
}

impl PartialEq for CalendarFrame {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for CalendarFrame {}

impl Hash for CalendarFrame {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl WindowUDFImpl for CalendarFrame {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(Field::new(args.name(), self.result.clone(), true)))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs<'_>) -> DfResult<Box<dyn PartitionEvaluator>> {
        let state = match &self.function {
            Function::Aggregate(aggregate) => State::Aggregate {
                accumulator: match self.bounds.start {
                    Some(_) => aggregate.create_sliding_accumulator()?,
                    None => aggregate.create_accumulator()?,
                },
                empty: aggregate.default_value(&self.result)?,
                has_filter: args.input_exprs().len() > self.arguments + 1,
            },
            Function::Value(udwf) => {
                let exprs = args.input_exprs().get(..self.arguments).invariant("a call has its arguments")?;
                let fields =
                    args.input_fields().get(..self.arguments).invariant("an argument has a field")?;
                let own = PartitionEvaluatorArgs::new(exprs, fields, false, args.ignore_nulls());
                State::Value(udwf.partition_evaluator_factory(own)?)
            }
        };
        let (bounds, arguments) = (self.bounds, self.arguments);
        Ok(Box::new(Evaluator { bounds, arguments, state, row: 0, peers: (i128::MIN, 0), frame: 0..0 }))
    }
}

#[derive(Debug)]
enum State {
    Aggregate { accumulator: Box<dyn Accumulator>, empty: ScalarValue, has_filter: bool },
    Value(Box<dyn PartitionEvaluator>),
}

/// Is called for each row of one partition in order. Between calls, rows before the wide frame may leave the buffer.
#[derive(Debug)]
struct Evaluator {
    bounds: Bounds,
    arguments: usize,
    state: State,
    /// The number of the next row in the partition.
    row: usize,
    /// The rank of the previous row, and how many rows had it. They locate the next row in the buffer.
    peers: (i128, usize),
    /// The row numbers of the previous frame. As in PostgreSQL, its bounds never move back.
    frame: Range<usize>,
}

impl Evaluator {
    /// Moves to the frame of the next row. Returns the number of the first row in the buffer.
    fn advance(&mut self, keys: &Keys<'_>) -> DfResult<usize> {
        let (bounds, (previous, count)) = (self.bounds, self.peers);
        let rank = |index: usize| bounds.rank(keys.get(index));
        let first = |from: usize, test: &dyn Fn(i128) -> bool| {
            let mut range = from..keys.ticks.len();
            while !range.is_empty() {
                let middle = range.start.midpoint(range.end);
                range = if test(rank(middle)) { range.start..middle } else { middle + 1..range.end };
            }
            range.start
        };
        let index = first(0, &|rank| rank >= previous) + count;
        // The key is evaluated again after the sort, so a volatile one can be in any order.
        if index >= keys.ticks.len() {
            return exec_err!("the key of a RANGE frame changed after the rows were sorted");
        }
        let (dropped, key) = (self.row.saturating_sub(index), keys.get(index));
        self.peers = (rank(index), if rank(index) == previous { count + 1 } else { 1 });
        self.row += 1;
        if let Some(step) = bounds.start {
            let bound = bounds.moved(key, step)?;
            self.frame.start =
                dropped + first(self.frame.start.saturating_sub(dropped), &|rank| rank >= bound);
        }
        let bound = bounds.end.map_or(Ok(i128::MAX), |step| bounds.moved(key, step))?;
        let from = self.frame.end.max(self.frame.start).saturating_sub(dropped);
        self.frame.end = dropped + first(from, &|rank| rank > bound);
        Ok(dropped)
    }
}

impl PartitionEvaluator for Evaluator {
    fn supports_bounded_execution(&self) -> bool {
        true
    }

    fn uses_window_frame(&self) -> bool {
        true
    }

    fn evaluate(&mut self, values: &[ArrayRef], _: &Range<usize>) -> DfResult<ScalarValue> {
        let missing = || internal_datafusion_err!("a calendar frame needs a timestamp as its key");
        let (arguments, rest) = values.split_at_checked(self.arguments).ok_or_else(missing)?;
        let previous = self.frame.clone();
        let dropped = self.advance(&rest.first().and_then(Keys::of).ok_or_else(missing)?)?;
        let buffered =
            |rows: Range<usize>| rows.start.saturating_sub(dropped)..rows.end.saturating_sub(dropped);
        match &mut self.state {
            State::Value(evaluator) => evaluator.evaluate(arguments, &buffered(self.frame.clone())),
            State::Aggregate { accumulator, empty, has_filter } => {
                let filter = if *has_filter {
                    Some(rest.get(1).invariant("the filter follows the key")?)
                } else {
                    None
                };
                if let Some(rows) = selected(arguments, filter, buffered(previous.end..self.frame.end))? {
                    accumulator.update_batch(&rows)?;
                }
                if let Some(rows) = selected(arguments, filter, buffered(previous.start..self.frame.start))? {
                    accumulator.retract_batch(&rows)?;
                }
                if self.frame.is_empty() { Ok(empty.clone()) } else { accumulator.evaluate() }
            }
        }
    }
}

/// The `rows` of `arguments` that pass `filter`. `None` if there are none.
fn selected(
    arguments: &[ArrayRef],
    filter: Option<&ArrayRef>,
    rows: Range<usize>,
) -> DfResult<Option<Vec<ArrayRef>>> {
    if rows.is_empty() {
        return Ok(None);
    }
    let slice = |array: &ArrayRef| array.slice(rows.start, rows.len());
    let slices = arguments.iter().map(slice);
    let Some(mask) = filter.map(slice) else { return Ok(Some(slices.collect())) };
    let mask = mask.as_boolean_opt().invariant("type coercion makes FILTER boolean")?;
    if mask.true_count() == 0 {
        return Ok(None);
    }
    Ok(Some(slices.map(|array| arrow::compute::filter(&array, mask)).collect::<Result<_, _>>()?))
}

/// The buffered timestamps.
struct Keys<'a> {
    ticks: &'a [i64],
    nulls: Option<&'a NullBuffer>,
    tick_ns: i128,
}

impl<'a> Keys<'a> {
    fn of(array: &'a ArrayRef) -> Option<Self> {
        let Arrow::Timestamp(unit, _) = array.data_type() else { return None };
        let ticks: &[i64] = match unit {
            TimeUnit::Nanosecond => array.as_primitive_opt::<TimestampNanosecondType>()?.values(),
            TimeUnit::Microsecond => array.as_primitive_opt::<TimestampMicrosecondType>()?.values(),
            _ => array.as_primitive_opt::<TimestampMillisecondType>()?.values(),
        };
        Some(Self { ticks, nulls: array.nulls(), tick_ns: unit_ns(*unit) })
    }

    /// In nanoseconds.
    fn get(&self, index: usize) -> Option<i128> {
        let is_valid = self.nulls.is_none_or(|nulls| nulls.is_valid(index));
        is_valid.then(|| i128::from(self.ticks[index]) * self.tick_ns)
    }
}
