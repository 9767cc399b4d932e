//! The intermediate state between planning FROM and WHERE and planning the rest of a SELECT.

use arrow_schema::DataType;
use compute::source::TimeRange;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan};
use sql::ast::{Expr, Limit, OrderBy, Select};

use crate::binder::items::Item;
use crate::binder::scope::{Role, Scope};
use crate::binder::visit::aggregate_calls;
use crate::plan::output::Planned;

/// A SELECT and its trailing clauses. `plan` produces the rows that pass WHERE.
pub(crate) struct SelectInput<'a> {
    pub(crate) select: &'a Select,
    pub(crate) order_by: &'a [OrderBy],
    pub(crate) limit: Option<Limit>,
    pub(crate) slimit: Option<Limit>,
    pub(crate) items: Vec<Item>,
    pub(crate) plan: LogicalPlan,
    pub(crate) scope: Scope,
    /// WHERE, bound, without its conditions on COUNTER_EVENT.
    pub(crate) filter: Option<DfExpr>,
    /// Of the stored times.
    pub(crate) range: TimeRange,
    /// How much earlier the SELECT [reads its rows](super::step_times). Its expressions and INTERVAL already do.
    pub(crate) shift_ticks: i64,
    /// The query of EXTERNAL_WINDOW.
    pub(crate) external: Option<Planned>,
}

impl SelectInput<'_> {
    /// The expressions of PARTITION BY and GROUP BY.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Expr> {
        self.select.partition_by.iter().map(|part| &part.expr).chain(&self.select.group_by)
    }

    /// The aggregate calls of the select list, HAVING and ORDER BY, each as often as it is written.
    pub(super) fn aggregate_calls(&self) -> Vec<Expr> {
        let exprs = self.items.iter().filter_map(Item::expr).chain(&self.select.having);
        aggregate_calls(exprs.chain(self.order_by.iter().map(|by| &by.expr)))
    }

    /// The table name before its cast to text, if `key` is that cast. Operators compare it at a fraction of the cost.
    pub(super) fn stored_table_name<'e>(&self, key: &'e DfExpr) -> Option<&'e DfExpr> {
        let DfExpr::Cast(cast) = key else { return None };
        let is_name = self.scope.role(cast.expr.try_as_col()?) == Some(Role::Tbname);
        (is_name && *cast.field.data_type() == DataType::Utf8).then_some(cast.expr.as_ref())
    }
}
