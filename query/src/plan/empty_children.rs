//! Makes COUNT grouped by tags report 0 for child tables without rows, by adding a placeholder row per child.

use compute::error::from_datafusion;
use compute::expr::{all_of, conjuncts};
use compute::operator::scan::Reading;
use compute::tree::Tree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, ScalarValue};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, cast, lit};
use model::Result;
use sql::ast::TableRef;

use crate::binder::clauses::bind_key;
use crate::binder::scope::{Role, Scope, ScopeColumn, ScopeTable, SourceKind};
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::from::relation_table;
use crate::plan::input::SelectInput;

/// Adds the placeholder rows to `input` if it groups a super table by tags only. Returns a column that is true on
/// real rows and NULL on placeholders.
pub(super) fn add_placeholders(cx: &Context<'_>, input: &mut SelectInput<'_>) -> Result<Option<DfExpr>> {
    let Some(TableRef::Table { name, .. }) = &input.select.from else { return Ok(None) };
    if !groups_by_tags(cx, input)? {
        return Ok(None);
    }
    let number = cx.unique();
    let (provider, children) = relation_table(cx, cx.relations.get(name)?, number, Reading::Children)?;
    let mut list = LogicalPlanBuilder::scan(format!("r{number}"), provider_as_source(provider), None)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)?;
    if let Some(filter) = &input.filter
        && let Some(condition) = tag_condition(filter, &input.scope, &children)?
    {
        list = cx.filter(list, &condition)?;
    }
    union_with_children(input, list, &children, number).map(Some)
}

fn groups_by_tags(cx: &Context<'_>, input: &SelectInput<'_>) -> Result<bool> {
    let scope = &input.scope;
    if !matches!(scope.tables.as_slice(), [table] if table.kind == SourceKind::Stable) {
        return Ok(false);
    }
    for expr in input.keys() {
        let key = bind_key(&cx.bind, scope, expr, &input.items, &[])?.expr;
        if key.is_volatile() || key.column_refs().iter().any(|c| scope.role(c) == Some(Role::Data)) {
            return Ok(false);
        }
    }
    Ok(input.keys().next().is_some())
}

/// The conjuncts of `filter` that use only tags and the table name, rewritten for the list of children.
fn tag_condition(filter: &DfExpr, scope: &Scope, children: &ScopeTable) -> Result<Option<DfExpr>> {
    let mut parts = Vec::new();
    conjuncts(filter, &mut parts);
    parts.retain(|part| {
        let refs = part.column_refs();
        !refs.is_empty() && refs.iter().all(|c| matches!(scope.role(c), Some(Role::Tag | Role::Tbname)))
    });
    let mut rename = |expr: DfExpr| {
        let column = expr.try_as_col().and_then(|column| scope.columns().find(|c| c.column == *column));
        Ok(match column.and_then(|column| child_column(children, column)) {
            Some(child) => Transformed::yes(DfExpr::Column(child)),
            None => Transformed::no(expr),
        })
    };
    let condition = all_of(parts.into_iter().cloned().collect());
    condition.map(|condition| condition.rewrite_up(&mut rename).data().map_err(from_datafusion)).transpose()
}

/// Replaces the plan and scope of `input` with their union with `list`. Returns the column that marks real rows.
fn union_with_children(
    input: &mut SelectInput<'_>,
    list: LogicalPlan,
    children: &ScopeTable,
    number: usize,
) -> Result<DfExpr> {
    let (mut rows, mut placeholders) = (Vec::new(), Vec::new());
    for column in input.scope.tables.iter_mut().flat_map(|table| &mut table.columns) {
        let name = format!("m{number}_{}", rows.len());
        rows.push(union_column(column.column.clone(), column.role).alias(&name));
        let value = match child_column(children, column) {
            Some(child) => union_column(child, column.role),
            None => lit(ScalarValue::try_from(&column.ty.arrow()).map_err(from_datafusion)?),
        };
        placeholders.push(value.alias(&name));
        column.column = Column::new_unqualified(name);
    }
    let live = format!("live{number}");
    rows.push(lit(true).alias(&live));
    placeholders.push(lit(ScalarValue::Boolean(None)).alias(&live));
    input.plan = LogicalPlanBuilder::from(build::project(input.plan.clone(), rows)?)
        .union(build::project(list, placeholders)?)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)?;
    Ok(DfExpr::Column(Column::new_unqualified(live)))
}

/// The counterpart of `column` in the list of children. Data columns have none.
fn child_column(children: &ScopeTable, column: &ScopeColumn) -> Option<Column> {
    let same = children.columns.iter().find(|c| c.role == column.role && c.name == column.name)?;
    Some(same.column.clone())
}

/// Casts the table name to text, so that both branches of the union have the same type.
fn union_column(column: Column, role: Role) -> DfExpr {
    let column = DfExpr::Column(column);
    if role == Role::Tbname { cast(column, arrow_schema::DataType::Utf8) } else { column }
}
