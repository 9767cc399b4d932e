//! Where a decimal meets a float, the decimal is converted, and so is a date that meets an instant.
//!
//! DataFusion would convert the float, and round or overflow. It would drop the zone of the instant.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::tree::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, NullEquality, Result as DfResult};
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable as _, JoinType, LogicalPlan, Projection, Union, cast,
};

use super::operands::common_type_groups;
use super::types::is_instant;

/// The widest float or an instant among `types`.
pub(super) fn preferred<'t>(types: impl Iterator<Item = &'t Arrow>) -> Option<Arrow> {
    types
        .filter(|data_type| data_type.is_floating() || is_instant(data_type))
        .max_by_key(|data_type| data_type.primitive_width())
        .cloned()
}

/// Whether a value of the type `own` is converted where it meets `other`.
pub(super) fn gives_way(own: &Arrow, other: &Arrow) -> bool {
    (own.is_decimal() && other.is_floating()) || (*own == Arrow::Date32 && is_instant(other))
}

/// Converts the operands of `expr` that need a common type. Runs before type coercion.
pub(super) fn align(expr: &mut Expr, schema: &DFSchema) {
    for operands in common_type_groups(expr) {
        let types: Vec<Arrow> =
            operands.iter().map(|operand| operand.get_type(schema).unwrap_or(Arrow::Null)).collect();
        let Some(to) = preferred(types.iter()) else { continue };
        for (operand, _) in operands.into_iter().zip(&types).filter(|(_, own)| gives_way(own, &to)) {
            *operand = cast(std::mem::take(operand), to.clone());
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
        let widens = one.is_numeric() && other.is_floating() && ![&other, &Arrow::Float64].contains(&&one);
        if let Expr::Column(column) = &*left
            && is_set_operation
            && (widens || gives_way(&one, &other))
        {
            results.push((column.clone(), other));
            continue;
        }
        if let (Expr::Column(column), Arrow::Timestamp(unit, None), Arrow::Timestamp(_, zone @ Some(_))) =
            (&*left, &one, &other)
            && is_set_operation
        {
            results.push((column.clone(), Arrow::Timestamp(*unit, zone.clone())));
            continue;
        }
        for (key, own, other) in [(left, &one, &other), (right, &other, &one)] {
            if gives_way(own, other) {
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
        Some((_, to)) => cast(Expr::Column(own.clone()), to.clone()).alias_qualified(own.relation, own.name),
        None => Expr::Column(own),
    };
    let values = rows.schema().columns().into_iter().map(convert).collect();
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(values, Arc::clone(rows))?)))
}

/// Converts the columns of the inputs of a union.
pub(super) fn align_union(node: LogicalPlan) -> DfResult<LogicalPlan> {
    let LogicalPlan::Union(union) = &node else { return Ok(node) };
    let targets: Vec<Option<Arrow>> = (0..union.schema.fields().len())
        .map(|index| {
            let fields = union.inputs.iter().filter_map(|input| input.schema().fields().get(index));
            preferred(fields.map(|field| field.data_type()))
        })
        .collect();
    let is_stale = union
        .schema
        .fields()
        .iter()
        .zip(&targets)
        .any(|(field, to)| to.as_ref().is_some_and(|to| gives_way(field.data_type(), to)));
    let aligned = node.rewrite_children(&mut |input| {
        let columns = input.schema().iter().zip(&targets).map(|((qualifier, field), to)| {
            let column = Expr::Column(Column::from((qualifier, field)));
            match to.clone().filter(|to| gives_way(field.data_type(), to)) {
                Some(to) => cast(column, to).alias_qualified(qualifier.cloned(), field.name()),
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
