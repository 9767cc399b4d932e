//! The intermediate state between planning FROM and WHERE and planning the rest of a SELECT.

use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan};

use crate::ast::{Expr, Limit, OrderBy, Select};
use crate::binder::items::Item;
use crate::binder::scope::Scope;
use crate::plan::output::Planned;
use crate::source::TimeRange;

/// A SELECT and its trailing clauses. `plan` produces the rows that pass WHERE.
pub(crate) struct SelectInput<'a> {
    pub(crate) select: &'a Select,
    pub(crate) order_by: &'a [OrderBy],
    pub(crate) limit: Option<Limit>,
    pub(crate) slimit: Option<Limit>,
    pub(crate) items: Vec<Item>,
    pub(crate) plan: LogicalPlan,
    pub(crate) scope: Scope,
    /// WHERE, bound.
    pub(crate) filter: Option<DfExpr>,
    pub(crate) range: TimeRange,
    /// The query of EXTERNAL_WINDOW.
    pub(crate) external: Option<Planned>,
}

impl SelectInput<'_> {
    /// The expressions of PARTITION BY and GROUP BY.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Expr> {
        self.select.partition_by.iter().map(|part| &part.expr).chain(&self.select.group_by)
    }
}
