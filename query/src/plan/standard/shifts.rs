//! Plans LAG and LEAD with our operator, which shifts whole arrays and can use the order of a scan. DataFusion's window
//! operator evaluates them row by row.

use std::sync::Arc;

use arrow_schema::Field;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr::{NullTreatment, WindowFunctionParams};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, SortExpr, Window, lit};

use crate::operator::node::OperatorNode;
use crate::operator::sequence::Shift;

/// Rewrites each window that has only plain LAG and LEAD calls. `plan` must be optimized already, because no rule
/// sees through the operator.
pub(crate) fn use_shifts(plan: &LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.clone().transform_up_with_subqueries(|node| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        match calls_of(window) {
            Some(calls) => shifted(window, &calls).map(Transformed::yes),
            None => Ok(Transformed::no(node)),
        }
    });
    rewritten.data()
}

/// A call with a constant, positive offset and a constant default.
struct Call<'a> {
    window: &'a WindowFunctionParams,
    value: &'a Expr,
    rows: usize,
    is_lead: bool,
    default: ScalarValue,
    output: &'a Field,
}

impl<'a> Call<'a> {
    fn of(expr: &'a Expr, output: &'a Field) -> Option<Self> {
        let function = match expr {
            Expr::Alias(alias) => return Self::of(&alias.expr, output),
            Expr::WindowFunction(function) => function,
            _ => return None,
        };
        let is_lead = match function.fun.name() {
            "lag" => false,
            "lead" => true,
            _ => return None,
        };
        let window = &function.params;
        let is_plain = window.filter.is_none()
            && !window.distinct
            && window.null_treatment != Some(NullTreatment::IgnoreNulls)
            && !window.order_by.is_empty();
        let rows = match window.args.get(1).map(Expr::as_literal) {
            None => 1,
            Some(Some(ScalarValue::Int64(Some(rows)))) => {
                usize::try_from(*rows).ok().filter(|rows| *rows > 0)?
            }
            Some(_) => return None,
        };
        let default = window.args.get(2).map_or(Some(&ScalarValue::Null), Expr::as_literal)?;
        let default = default.cast_to(output.data_type()).ok()?;
        // A constant may be an untyped NULL.
        let value = window.args.first().filter(|value| value.as_literal().is_none())?;
        is_plain.then_some(Self { window, value, rows, is_lead, default, output })
    }
}

/// `None` unless all functions of `window` are such calls, with the same keys.
fn calls_of(window: &Window) -> Option<Vec<Call<'_>>> {
    let outputs = window.schema.fields().iter().skip(window.input.schema().fields().len());
    let calls = window.window_expr.iter().zip(outputs).map(|(expr, output)| Call::of(expr, output));
    let calls: Vec<Call<'_>> = calls.collect::<Option<_>>()?;
    let first = calls.first()?.window;
    let has_same_keys = |call: &Call<'_>| {
        call.window.partition_by == first.partition_by && call.window.order_by == first.order_by
    };
    calls.iter().all(has_same_keys).then_some(calls)
}

fn shifted(window: &Window, calls: &[Call<'_>]) -> DfResult<LogicalPlan> {
    let mut outputs: Vec<Expr> = window.input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut inputs = Inputs(outputs.clone());
    let (mut keys, mut sort) = (Vec::new(), Vec::new());
    if let Some(Call { window, .. }) = calls.first() {
        for key in &window.partition_by {
            let (index, column) = inputs.add(key);
            if !keys.contains(&index) {
                keys.push(index);
                sort.push(column.sort(true, false));
            }
        }
        sort.extend(
            window.order_by.iter().map(|key| SortExpr { expr: inputs.add(&key.expr).1, ..key.clone() }),
        );
    }
    let shifts = calls.iter().map(|call| Shift {
        keys: keys.clone(),
        rows: call.rows,
        is_lead: call.is_lead,
        input: inputs.add(call.value).0,
        default: inputs.add(&lit(call.default.clone())).0,
        output: call.output.clone(),
    });
    let shifts: Vec<Shift> = shifts.collect();
    let mut plan = LogicalPlan::Projection(Projection::try_new(inputs.0, Arc::clone(&window.input))?);
    for shift in shifts {
        outputs.push(Expr::Column(Column::new_unqualified(shift.output.name())));
        plan = OperatorNode::plan(plan, sort.clone(), Arc::new(shift))?;
    }
    Ok(LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(plan))?))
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
        let name = format!("__shift_{index}");
        self.0.push(expr.clone().unalias().alias(&name));
        (index, Expr::Column(Column::new_unqualified(name)))
    }
}
