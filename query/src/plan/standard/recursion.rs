//! Gives the columns of a recursive query the types that hold the values of both of its parts.
//!
//! DataFusion converts the recursive part to the types of the first, so `100.0` times `1.05` would keep one digit. Such
//! a query is planned again, with casts in its first part.

use std::ops::ControlFlow;

use arrow_schema::DataType as Arrow;
use compute::tree::PlanTree as _;
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use model::{DECIMAL_DIGITS_MAX, Error, Result};
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    DataType, ExactNumberInfo, LimitClause, Offset, OffsetRows, Query, SelectItem, SetExpr, SetOperator,
    TimezoneInfo,
};

use super::names::folded;
use super::syntax_nodes::{cast, number, take};
use super::types::NUMERIC_SCALE;

/// Prepares a query of WITH RECURSIVE. `is_recursive` says whether it reads itself.
pub(super) fn prepare(query: &mut Query, is_recursive: bool) -> Result<()> {
    let has_clauses = query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some();
    let SetExpr::SetOperation { op: SetOperator::Union, right, .. } = &mut *query.body else { return Ok(()) };
    if !is_recursive {
        // DataFusion would drop the clauses around the UNION.
        *query = query_of(SetExpr::Query(Box::new(query.clone())));
    } else if has_clauses {
        let error = Error::not_supported("ORDER BY, LIMIT or OFFSET in a recursive query");
        return Err(error.hint("put the clause into the query that reads it"));
    } else {
        // The operator of OFFSET 0 keeps the part's own types apart from the casts that DataFusion adds.
        let offset = Some(Offset { value: number(0), rows: OffsetRows::None });
        let limit_clause = Some(LimitClause::LimitOffset { limit: None, offset, limit_by: Vec::new() });
        **right = SetExpr::Query(Box::new(Query { limit_clause, ..query_of((**right).clone()) }));
    }
    Ok(())
}

fn query_of(body: SetExpr) -> Query {
    Query {
        with: None,
        body: Box::new(body),
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators: Vec::new(),
    }
}

/// Adds casts to `tree` for the columns that are too narrow in `plan`. Returns whether there were any.
pub(super) fn widen(plan: &LogicalPlan, tree: &mut Query) -> DfResult<bool> {
    let mut casts = Casts(Vec::new());
    plan.walk_with_subqueries(&mut |node| {
        let LogicalPlan::RecursiveQuery(query) = node else { return Ok(TreeNodeRecursion::Continue) };
        let mut step = &*query.recursive_term;
        while let LogicalPlan::Projection(projection) = step {
            step = &projection.input;
        }
        let fields = query.static_term.schema().fields().iter().zip(step.schema().fields());
        let types: Vec<_> = fields.map(|(first, next)| wider(first.data_type(), next.data_type())).collect();
        if types.iter().any(Option::is_some) {
            casts.0.push((query.name.clone(), types));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    // The hook never fails.
    Ok(!casts.0.is_empty() && visit_mut(NodeMut::Query(tree), &mut casts).is_ok())
}

/// `None` if the type `first` is wide enough for `next`, or cannot grow.
fn wider(first: &Arrow, next: &Arrow) -> Option<DataType> {
    let numeric = |scale: i8| {
        DataType::Numeric(ExactNumberInfo::PrecisionAndScale(DECIMAL_DIGITS_MAX.into(), scale.into()))
    };
    Some(match (first, next) {
        (Arrow::Float64, _) | (Arrow::Float32, Arrow::Float32) => return None,
        _ if first.is_numeric() && next.is_floating() => DataType::DoublePrecision,
        (_, Arrow::Decimal128(_, scale @ 1..)) if first.is_integer() => numeric(NUMERIC_SCALE.min(*scale)),
        // The digits after the point grow with each step.
        (Arrow::Decimal128(DECIMAL_DIGITS_MAX, own), Arrow::Decimal128(_, scale)) => {
            (*own < NUMERIC_SCALE.min(*scale)).then(|| numeric(NUMERIC_SCALE))?
        }
        (Arrow::Decimal128(digits, own), Arrow::Decimal128(more, scale)) if more > digits || scale > own => {
            numeric(NUMERIC_SCALE.min(*scale).max(*own))
        }
        (Arrow::Decimal128(..DECIMAL_DIGITS_MAX, own), _) if next.is_integer() => numeric(*own),
        (Arrow::Date32, Arrow::Timestamp(_, None)) => DataType::Timestamp(None, TimezoneInfo::None),
        (Arrow::Date32, Arrow::Timestamp(..)) => DataType::Timestamp(None, TimezoneInfo::Tz),
        _ => return None,
    })
}

/// The new types of the columns of WITH queries, whose names are unique.
struct Casts(Vec<(String, Vec<Option<DataType>>)>);

impl VisitorMut for Casts {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            if let Some((_, types)) = self.0.iter().find(|(name, _)| *name == folded(&cte.alias.name)) {
                cast_first_part(&mut cte.query.body, types);
            }
        }
        ControlFlow::Continue(())
    }
}

fn cast_first_part(body: &mut SetExpr, types: &[Option<DataType>]) {
    let rows: Vec<Vec<_>> = match body {
        SetExpr::SetOperation { left, .. } => return cast_first_part(left, types),
        SetExpr::Query(query) => return cast_first_part(&mut query.body, types),
        SetExpr::Values(values) => {
            values.rows.iter_mut().map(|row| row.content.iter_mut().collect()).collect()
        }
        SetExpr::Select(select) => {
            let values = select.projection.iter_mut().filter_map(|item| match item {
                SelectItem::ExprWithAlias { expr, .. } => Some(expr),
                _ => None,
            });
            vec![values.collect()]
        }
        _ => return,
    };
    for (value, data_type) in rows.into_iter().flat_map(|row| row.into_iter().zip(types)) {
        if let Some(data_type) = data_type {
            *value = cast(take(value), data_type.clone());
        }
    }
}
