//! Plans common window functions with our operators, which work on whole arrays. DataFusion's window operators
//! evaluate them row by row, and always sort.

use std::sync::Arc;

use arrow_schema::{Field, Schema};
use compute::operator::aggregate::PartitionAggregates;
use compute::operator::node::{Operator, OperatorNode};
use compute::operator::sequence::{FrameAggregates, FrameCall, Shift};
use compute::tree::PlanTree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr::{NullTreatment, WindowFunction};
use datafusion::logical_expr::{
    Expr, LogicalPlan, Projection, SortExpr, Window, WindowFunctionDefinition, lit,
};
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::{PhysicalExpr, expressions};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::empty::EmptyExec;

/// Aggregates whose results do not depend on the order of rows.
const UNORDERED: [&str; 10] =
    ["avg", "count", "max", "median", "min", "stddev", "stddev_pop", "sum", "var", "var_pop"];

/// Rewrites each window if our operators have all of its functions. `plan` must be optimized already, because no
/// rule sees through them.
pub(super) fn use_window_operators(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        Ok(rewrite(window)?.map_or(Transformed::no(node), Transformed::yes))
    });
    rewritten.data()
}

struct Call<'a> {
    function: WindowFunction,
    output: &'a Field,
}

/// `None` unless all functions of `window` have the same keys, and no FILTER, DISTINCT or IGNORE NULLS.
fn calls_of(window: &Window) -> Option<Vec<Call<'_>>> {
    let outputs = window.schema.fields().iter().skip(window.input.schema().fields().len());
    let calls = window.window_expr.iter().zip(outputs).map(|(expr, output)| {
        match expr.clone().unalias_nested().data {
            Expr::WindowFunction(function) => Some(Call { function: *function, output }),
            _ => None,
        }
    });
    let calls: Vec<Call<'_>> = calls.collect::<Option<_>>()?;
    let first = &calls.first()?.function.params;
    let are_plain = calls.iter().map(|call| &call.function.params).all(|call| {
        call.filter.is_none()
            && !call.distinct
            && call.null_treatment != Some(NullTreatment::IgnoreNulls)
            && (&call.partition_by, &call.order_by) == (&first.partition_by, &first.order_by)
    });
    are_plain.then_some(calls)
}

fn rewrite(window: &Window) -> DfResult<Option<LogicalPlan>> {
    let calls = calls_of(window).unwrap_or_default();
    let Some(first) = calls.first() else { return Ok(None) };
    let mut inputs = Inputs(window.input.schema().columns().into_iter().map(Expr::Column).collect());
    let Keys { partition, order, mut sort } = Keys::of(&first.function, &mut inputs);
    let (mut operators, mut aggregates) = (Vec::<Arc<dyn Operator>>::new(), Vec::new());
    for mut call in calls {
        if let Some(shift) = shift_of(&call, &partition, &mut inputs) {
            operators.push(Arc::new(shift));
            continue;
        }
        for argument in call.function.params.args.iter_mut().filter(|arg| arg.as_literal().is_none()) {
            *argument = inputs.add(argument).1;
        }
        aggregates.push(call);
    }
    let mut plan = LogicalPlan::Projection(Projection::try_new(inputs.0, Arc::clone(&window.input))?);
    if order.is_empty()
        && let Some(operator) = over_partitions(&aggregates, &partition, plan.schema())
    {
        sort.clear();
        operators.push(Arc::new(operator));
    } else if !aggregates.is_empty() {
        let calls =
            aggregates.iter().map(|call| FrameCall::of(&call.function, plan.schema(), call.output.name()));
        let Some(calls) = calls.collect() else { return Ok(None) };
        operators.insert(0, Arc::new(FrameAggregates { keys: partition, order, calls }));
    }
    for operator in operators {
        plan = OperatorNode::plan(plan, sort.clone(), operator)?;
    }
    let outputs = window.schema.columns().into_iter().map(Expr::Column).collect();
    Ok(Some(LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(plan))?)))
}

/// The keys of a window among its [`Inputs`].
#[derive(Default)]
struct Keys {
    partition: Vec<usize>,
    order: Vec<usize>,
    sort: Vec<SortExpr>,
}

impl Keys {
    fn of(function: &WindowFunction, inputs: &mut Inputs) -> Self {
        let mut keys = Self::default();
        for key in &function.params.partition_by {
            let (index, column) = inputs.add(key);
            if !keys.partition.contains(&index) {
                keys.partition.push(index);
                keys.sort.push(column.sort(true, false));
            }
        }
        for key in &function.params.order_by {
            let (index, expr) = inputs.add(&key.expr);
            keys.order.push(index);
            keys.sort.push(SortExpr { expr, ..key.clone() });
        }
        keys
    }
}

/// LAG or LEAD with an order, a constant, positive offset and a constant default.
fn shift_of(Call { function, output }: &Call<'_>, keys: &[usize], inputs: &mut Inputs) -> Option<Shift> {
    let is_lead = match function.fun.name() {
        _ if function.params.order_by.is_empty() => return None,
        "lag" => false,
        "lead" => true,
        _ => return None,
    };
    let args = &function.params.args;
    let rows = match args.get(1).map(Expr::as_literal) {
        None => 1,
        Some(Some(ScalarValue::Int64(Some(rows)))) => usize::try_from(*rows).ok().filter(|rows| *rows > 0)?,
        Some(_) => return None,
    };
    let default = args.get(2).map_or(Some(&ScalarValue::Null), Expr::as_literal)?;
    let default = default.cast_to(output.data_type()).ok()?;
    // A constant may be an untyped NULL.
    let value = args.first().filter(|value| value.as_literal().is_none())?;
    let (input, default) = (inputs.add(value).0, inputs.add(&lit(default)).0);
    Some(Shift { keys: keys.to_vec(), rows, is_lead, input, default, output: Field::clone(output) })
}

/// `None` unless each of `calls` aggregates whole partitions.
fn over_partitions(calls: &[Call<'_>], keys: &[usize], input: &DFSchema) -> Option<PartitionAggregates> {
    // The physical plan may allow NULL in more columns than the logical one.
    let fields = input.fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let column = |index: usize| -> Arc<dyn PhysicalExpr> {
        Arc::new(expressions::Column::new(schema.field(index).name(), index))
    };
    let argument = |expr: &Expr| match expr.as_literal() {
        Some(constant) => (!constant.is_null()).then(|| expressions::lit(constant.clone())),
        None => input.maybe_index_of_column(expr.try_as_col()?).map(column),
    };
    let mut aggregates = Vec::new();
    for Call { function: WindowFunction { fun, params }, output } in calls {
        let WindowFunctionDefinition::AggregateUDF(function) = fun else { return None };
        let frame = &params.window_frame;
        if !(frame.start_bound.is_unbounded()
            && frame.end_bound.is_unbounded()
            && UNORDERED.contains(&fun.name()))
        {
            return None;
        }
        let args = params.args.iter().map(argument).collect::<Option<_>>()?;
        let call = AggregateExprBuilder::new(Arc::clone(function), args).schema(Arc::clone(&schema));
        aggregates.push(Arc::new(call.alias(output.name()).build().ok()?));
    }
    let keys = keys.iter().map(|key| (column(*key), schema.field(*key).name().clone()));
    let (keys, filters) = (PhysicalGroupBy::new_single(keys.collect()), vec![None; calls.len()]);
    let rows = Arc::new(EmptyExec::new(Arc::clone(&schema)));
    let aggregate = AggregateExec::try_new(AggregateMode::Single, keys, aggregates, filters, rows, schema);
    Some(PartitionAggregates { aggregate: Arc::new(aggregate.ok()?) })
}

/// The columns of the window's input, followed by the keys and arguments that have to be computed.
struct Inputs(Vec<Expr>);

impl Inputs {
    /// The index of `expr`, and a reference to it.
    fn add(&mut self, expr: &Expr) -> (usize, Expr) {
        if let Some(index) = self.0.iter().position(|input| input == expr) {
            return (index, expr.clone());
        }
        let index = self.0.len();
        let name = format!("__window_{index}");
        self.0.push(expr.clone().alias(&name));
        (index, Expr::Column(Column::new_unqualified(name)))
    }
}
