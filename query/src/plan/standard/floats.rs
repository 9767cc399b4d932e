//! Where a decimal meets a float, the decimal is converted. DataFusion would convert the float, and round or overflow.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::tree::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, NullEquality, Result as DfResult};
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable as _, JoinType, LogicalPlan, Projection, Union, cast,
};

use super::operands::common_type_groups;

/// The widest float among `types`.
pub(super) fn widest_float<'t>(types: impl Iterator<Item = &'t Arrow>) -> Option<Arrow> {
    types
        .filter(|data_type| data_type.is_floating())
        .max_by_key(|data_type| data_type.primitive_width())
        .cloned()
}

/// Converts the operands of `expr` that need a common type. Runs before type coercion.
pub(super) fn align(expr: &mut Expr, schema: &DFSchema) {
    for operands in common_type_groups(expr) {
        let types: Vec<Arrow> =
            operands.iter().map(|operand| operand.get_type(schema).unwrap_or(Arrow::Null)).collect();
        let Some(float) = widest_float(types.iter()) else { continue };
        for (operand, _) in operands.into_iter().zip(&types).filter(|(_, data_type)| data_type.is_decimal()) {
            *operand = cast(std::mem::take(operand), float.clone());
        }
    }
}

/// Converts the keys of a join, and the result of INTERSECT and EXCEPT.
pub(super) fn align_join(mut node: LogicalPlan) -> DfResult<LogicalPlan> {
    let LogicalPlan::Join(join) = &mut node else { return Ok(node) };
    let is_set_operation = matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull;
    let mut results: Vec<(Column, Arrow)> = Vec::new();
    for (left, right) in &mut join.on {
        let (Ok(one), Ok(other)) = (left.get_type(join.left.schema()), right.get_type(join.right.schema()))
        else {
            continue;
        };
        if let Expr::Column(column) = &*left
            && is_set_operation
            && one.is_numeric()
            && other.is_floating()
            && ![&other, &Arrow::Float64].contains(&&one)
        {
            results.push((column.clone(), other));
            continue;
        }
        for (key, own, other) in [(left, &one, &other), (right, &other, &one)] {
            if own.is_decimal() && other.is_floating() {
                *key = cast(std::mem::take(key), other.clone());
            }
        }
    }
    if results.is_empty() {
        return Ok(node);
    }
    join.left = converted(&join.left, &results)?;
    node.recompute_schema()
}

/// `rows` with `columns` in their new types. DISTINCT stays on top, because values may become equal.
fn converted(rows: &Arc<LogicalPlan>, columns: &[(Column, Arrow)]) -> DfResult<Arc<LogicalPlan>> {
    if let LogicalPlan::Distinct(Distinct::All(input)) = &**rows {
        return Ok(Arc::new(LogicalPlan::Distinct(Distinct::All(converted(input, columns)?))));
    }
    let convert = |own: Column| match columns.iter().find(|(column, _)| *column == own) {
        Some((_, float)) => {
            cast(Expr::Column(own.clone()), float.clone()).alias_qualified(own.relation, own.name)
        }
        None => Expr::Column(own),
    };
    let values = rows.schema().columns().into_iter().map(convert).collect();
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(values, Arc::clone(rows))?)))
}

/// Converts the columns of the inputs of a union.
pub(super) fn align_union(node: LogicalPlan) -> DfResult<LogicalPlan> {
    let LogicalPlan::Union(union) = &node else { return Ok(node) };
    let floats: Vec<Option<Arrow>> = (0..union.schema.fields().len())
        .map(|index| {
            let fields = union.inputs.iter().filter_map(|input| input.schema().fields().get(index));
            widest_float(fields.map(|field| field.data_type()))
        })
        .collect();
    let is_stale = union
        .schema
        .fields()
        .iter()
        .zip(&floats)
        .any(|(field, float)| float.is_some() && field.data_type().is_decimal());
    let aligned = node.rewrite_children(&mut |input| {
        let columns = input.schema().iter().zip(&floats).map(|((qualifier, field), float)| {
            let column = Expr::Column(Column::from((qualifier, field)));
            match float.clone().filter(|_| field.data_type().is_decimal()) {
                Some(float) => cast(column, float).alias_qualified(qualifier.cloned(), field.name()),
                None => column,
            }
        });
        let columns: Vec<Expr> = columns.collect();
        if columns.iter().all(|column| matches!(column, Expr::Column(_))) {
            return Ok(Transformed::no(input));
        }
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(input))?)))
    })?;
    match aligned.data {
        LogicalPlan::Union(union) if is_stale => {
            Union::try_new_with_loose_types(union.inputs).map(LogicalPlan::Union)
        }
        other => Ok(other),
    }
}
