//! What a question is about: which child of a super table, and which time. The same is asked of another device and another
//! hour again and again; set aside before planning, both are put into the scans of a plan that is there already.

use std::sync::Arc;

use datafusion::common::Column;
use model::{ColumnId, DataType, TableInfo, TableKind, TableUid, Version};

use crate::ast::{
    At, BinaryOp, Expr, ObjectName, OrderBy, Query, Select, SelectItem, SetExpr, TableRef, Window,
    WindowDuration,
};
use crate::operator::pushdown::time_range;
use crate::plan::expr::{Binder, Clause, walk};
use crate::plan::scope::{ColumnNames, Role, Scope, ScopeColumn, ScopeTable, SourceKind};
use crate::plan::types::Ty;
use crate::plan::{Context, Relations, Session};
use crate::source::{Relation, RelationKind, TimeRange};

/// What was set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct About {
    /// The one child that is read.
    pub(crate) child: Option<TableUid>,
    /// The time that conditions of WHERE leave.
    pub(crate) time: TimeRange,
}

impl About {
    /// Nothing.
    const ALL: Self = Self { child: None, time: TimeRange::ALL };

    /// Takes it out of a query and of what its names mean. Of queries that read more than one table, or show what they are
    /// about, nothing is taken.
    pub(crate) fn taken_from(query: &mut Query, relations: &mut Relations, session: &Session) -> Self {
        let Query { body: SetExpr::Select(select), order_by, .. } = query else { return Self::ALL };
        let [(_, relation)] = relations.known.as_slice() else { return Self::ALL };
        let relation = relation.clone();
        if !matches!(select.from, Some(TableRef::Table { .. })) || is_shown(select, order_by) {
            return Self::ALL;
        }
        let mut time = TimeRange::ALL;
        if let Some(times) = times_of(&relation, select)
            && let Some(filter) = select.filter.take()
        {
            let cx = Context::new(relations, session);
            let mut binder = Binder::rows(&cx, &times, Clause::Where);
            select.filter = without_time(filter, &mut binder, &mut time);
        }
        Self { child: anonymous_child(select, order_by, relations), time }
    }
}

/// Whether the result shows which time was asked for, or which tables there are whatever their time.
fn is_shown(select: &Select, order_by: &[OrderBy]) -> bool {
    let fits_to_time = matches!(
        select.window,
        Some(Window::NotBuilt(_) | Window::Interval { offset: Some(WindowDuration::Auto), .. })
    );
    let mut names_time = false;
    for expr in expressions(select, order_by) {
        walk(expr, &mut |part| {
            names_time |= matches!(part, Expr::Column { name, quoted: false, .. } if name.starts_with("_q"));
            !names_time
        });
    }
    fits_to_time || names_time || select.fill.is_some() || select.distinct || select.tags_only
}

/// A scope of nothing but the relation's time: what has a meaning there speaks of that.
fn times_of(relation: &Relation, select: &Select) -> Option<Scope> {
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
    Some(Scope { tables: vec![table], driving: Some(0) })
}

/// What is left of a condition when its bounds of time are in `time`.
fn without_time(condition: Expr, binder: &mut Binder<'_, '_>, time: &mut TimeRange) -> Option<Expr> {
    if let Expr::Binary { left, op: BinaryOp::And, right } = condition {
        let (left, right) = (without_time(*left, binder, time), without_time(*right, binder, time));
        return match (left, right) {
            (Some(left), Some(right)) => {
                Some(Expr::Binary { left: Box::new(left), op: BinaryOp::And, right: Box::new(right) })
            }
            (left, right) => left.or(right),
        };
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
        *time = time.intersect(bound.range);
        return None;
    }
    Some(condition)
}

/// Where one child is read, has any other of its super table mean the same: no name is left, in FROM or of the table, unless
/// expressions call it by that.
fn anonymous_child(select: &mut Select, order_by: &[OrderBy], relations: &mut Relations) -> Option<TableUid> {
    let [(named, relation)] = relations.known.as_mut_slice() else { return None };
    let RelationKind::Child { table, stable } = &relation.kind else { return None };
    let child = table.uid;
    let nobody = TableInfo {
        uid: TableUid(0),
        name: String::new(),
        kind: TableKind::Child { stable: stable.uid, tags: Arc::new([]) },
        create_time_ns: 0,
        created_at: Version(0),
        ttl_days: 0,
        comment: None,
    };
    relation.kind = RelationKind::Child { table: Arc::new(nobody), stable: Arc::clone(stable) };
    *named = ObjectName { database: None, name: String::new(), at: At::default() };
    let is_called = calls_tables(select, order_by);
    if let Some(TableRef::Table { name, alias }) = &mut select.from {
        let called = std::mem::replace(name, named.clone()).name;
        if alias.is_none() && is_called {
            *alias = Some(called);
        }
    }
    Some(child)
}

/// Whether a column or a wildcard says whose it is.
fn calls_tables(select: &Select, order_by: &[OrderBy]) -> bool {
    let mut found = select.items.iter().any(|item| matches!(item, SelectItem::QualifiedWildcard(_)));
    for expr in expressions(select, order_by) {
        walk(expr, &mut |part| {
            found |= matches!(part, Expr::Column { qualifier: Some(_), .. });
            !found
        });
    }
    found
}

/// The expressions of the select list, WHERE, the keys, HAVING and ORDER BY.
fn expressions<'q>(select: &'q Select, order_by: &'q [OrderBy]) -> impl Iterator<Item = &'q Expr> {
    let items = select.items.iter().filter_map(|item| match item {
        SelectItem::Expr { expr, .. } => Some(expr),
        SelectItem::Wildcard | SelectItem::QualifiedWildcard(_) => None,
    });
    let keys = select.partition_by.iter().map(|part| &part.expr).chain(&select.group_by);
    let exprs = items.chain(&select.filter).chain(keys).chain(&select.having);
    exprs.chain(order_by.iter().map(|by| &by.expr))
}
