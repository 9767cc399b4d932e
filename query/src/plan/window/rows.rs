//! The input of the window operators: the columns that the query uses, sorted by partition and time.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use compute::error::from_datafusion;
use compute::expr::Typed;
use compute::operator::node::{Operator, OperatorNode};
use datafusion::common::Column;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan};
use model::{Error, Result};
use sql::ast::Expr;

use super::output_exprs;
use crate::binder::groups::Groups;
use crate::binder::items::ItemSource;
use crate::binder::visit::walk;
use crate::binder::{Binder, Clause};
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::input::SelectInput;

/// A projection under construction. Operators refer to its columns by index.
pub(super) struct SortedRows {
    /// Each expression and the column that it becomes.
    pub(super) columns: Vec<(DfExpr, Column)>,
    indices: HashMap<DfExpr, usize>,
    pub(super) keys: Vec<usize>,
    pub(super) time: usize,
    /// The composite key, which orders rows of equal time.
    pub(super) tie: Option<usize>,
    id: usize,
}

impl SortedRows {
    pub(super) fn new(
        cx: &Context<'_>,
        input: &SelectInput<'_>,
        groups: &Groups,
        time: &Typed,
    ) -> Result<Self> {
        let (columns, indices, keys) = (Vec::new(), HashMap::new(), Vec::new());
        let mut rows = Self { columns, indices, keys, time: 0, tie: None, id: cx.unique() };
        rows.time = rows.add(time.expr.clone());
        rows.tie = input.scope.key_beside(&time.expr).map(|key| rows.add(key));
        for key in &groups.keys {
            // The aggregation evaluates the key again, and must get the same value.
            if key.row.expr.is_volatile() {
                let feature = "RAND or a subquery in a partition key of a query that needs time order";
                return Err(Error::not_supported(feature).hint("compute the key in a subquery in FROM"));
            }
            let name = input.stored_table_name(&key.row.expr).cloned();
            let index = rows.add(name.unwrap_or_else(|| key.row.as_key()));
            if !rows.keys.contains(&index) {
                rows.keys.push(index);
            }
        }
        let used = used_columns(cx, input, groups);
        for column in input.plan.schema().columns().into_iter().filter(|column| used.contains(column)) {
            rows.add(DfExpr::Column(column));
        }
        Ok(rows)
    }

    /// Adds a column unless it is there already, and returns its index.
    pub(super) fn add(&mut self, expr: DfExpr) -> usize {
        let next = self.columns.len();
        let index = *self.indices.entry(expr.clone()).or_insert(next);
        if index == next {
            let column = match &expr {
                DfExpr::Column(column) => column.clone(),
                _ => Column::new_unqualified(format!("window_input{}_{index}", self.id)),
            };
            self.columns.push((expr, column));
        }
        index
    }

    /// The projected column at `index`.
    pub(super) fn column(&self, index: usize) -> Result<DfExpr> {
        let column = self.columns.get(index).map(|(_, column)| DfExpr::Column(column.clone()));
        column.ok_or_else(|| Error::internal(format_args!("missing window input: index={index}")))
    }

    pub(super) fn project(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let exprs = self.columns.iter().map(|(expr, column)| match expr {
            DfExpr::Column(_) => expr.clone(),
            _ => expr.clone().alias(&column.name),
        });
        build::project(plan, exprs.collect())
    }

    /// Runs `operator` over `plan`, which is the projection or the output of an earlier call.
    pub(super) fn run(&self, plan: LogicalPlan, operator: impl Operator + 'static) -> Result<LogicalPlan> {
        // The earlier operator keeps partitions together. A sort would only put them in order.
        if matches!(plan, LogicalPlan::Extension(_)) {
            return OperatorNode::plan(plan, Vec::new(), Arc::new(operator)).map_err(from_datafusion);
        }
        let time = Some(self.time).into_iter().chain(self.tie).filter(|index| !self.keys.contains(index));
        let sort =
            self.keys.iter().copied().chain(time).map(|index| Ok(self.column(index)?.sort(true, true)));
        OperatorNode::plan(plan, sort.collect::<Result<_>>()?, Arc::new(operator)).map_err(from_datafusion)
    }
}

/// The input columns that the aggregation may read.
fn used_columns(cx: &Context<'_>, input: &SelectInput<'_>, groups: &Groups) -> HashSet<Column> {
    let scope = &input.scope;
    let mut used = HashSet::new();
    let mut add = |expr: &DfExpr| used.extend(expr.column_refs().into_iter().cloned());
    for expr in output_exprs(input) {
        walk(expr, &mut |expr| {
            // Aliases and window pseudo columns do not bind here, and need no input.
            if matches!(expr, Expr::Column { .. })
                && let Ok(value) = Binder::rows(&cx.bind, scope, Clause::Select).value(expr)
            {
                add(&value.expr);
            }
            true
        });
    }
    groups.keys.iter().for_each(|key| add(&key.row.expr));
    groups.live.iter().chain(groups.plain_calls()).for_each(&mut add);
    scope.computed.iter().for_each(|(_, value)| add(&value.expr));
    if let Some(time) = scope.timeline(None).map(|time| DfExpr::Column(time.column.clone())) {
        scope.key_beside(&time).iter().chain([&time]).for_each(&mut add);
    }
    used.extend(scope.event_columns().map(|event| event.column.clone()));
    for item in &input.items {
        if let ItemSource::Column(column) = &item.source {
            used.insert(column.column.clone());
        }
    }
    used
}
