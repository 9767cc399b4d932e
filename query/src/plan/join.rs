//! Plans joins. Inner, outer and anti joins are DataFusion's; ASOF, WINDOW and SEMI JOIN are merge joins.

mod condition;
mod merge;
mod pushdown;

use compute::error::from_datafusion;
use compute::expr::conjuncts;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, LogicalPlanBuilder};
use model::{Code, DurationLiteral, Error, Result};
use sql::ast::{Expr, JoinKind, Select, TableRef};

use crate::binder::scope::Scope;
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::from::From;

pub(super) use condition::check_where;
pub(super) use pushdown::push_into_join;

/// The largest JLIMIT.
const JLIMIT_MAX: usize = 1024;

/// A join without its inputs.
pub(super) struct JoinClause<'q> {
    pub(super) kind: JoinKind,
    pub(super) on: Option<&'q Expr>,
    pub(super) window_offset: Option<(DurationLiteral, DurationLiteral)>,
    pub(super) limit: Option<u64>,
}

impl JoinClause<'_> {
    fn check_options(&self) -> Result<()> {
        let invalid = |text| Err(Error::text(Code::InvalidOperation, text));
        match (is_window(self.kind), self.window_offset) {
            (true, None) => return invalid("WINDOW_OFFSET required for WINDOW join"),
            (false, Some(_)) => return invalid("WINDOW_OFFSET only supported for WINDOW join"),
            _ => {}
        }
        if self.limit.is_some() && !is_window(self.kind) && !is_asof(self.kind) {
            return invalid("JLIMIT only supported for ASOF/WINDOW join");
        }
        Ok(())
    }

    /// JLIMIT.
    fn matches_max(&self) -> Result<Option<usize>> {
        let checked = |limit| usize::try_from(limit).ok().filter(|limit| *limit <= JLIMIT_MAX);
        let error =
            || Error::text(Code::InvalidOperation, format!("JLIMIT must be between 0 and {JLIMIT_MAX}"));
        self.limit.map(|limit| checked(limit).ok_or_else(error)).transpose()
    }
}

fn is_asof(kind: JoinKind) -> bool {
    matches!(kind, JoinKind::LeftAsof | JoinKind::RightAsof)
}

fn is_window(kind: JoinKind) -> bool {
    matches!(kind, JoinKind::LeftWindow | JoinKind::RightWindow)
}

fn is_right(kind: JoinKind) -> bool {
    use JoinKind::{RightAnti, RightAsof, RightOuter, RightSemi, RightWindow};
    matches!(kind, RightOuter | RightSemi | RightAnti | RightAsof | RightWindow)
}

/// Rejects the clauses that a WINDOW JOIN excludes, because it groups by driving row.
pub(super) fn check_select(select: &Select) -> Result<()> {
    let has_groups =
        !select.group_by.is_empty() || !select.partition_by.is_empty() || select.window.is_some();
    if has_groups && matches!(&select.from, Some(TableRef::Join { kind, .. }) if is_window(*kind)) {
        let text = "WINDOW join cannot be used with GROUP BY, PARTITION BY or a window clause";
        return Err(Error::text(Code::InvalidOperation, text).hint("put the join into a subquery"));
    }
    Ok(())
}

/// Rejects nested joins unless all are inner joins, and subqueries in an ASOF or WINDOW JOIN.
pub(super) fn check_inputs(left: &TableRef, right: &TableRef, kind: JoinKind) -> Result<()> {
    for input in [left, right] {
        match input {
            TableRef::Join { kind: nested, .. } if kind != JoinKind::Inner || *nested != JoinKind::Inner => {
                return Err(Error::text(Code::JoinInput, "unsupported nested join type"));
            }
            TableRef::Subquery { .. } if is_asof(kind) || is_window(kind) => {
                return Err(Error::text(Code::JoinInput, "Only support ASOF/WINDOW join between tables"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Joins two planned inputs.
pub(super) fn plan_join(cx: &Context<'_>, left: From, right: From, clause: &JoinClause<'_>) -> Result<From> {
    let kind = clause.kind;
    clause.check_options()?;
    let mut scope = joined_scope(left.scope, right.scope, kind)?;
    let bind = |on| Binder::rows(&cx.bind, &scope, Clause::On).condition(on, true);
    let on = clause.on.map(bind).transpose()?;
    let lacks_time = !on.as_ref().is_some_and(|on| condition::has_time_equality(on, &scope));
    if lacks_time && kind != JoinKind::Inner && !is_asof(kind) && !is_window(kind) {
        return Err(condition::missing_time_equality(on.as_ref()));
    }
    let is_ordered = on.as_ref().is_some_and(|on| condition::has_ordered_equality(on, &scope));
    scope.is_semi_join = matches!(kind, JoinKind::LeftSemi | JoinKind::RightSemi);
    let join_type = match kind {
        JoinKind::LeftSemi if !is_ordered => JoinType::LeftSemi,
        JoinKind::RightSemi if !is_ordered => JoinType::RightSemi,
        JoinKind::Inner => JoinType::Inner,
        JoinKind::LeftOuter | JoinKind::LeftAnti => JoinType::Left,
        JoinKind::RightOuter | JoinKind::RightAnti => JoinType::Right,
        JoinKind::FullOuter => JoinType::Full,
        JoinKind::LeftSemi | JoinKind::LeftAsof | JoinKind::LeftWindow => {
            return merge::plan(cx, left.plan, right.plan, scope, clause, on.as_ref());
        }
        JoinKind::RightSemi | JoinKind::RightAsof | JoinKind::RightWindow => {
            return merge::plan(cx, right.plan, left.plan, scope, clause, on.as_ref());
        }
    };
    let mut plan = hash_join(cx, left.plan, right.plan, join_type, on.as_ref())?;
    if matches!(kind, JoinKind::LeftAnti | JoinKind::RightAnti) {
        // The other side's columns are selectable and NULL: an outer join without its matches.
        let (_, other) = merge::tables(&scope)?;
        plan = super::build::filter(plan, merge::timestamp(other)?.expr.is_null())?;
    }
    if scope.is_semi_join {
        // DataFusion's semi join has only the driving table's columns.
        scope = Scope { tables: scope.main_tables().to_vec(), driving: Some(0), ..Scope::default() };
    }
    let needs_time_equality = lacks_time || left.needs_time_equality || right.needs_time_equality;
    Ok(From { plan, scope, needs_time_equality, external: None })
}

fn joined_scope(left: Scope, right: Scope, kind: JoinKind) -> Result<Scope> {
    if left.driving.is_none() || right.driving.is_none() {
        return Err(Error::of(Code::JoinInput));
    }
    let driving = (kind != JoinKind::FullOuter).then_some(if is_right(kind) { left.tables.len() } else { 0 });
    let mut tables = left.tables;
    tables.extend(right.tables);
    for (index, table) in tables.iter().enumerate() {
        if table.alias.is_some() && tables.iter().take(index).any(|t| t.alias == table.alias) {
            return Err(Error::of(Code::DuplicateAlias));
        }
    }
    Ok(Scope { tables, driving, ..Scope::default() })
}

/// Without `on`, the optimizer takes the join keys from WHERE.
fn hash_join(
    cx: &Context<'_>,
    left: LogicalPlan,
    right: LogicalPlan,
    join_type: JoinType,
    on: Option<&DfExpr>,
) -> Result<LogicalPlan> {
    let left = LogicalPlanBuilder::from(left);
    let joined = match on {
        None => left.cross_join(right),
        Some(on) => {
            let (on, mut parts) = (cx.bounded(on), Vec::new());
            conjuncts(&on, &mut parts);
            left.join_on(right, join_type, parts.into_iter().cloned())
        }
    };
    joined.and_then(LogicalPlanBuilder::build).map_err(from_datafusion)
}
