//! Gives CASE and UNION their final types while the query is planned.
//!
//! Until type coercion, DataFusion reports the type of the first branch. Operators above would be chosen for that, so
//! `CASE WHEN a THEN 0 ELSE price END / 2` would divide integers.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::function::conversion::Target;
use compute::tree::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::type_coercion::other::get_coerce_type_for_case_expression;
use datafusion::logical_expr::{Expr, ExprSchemable as _, JoinType, LogicalPlan, Projection, Union, cast};
use datafusion::optimizer::analyzer::type_coercion::TypeCoercionRewriter;

use super::common_types::{align_join, align_union, gives_way, preferred};
use super::literals;
use super::sum_quotients::mark_bigint_cast;
use super::types::{TimeTypes, is_text};

/// `expr`, a CASE or a scalar subquery, with its final type.
pub(super) fn typed(mut expr: Expr, schema: &DFSchema, times: TimeTypes) -> DfResult<Expr> {
    literals::align(&mut expr, schema);
    match &mut expr {
        Expr::ScalarSubquery(rows) => {
            rows.subquery = Arc::new(with_typed_unions(rows.subquery.as_ref().clone())?)
        }
        Expr::Case(case) => {
            let results = case.when_then_expr.iter_mut().map(|(_, then)| then).chain(&mut case.else_expr);
            let mut results: Vec<&mut Expr> = results.map(AsMut::as_mut).collect();
            for result in &mut results {
                mark_bigint_cast(result, schema);
            }
            type_first(results, schema, times);
        }
        _ => {}
    }
    Ok(expr)
}

/// Converts the first of `results` that has a type. An error is left to type coercion.
fn type_first(results: Vec<&mut Expr>, schema: &DFSchema, times: TimeTypes) {
    let Ok(types) = results.iter().map(|result| result.get_type(schema)).collect::<DfResult<Vec<_>>>() else {
        return;
    };
    let to = preferred(types.iter());
    let aligned = types.iter().map(|own| to.as_ref().filter(|to| gives_way(own, to)).unwrap_or(own).clone());
    let Some(common) = get_coerce_type_for_case_expression(&aligned.collect::<Vec<_>>(), None) else {
        return;
    };
    if let Some((first, own)) = results.into_iter().zip(&types).find(|(_, own)| !own.is_null())
        && *own != common
        && !(is_text(own) && is_text(&common))
    {
        let value = std::mem::take(first);
        *first = match common {
            // Unlike a cast, this shows that the value was not a float.
            Arrow::Float64 if own.is_integer() || own.is_decimal() => {
                times.conversion(Target::Scaled(0)).call(vec![value])
            }
            _ => cast(value, common),
        };
    }
}

/// `plan` with the final types in its set operations, and in the operators above them.
pub(super) fn with_typed_unions(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut is_changed = false;
    let typed = plan.rewrite_up(&mut |node| match &node {
        LogicalPlan::Union(union) if has_other_types(union) => {
            is_changed = true;
            match align_union(node)? {
                LogicalPlan::Union(union) => TypeCoercionRewriter::coerce_union(union).map(Transformed::yes),
                other => Ok(Transformed::yes(other)),
            }
        }
        LogicalPlan::Join(join) if matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti) => {
            let before = Arc::clone(&join.schema);
            let node = align_join(if is_changed { node.recompute_schema()? } else { node })?;
            is_changed |= *node.schema() != before;
            Ok(Transformed::yes(node))
        }
        _ if is_changed => node.recompute_schema().map(Transformed::yes),
        _ => Ok(Transformed::no(node)),
    });
    Ok(typed?.data)
}

/// Gives the inputs of a union its column names. The optimizer moves a projection into them by name.
pub(super) fn name_inputs(node: LogicalPlan) -> DfResult<LogicalPlan> {
    let LogicalPlan::Union(union) = &node else { return Ok(node) };
    let names = union.schema.columns();
    let named = node.rewrite_children(&mut |input| {
        // Type coercion renames the columns of a projection.
        if matches!(input, LogicalPlan::Projection(_))
            || input.schema().fields().iter().zip(&names).all(|(own, name)| *own.name() == name.name)
        {
            return Ok(Transformed::no(input));
        }
        let columns = input.schema().columns().into_iter().zip(&names);
        let exprs = columns.map(|(own, name)| Expr::Column(own).alias(&name.name)).collect();
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?)))
    });
    Ok(named?.data)
}

fn has_other_types(union: &Union) -> bool {
    union.inputs.iter().any(|input| {
        let mut fields = input.schema().fields().iter().zip(union.schema.fields());
        fields.any(|(own, common)| own.data_type() != common.data_type())
    })
}
