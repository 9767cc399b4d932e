//! Parameterization of the dialect's queries for the plan cache.
//!
//! Applications repeat one query for many devices and time ranges. The child tables and the time range are taken out
//! before planning and bound to the scans of the cached plan afterwards.

use std::sync::Arc;

use compute::expr::Ty;
use compute::operator::pushdown::time_range;
use compute::operator::scan::ScanParameters;
use compute::session::Session;
use compute::source::{Relation, RelationKind, Relations, TimeRange};
use datafusion::common::Column;
use model::{ColumnId, DataType, StableInfo, TableInfo, TableKind, TableUid, Value, Version};
use sql::ast::{
    At, BinaryOp, Expr, ObjectName, OrderBy, Query, Select, SelectItem, SetExpr, TableRef, Window,
    WindowDuration,
};

use crate::binder::scope::{ColumnNames, Role, Scope, ScopeColumn, ScopeTable, SourceKind};
use crate::binder::visit::any;
use crate::binder::{BindContext, Binder, Clause};
use crate::plan::step_times::shifts_rows;

/// Removes the parameters from `query` and `relations` and returns them. Only single-table queries have any.
/// `query` must have no subquery outside FROM.
pub(crate) fn parameterize(
    query: &mut Query,
    relations: &mut Relations,
    session: &Session,
) -> ScanParameters {
    let Query { body: SetExpr::Select(select), order_by, .. } = query else { return ScanParameters::NONE };
    let [(_, relation)] = relations.known.as_slice() else { return ScanParameters::NONE };
    let relation = relation.clone();
    if !matches!(select.from, Some(TableRef::Table { .. })) || plan_depends_on_range(select, order_by) {
        return ScanParameters::NONE;
    }
    let (mut time, shift_ticks) = (TimeRange::ALL, i64::from(shifts_rows(select, order_by)));
    if let Some(times) = timestamp_scope(&relation, select)
        && let Some(filter) = select.filter.take()
    {
        let cx = BindContext::new(session);
        let mut binder = Binder::rows(&cx, &times, Clause::Where);
        select.filter = extract_time_range(filter, &mut binder, shift_ticks, &mut time);
    }
    let mut names = None;
    if matches!(relation.kind, RelationKind::Stable(_)) {
        select.filter = select.filter.take().and_then(|filter| extract_names(filter, &mut names));
    }
    ScanParameters { child: extract_child(select, order_by, relations), names, tags: Vec::new(), time }
}

/// Moves the first `tbname = '..'` or `tbname IN ('..', ..)` that `condition` requires into `names`, and returns the rest.
fn extract_names(condition: Expr, names: &mut Option<Vec<String>>) -> Option<Expr> {
    if names.is_some() {
        return Some(condition);
    }
    let (column, values) = match &condition {
        Expr::Binary { left, op: BinaryOp::Eq, right } => (left, std::slice::from_ref(&**right)),
        Expr::InList { expr, negated: false, list } => (expr, list.as_slice()),
        _ => {
            let Expr::Binary { left, op: BinaryOp::And, right } = condition else { return Some(condition) };
            return both(extract_names(*left, names), extract_names(*right, names));
        }
    };
    if matches!(&**column, Expr::Column { qualifier: None, name, quoted: false, .. } if name == "tbname") {
        let text = |value: &Expr| match value {
            Expr::Literal(Value::Text(name)) => Some(name.clone()),
            _ => None,
        };
        *names = values.iter().map(text).collect();
    }
    names.is_none().then_some(condition)
}

fn both(left: Option<Expr>, right: Option<Expr>) -> Option<Expr> {
    match (left, right) {
        (Some(left), Some(right)) => {
            Some(Expr::Binary { left: Box::new(left), op: BinaryOp::And, right: Box::new(right) })
        }
        (left, right) => left.or(right),
    }
}

/// Whether the time range affects more of the plan than its scans.
fn plan_depends_on_range(select: &Select, order_by: &[OrderBy]) -> bool {
    let fits_to_time =
        matches!(select.window, Some(Window::Interval { offset: Some(WindowDuration::Auto), .. }));
    let reads_range = |part: &Expr| match part {
        Expr::Column { name, quoted: false, .. } => name.starts_with("_q"),
        // These interpolate at the edges of windows.
        Expr::Function { name, .. } => select.window.is_some() && matches!(name.as_str(), "twa" | "elapsed"),
        _ => false,
    };
    fits_to_time
        || select.fill.is_some()
        || select.interp.is_some()
        || select.distinct
        || select.tags_only
        || expressions(select, order_by).any(|expr| any(expr, reads_range))
}

/// A scope with only the primary timestamp, so that conditions on other columns fail to bind.
fn timestamp_scope(relation: &Relation, select: &Select) -> Option<Scope> {
    let time = relation.schema()?.columns.first().filter(|column| column.id == ColumnId::TIMESTAMP)?;
    let Some(TableRef::Table { name, alias }) = &select.from else { return None };
    let precision = relation.database.options.precision;
    let column = ScopeColumn {
        name: time.name.as_str().into(),
        column: Column::new_unqualified(time.name.clone()),
        ty: Ty::of(DataType::Timestamp, precision),
        role: Role::Data,
        nameless: false,
    };
    let table = ScopeTable {
        alias: Some(alias.as_ref().unwrap_or(&name.name).as_str().into()),
        kind: SourceKind::Normal,
        columns: vec![column],
        timeline: Some(0),
        key: None,
        ordered: true,
        precision,
        names: ColumnNames::default(),
    };
    Some(Scope { tables: vec![table], driving: Some(0), ..Scope::default() })
}

/// Moves the time bounds of `condition` into `time` and returns the rest. The SELECT reads its rows `shift_ticks` earlier.
fn extract_time_range(
    condition: Expr,
    binder: &mut Binder<'_, '_>,
    shift_ticks: i64,
    time: &mut TimeRange,
) -> Option<Expr> {
    if let Expr::Binary { left, op: BinaryOp::And, right } = condition {
        let left = extract_time_range(*left, binder, shift_ticks, time);
        return both(left, extract_time_range(*right, binder, shift_ticks, time));
    }
    let is_simple = match &condition {
        Expr::Binary { left, right, .. } => {
            [left, right].iter().any(|side| matches!(***side, Expr::Column { .. }))
        }
        Expr::Between { expr, .. } => matches!(**expr, Expr::Column { .. }),
        _ => false,
    };
    let name = binder.scope.timeline(None).map(|column| column.column.name.clone());
    if is_simple
        && let Some(name) = name
        && let Ok(bound) = binder.condition(&condition, true)
        && let Some(bound) = time_range(&bound, &name)
        && bound.exact
    {
        let is_equality = matches!(condition, Expr::Binary { op: BinaryOp::Eq, .. });
        *time = time.intersect(bound.range.shifted(if is_equality { 0 } else { shift_ticks }));
        return None;
    }
    Some(condition)
}

/// Replaces the child table with a nameless placeholder and returns its uid. The name stays as an alias if
/// expressions use it as a qualifier.
fn extract_child(select: &mut Select, order_by: &[OrderBy], relations: &mut Relations) -> Option<TableUid> {
    let [(named, relation)] = relations.known.as_mut_slice() else { return None };
    let RelationKind::Child { table, stable } = &relation.kind else { return None };
    let child = table.uid;
    relation.kind = placeholder_child(TableUid(0), stable);
    *named = ObjectName { database: None, name: String::new(), at: At::default() };
    let is_qualified = has_qualifiers(select, order_by);
    if let Some(TableRef::Table { name, alias }) = &mut select.from {
        let original = std::mem::replace(name, named.clone()).name;
        if alias.is_none() && is_qualified {
            *alias = Some(original);
        }
    }
    Some(child)
}

/// A child of `stable` without a name and tags.
pub(super) fn placeholder_child(uid: TableUid, stable: &Arc<StableInfo>) -> RelationKind {
    let table = TableInfo {
        uid,
        name: String::new(),
        kind: TableKind::Child { stable: stable.uid, tags: Arc::new([]) },
        create_time_ns: 0,
        created_at: Version(0),
        ttl_days: 0,
        comment: None,
    };
    RelationKind::Child { table: Arc::new(table), stable: Arc::clone(stable) }
}

/// Whether a column or wildcard is qualified with a table name.
fn has_qualifiers(select: &Select, order_by: &[OrderBy]) -> bool {
    let is_qualified = |part: &Expr| matches!(part, Expr::Column { qualifier: Some(_), .. });
    select.items.iter().any(|item| matches!(item, SelectItem::QualifiedWildcard(_)))
        || expressions(select, order_by).any(|expr| any(expr, is_qualified))
}

fn expressions<'q>(select: &'q Select, order_by: &'q [OrderBy]) -> impl Iterator<Item = &'q Expr> {
    select.expressions().into_iter().chain(order_by.iter().map(|by| &by.expr))
}
