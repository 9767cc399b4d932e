//! A step belongs to the instant before its reading. So a SELECT with CONSUMPTION or INCREASE reads each row one tick
//! earlier: in INTERVAL, external windows, functions of the time and time ranges.
//!
//! This module writes that into a SELECT of the dialect. The bare time, equality, joins and the arguments of counter
//! functions keep the stored time.

use compute::function::counter::{CounterFunction, shifts_times};
use compute::function::is_non_scalar;
use compute::operator::pushdown::time_range;
use datafusion::common::Column;
use model::Value;
use sql::ast::{BinaryOp, Expr, OrderBy, Select, Window};

use crate::binder::scope::{Scope, ScopeTable};
use crate::binder::visit::{any, walk};
use crate::binder::{BindContext, Binder, Clause};

/// Whether `select` reads each row one tick earlier.
#[must_use]
pub fn shifts_rows(select: &Select, order_by: &[OrderBy]) -> bool {
    let is_call = |part: &Expr| matches!(part, Expr::Function { name, .. } if shifts_times(name));
    let mut exprs = select.expressions().into_iter().chain(order_by.iter().map(|by| &by.expr));
    !select.keeps_times && exprs.any(|expr| any(expr, is_call))
}

/// A SELECT that [shifts its rows](shifts_rows), in terms of the stored time. `others` are changed to match: they are
/// expressions over its rows or groups, such as those of ORDER BY. An external window is left to the caller.
pub(crate) fn with_stored_times(
    cx: &BindContext<'_>,
    scope: &Scope,
    select: &Select,
    others: Vec<&mut Expr>,
) -> Select {
    let mut select = Select { keeps_times: true, ..select.clone() };
    if let Some(Window::Interval { closes_right, .. }) = &mut select.window {
        *closes_right = true;
    }
    let exprs = Vec::from_iter(select.expressions_mut().into_iter().chain(others));
    if let Some(shift) = Shift::new(cx, scope, &exprs) {
        exprs.into_iter().for_each(|expr| shift.apply(expr));
    }
    select
}

struct Shift<'a, 'c> {
    cx: &'a BindContext<'c>,
    scope: &'a Scope,
    /// The table of the counters.
    table: &'a ScopeTable,
    time: &'a Column,
}

impl<'a, 'c> Shift<'a, 'c> {
    /// `None` if the counters have no time, for which they are refused later.
    fn new(cx: &'a BindContext<'c>, scope: &'a Scope, exprs: &[&mut Expr]) -> Option<Self> {
        let mut read = Vec::new();
        for expr in exprs {
            walk(expr, &mut |part| {
                if let Expr::Function { name, args, .. } = part
                    && shifts_times(name)
                {
                    read.extend(args.iter().flat_map(|arg| columns_of(cx, scope, arg)));
                }
                true
            });
        }
        let table = scope.tables.iter().find(|table| read.iter().all(|column| has_column(table, column)))?;
        Some(Self { cx, scope, table, time: &table.columns.get(table.timeline?)?.column })
    }

    fn apply(&self, expr: &mut Expr) {
        use BinaryOp::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let is_comparison = matches!(
            expr,
            Expr::Between { .. } | Expr::Binary { op: Eq | NotEq | Lt | LtEq | Gt | GtEq, .. }
        );
        if is_comparison && self.reads_other_table(expr) {
            return;
        }
        let keeps_time = match &*expr {
            // A subquery is found by its text, and has been planned.
            Expr::Subquery { .. } => return,
            Expr::Function { name, .. } if CounterFunction::named(name).is_some() => return,
            Expr::Function { name, .. } => is_non_scalar(name),
            Expr::Binary { op, .. } => matches!(op, Eq | NotEq),
            Expr::InList { .. }
            | Expr::IsNull { .. }
            | Expr::Case { .. }
            | Expr::Distinct(_)
            | Expr::Over { .. } => true,
            _ => false,
        };
        if is_comparison
            && !keeps_time
            && let Some(bounds) = self.shifted_range(expr)
        {
            *expr = bounds;
            return;
        }
        for operand in expr.operands_mut() {
            if !self.is_time(operand) {
                self.apply(operand);
            } else if !keeps_time {
                *operand = binary(operand.clone(), BinaryOp::Minus, Expr::Literal(Value::Int(1)));
            }
        }
    }

    /// The bounds on the stored time, if `comparison` is a range of the time between constants. Scans and FILL read them.
    fn shifted_range(&self, comparison: &mut Expr) -> Option<Expr> {
        let time = comparison.operands_mut().into_iter().find(|operand| self.is_time(operand))?.clone();
        let condition = Binder::rows(self.cx, self.scope, Clause::Where).condition(comparison, true).ok()?;
        let range = time_range(&condition, &self.time.name).filter(|bound| bound.exact)?.range.shifted(1);
        let ends =
            [(BinaryOp::GtEq, range.first, i64::MIN), (BinaryOp::LtEq, range.last_inclusive, i64::MAX)];
        ends.into_iter()
            .filter(|(_, ticks, unbounded)| ticks != unbounded)
            .map(|(op, ticks, _)| binary(time.clone(), op, Expr::Literal(Value::Int(ticks))))
            .reduce(|first, last| binary(first, BinaryOp::And, last))
    }

    fn is_time(&self, expr: &Expr) -> bool {
        let bind = || Binder::rows(self.cx, self.scope, Clause::Where).value(expr);
        matches!(expr, Expr::Column { .. })
            && bind().is_ok_and(|value| value.expr.try_as_col() == Some(self.time))
    }

    fn reads_other_table(&self, expr: &Expr) -> bool {
        self.scope.tables.len() > 1
            && columns_of(self.cx, self.scope, expr).iter().any(|column| !has_column(self.table, column))
    }
}

/// The columns of `scope` that `expr` names.
fn columns_of(cx: &BindContext<'_>, scope: &Scope, expr: &Expr) -> Vec<Column> {
    let mut columns = Vec::new();
    walk(expr, &mut |part| {
        if matches!(part, Expr::Column { .. })
            && let Ok(value) = Binder::rows(cx, scope, Clause::Where).value(part)
        {
            columns.extend(value.expr.column_refs().into_iter().cloned());
        }
        true
    });
    columns
}

fn has_column(table: &ScopeTable, column: &Column) -> bool {
    table.columns.iter().any(|own| own.column == *column)
}

fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right) }
}
