//! Makes IN, DISTINCT aggregates and sorts agree with `=`, for which -0.0 equals 0.0. DataFusion compares their floats
//! by bits.

use std::sync::Arc;

use arrow_schema::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan, Operator, SortExpr, lit};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};

use crate::tree::{PlanTree as _, Tree as _};

/// `plan` must be optimized already, because the optimizer folds constants and turns OR into IN.
pub fn in_plan(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| {
        let node = in_keys(node)?;
        let names = NamePreserver::new(&node);
        node.rewrite_expressions(&mut |expr| {
            if !expr.any_node(&mut |part| Ok(missing_zero(part).is_some()))? {
                return Ok(Transformed::no(expr));
            }
            let mut rewrite = |expr: Expr| -> DfResult<Transformed<Expr>> {
                let name = names.save(&expr);
                Ok(Transformed::yes(name.restore(in_expr(expr)?)))
            };
            // Each key of a grouping set is a column.
            if matches!(expr, Expr::GroupingSet(_)) {
                expr.rewrite_children(&mut rewrite)
            } else {
                rewrite(expr)
            }
        })
    });
    rewritten.data()
}

/// Turns -0.0 into 0.0 by adding zero, if `data_type` is a float. Other values are unchanged.
pub(crate) fn unified(expr: Expr, data_type: &DataType) -> Expr {
    match data_type {
        DataType::Float32 => expr + lit(0.0_f32),
        DataType::Float64 => expr + lit(0.0_f64),
        _ => expr,
    }
}

/// [`unified`] for an expression over `schema`.
pub fn unify(expr: &mut Expr, schema: &DFSchema) -> DfResult<()> {
    let data_type = expr.get_type(schema)?;
    *expr = unified(std::mem::take(expr), &data_type);
    Ok(())
}

/// The operand of a planned expression that has the form of [`unified`].
pub(crate) fn unified_operand(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    let sum = expr.downcast_ref::<BinaryExpr>().filter(|sum| *sum.op() == Operator::Plus)?;
    is_zero(sum.right().downcast_ref::<Literal>()?.value()).then(|| sum.left())
}

/// Unifies the zeros in sort keys and in the arguments of DISTINCT aggregates.
fn in_keys(node: LogicalPlan) -> DfResult<LogicalPlan> {
    match node {
        LogicalPlan::Sort(mut sort) => {
            in_sort_keys(&mut sort.expr, sort.input.schema())?;
            Ok(LogicalPlan::Sort(sort))
        }
        LogicalPlan::Aggregate(ref aggregate) => {
            let (schema, names) = (Arc::clone(aggregate.input.schema()), NamePreserver::new(&node));
            let mut has_keys = |part: &Expr| {
                Ok(matches!(part, Expr::AggregateFunction(call)
                    if call.params.distinct || call.params.order_by.len() > 1))
            };
            let rewritten = node.rewrite_expressions(&mut |expr| {
                if !expr.any_node(&mut has_keys)? {
                    return Ok(Transformed::no(expr));
                }
                let name = names.save(&expr);
                Ok(expr
                    .rewrite_up(&mut |part| in_call(part, &schema))?
                    .update_data(|expr| name.restore(expr)))
            });
            rewritten.data()
        }
        other => Ok(other),
    }
}

fn in_call(mut expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    let Expr::AggregateFunction(call) = &mut expr else { return Ok(Transformed::no(expr)) };
    if let Some(value) = call.params.args.first_mut().filter(|_| call.params.distinct) {
        unify(value, schema)?;
    }
    in_sort_keys(&mut call.params.order_by, schema)?;
    Ok(Transformed::yes(expr))
}

/// The last key stays as it is, because its ties may come in any order.
fn in_sort_keys(keys: &mut [SortExpr], schema: &DFSchema) -> DfResult<()> {
    keys.iter_mut().rev().skip(1).try_for_each(|key| unify(&mut key.expr, schema))
}

/// Adds the other zero to each list that has one.
pub(crate) fn in_expr(expr: Expr) -> DfResult<Expr> {
    let rewritten = expr.rewrite_up(&mut |part| match (missing_zero(&part), part) {
        (Some(zero), Expr::InList(mut list)) => {
            list.list.push(lit(zero));
            Ok(Transformed::yes(Expr::InList(list)))
        }
        (_, other) => Ok(Transformed::no(other)),
    });
    rewritten.data()
}

fn missing_zero(expr: &Expr) -> Option<ScalarValue> {
    let Expr::InList(list) = expr else { return None };
    let constants = list.list.iter().filter_map(|item| match item {
        Expr::Cast(cast) => cast.expr.as_literal()?.cast_to(cast.field.data_type()).ok(),
        other => other.as_literal().cloned(),
    });
    let mut zeros = constants.filter(is_zero);
    let other = zeros.next()?.arithmetic_negate().ok()?;
    zeros.all(|zero| zero != other).then_some(other)
}

/// The pattern matches both signs, whereas scalars compare by their bits.
fn is_zero(value: &ScalarValue) -> bool {
    matches!(value, ScalarValue::Float32(Some(0.0)) | ScalarValue::Float64(Some(0.0)))
}
