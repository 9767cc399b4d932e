//! Makes a plan compare, sort, group and join floats by their [keys](compute::float_order).

use std::sync::Arc;

use compute::float_order::{Unify, has_float_operands, is_float, is_key, unify_operands};
use compute::function::extreme::Extreme;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{AggregateUDF, Expr, LogicalPlan, WindowFunctionDefinition};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// Aggregates that sort the values of their first argument.
const QUANTILES: [&str; 4] = ["approx_median", "approx_percentile_cont", "median", "percentile_cont"];

/// Unifies the constant operands of comparisons, before the optimizer folds them or reasons about them.
#[derive(Debug)]
pub(crate) struct ConstantFloatKeys;

impl OptimizerRule for ConstantFloatKeys {
    fn name(&self) -> &str {
        "constant_float_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, node: LogicalPlan, _: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        let schema = DFSchema::empty();
        in_comparisons(node, &|operand| is_constant(operand) && is_float(operand, &schema))
    }
}

fn is_constant(expr: &Expr) -> bool {
    let varies = expr.any_node(&mut |part| {
        Ok(matches!(
            part,
            Expr::Column(_)
                | Expr::OuterReferenceColumn(..)
                | Expr::ScalarSubquery(_)
                | Expr::AggregateFunction(_)
                | Expr::WindowFunction(_)
                | Expr::Placeholder(_)
        ))
    });
    varies.is_ok_and(|varies| !varies)
}

/// `plan` must be optimized already: the optimizer looks for plain columns, and adds joins and aggregations. A scan
/// unifies its own filters, and the planners unify the keys of OVER.
pub(crate) fn unify_floats(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| {
        let schema = match (&node, node.inputs().as_slice()) {
            (LogicalPlan::TableScan(_) | LogicalPlan::Union(_), _) => None,
            (_, [input]) => Some(Arc::clone(input.schema())),
            (_, inputs) => Some(Arc::new(merge_schema(inputs))),
        };
        let Some(schema) = schema else { return Ok(Transformed::no(node)) };
        let node = in_comparisons(node, &|operand| is_float(operand, &schema))?.data;
        in_keys(in_calls(node, &schema)?, &schema).map(Transformed::yes)
    });
    rewritten.data()
}

fn in_comparisons(node: LogicalPlan, is_float: &dyn Fn(&Expr) -> bool) -> DfResult<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    node.rewrite_expressions(&mut |expr| {
        if !has_float_operands(&expr, is_float)? {
            return Ok(Transformed::no(expr));
        }
        keeping_names(expr, &names, &|expr| unify_operands(expr, is_float))
    })
}

fn keeping_names(
    expr: Expr,
    names: &NamePreserver,
    rewrite: &dyn Fn(Expr) -> DfResult<Expr>,
) -> DfResult<Transformed<Expr>> {
    // Each key of a grouping set is a column.
    if matches!(expr, Expr::GroupingSet(_)) {
        return expr.rewrite_children(&mut |key| keeping_names(key, names, rewrite));
    }
    let name = names.save(&expr);
    Ok(Transformed::yes(name.restore(rewrite(expr)?)))
}

fn in_keys(mut node: LogicalPlan, schema: &DFSchema) -> DfResult<LogicalPlan> {
    let names = NamePreserver::new(&node);
    match &mut node {
        LogicalPlan::Sort(sort) => {
            for key in sort.expr.iter_mut().filter(|key| !has_keys(&key.expr, &sort.input)) {
                Unify::Key.apply(&mut key.expr, schema);
            }
        }
        LogicalPlan::Aggregate(aggregate) => {
            let unify = |mut key: Expr| -> DfResult<Expr> {
                Unify::Key.apply(&mut key, schema);
                Ok(key)
            };
            for key in &mut aggregate.group_expr {
                if matches!(key, Expr::GroupingSet(_))
                    || (is_float(key, schema) && !has_keys(key, &aggregate.input))
                {
                    *key = keeping_names(std::mem::take(key), &names, &unify)?.data;
                }
            }
        }
        LogicalPlan::Join(join) => {
            for (left, right) in &mut join.on {
                Unify::Key.apply(left, join.left.schema());
                Unify::Key.apply(right, join.right.schema());
            }
        }
        // Their expressions are sort keys, join keys and conditions.
        LogicalPlan::Extension(extension) => {
            let extension = Arc::clone(&extension.node);
            let inputs = extension.inputs();
            let needs_key =
                |key: &Expr| is_float(key, schema) && !inputs.iter().any(|input| has_keys(key, input));
            if extension.expressions().iter().any(needs_key) {
                let mut unify = |key: Expr| -> DfResult<Transformed<Expr>> {
                    Ok(if needs_key(&key) {
                        Transformed::yes(Unify::Key.of(key))
                    } else {
                        Transformed::no(key)
                    })
                };
                return node.rewrite_expressions(&mut unify).data();
            }
        }
        _ => {}
    }
    Ok(node)
}

/// Whether `expr` over `input` is known to have keys as its values. It then stays as it is, and keeps a known order.
fn has_keys<'p>(mut expr: &'p Expr, mut input: &'p LogicalPlan) -> bool {
    loop {
        let column = match expr {
            Expr::Alias(alias) => {
                expr = &alias.expr;
                continue;
            }
            Expr::Column(column) => column,
            other => return is_key(other),
        };
        let Some(index) = input.schema().maybe_index_of_column(column) else { return false };
        input = match input {
            LogicalPlan::Projection(projection) => {
                let Some(source) = projection.expr.get(index) else { return false };
                expr = source;
                &projection.input
            }
            LogicalPlan::Aggregate(aggregate) => return index < aggregate.group_expr.len(),
            LogicalPlan::Filter(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Extension(_) => {
                let [only] = input.inputs()[..] else { return false };
                only
            }
            _ => return false,
        };
    }
}

/// Unifies what aggregates compare, also with OVER.
fn in_calls(node: LogicalPlan, schema: &DFSchema) -> DfResult<LogicalPlan> {
    if !matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)) {
        return Ok(node);
    }
    let names = NamePreserver::new(&node);
    let unify = |expr: Expr| expr.rewrite_up(&mut |part| Ok(Transformed::yes(in_call(part, schema)))).data();
    let rewritten = node.rewrite_expressions(&mut |expr| {
        if !expr.any_node(&mut |part| Ok(may_compare(part)))? {
            return Ok(Transformed::no(expr));
        }
        keeping_names(expr, &names, &unify)
    });
    rewritten.data()
}

fn may_compare(expr: &Expr) -> bool {
    let compares = |function: &AggregateUDF, is_distinct: bool| {
        unifier(function, is_distinct).is_some() || Extreme::replacing(function).is_some()
    };
    match expr {
        Expr::AggregateFunction(call) => {
            !call.params.order_by.is_empty() || compares(&call.func, call.params.distinct)
        }
        Expr::WindowFunction(call) => {
            matches!(&call.fun, WindowFunctionDefinition::AggregateUDF(function) if compares(function, call.params.distinct))
        }
        _ => false,
    }
}

/// What the first argument of `function` needs.
fn unifier(function: &AggregateUDF, is_distinct: bool) -> Option<Unify> {
    match function.name() {
        name if is_distinct || name == "approx_distinct" => Some(Unify::Key),
        name => QUANTILES.contains(&name).then_some(Unify::Nan),
    }
}

fn in_call(mut expr: Expr, schema: &DFSchema) -> Expr {
    let (function, args, is_distinct) = match &mut expr {
        Expr::AggregateFunction(call) => {
            call.params.order_by.iter_mut().for_each(|key| Unify::Key.apply(&mut key.expr, schema));
            (&mut call.func, &mut call.params.args, call.params.distinct)
        }
        Expr::WindowFunction(call) => match &mut call.fun {
            WindowFunctionDefinition::AggregateUDF(function) => {
                (function, &mut call.params.args, call.params.distinct)
            }
            WindowFunctionDefinition::WindowUDF(_) => return expr,
        },
        _ => return expr,
    };
    if let Some(value) = args.first_mut().filter(|value| is_float(value, schema)) {
        if let Some(ours) = Extreme::replacing(function) {
            *function = ours;
        } else if let Some(unify) = unifier(function, is_distinct) {
            *value = unify.of(std::mem::take(value));
        }
    }
    expr
}
