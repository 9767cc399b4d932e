//! Plans filters, including generated ones with thousands of conjuncts.
//!
//! DataFusion splits a predicate at its ANDs and rejoins the parts as a chain. Later passes recurse along that chain and
//! compare all pairs. Conjuncts past a per-statement budget are therefore hidden inside an identity function.

use compute::expr::{all_of, conjuncts};
use compute::function::conditional::opaque;
use datafusion::common::Column;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use model::Result;

use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::join::push_into_join;

/// Parts that DataFusion could make of a condition, as it moves NOT inwards.
fn width(condition: &Expr, negated: bool) -> usize {
    match condition {
        Expr::Not(inner) => width(inner, !negated),
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
            let (left, right) = (width(left, negated), width(right, negated));
            if (*op == Operator::And) == negated { left.max(right) } else { left.saturating_add(right) }
        }
        Expr::IsTrue(inner) => width(inner, negated),
        _ => 1,
    }
}

impl Context<'_> {
    /// The rows of `plan` for which `condition` holds.
    pub(super) fn filter(&self, mut plan: LogicalPlan, condition: &Expr) -> Result<LogicalPlan> {
        let mut parts = Vec::new();
        conjuncts(condition, &mut parts);
        let count = parts.len();
        plan = push_into_join(self, plan, &mut parts)?;
        if parts.len() < count {
            return match all_of(parts.into_iter().cloned().collect()) {
                Some(rest) => self.filter(plan, &rest),
                None => Ok(plan),
            };
        }
        let select = |volatile| {
            all_of(parts.iter().copied().filter(|part| part.is_volatile() == volatile).cloned().collect())
        };
        let Some(volatile) = select(true) else { return build::filter(plan, self.bounded(condition)) };
        if let Some(stable) = select(false) {
            plan = build::filter(plan, self.bounded(&stable))?;
        }
        // DataFusion pushes `rand() < 0.5` below an aggregation, where it would sample rows instead of groups. It does not
        // push a filter below the projection that computes a volatile column.
        let name = format!("v{}", self.unique());
        let columns = plan.schema().columns().into_iter().map(Expr::Column);
        let plan = build::project(plan, columns.chain([volatile.alias(&name)]).collect())?;
        build::filter(plan, Expr::Column(Column::new_unqualified(name)))
    }

    /// Hides the conjuncts of `condition` that exceed the budget of the statement.
    pub(super) fn bounded(&self, condition: &Expr) -> Expr {
        let mut parts = Vec::new();
        conjuncts(condition, &mut parts);
        let (mut shown, mut hidden) = (Vec::new(), Vec::new());
        for part in parts {
            let width = width(part, false);
            if width <= self.conjuncts_left.get() {
                self.conjuncts_left.set(self.conjuncts_left.get() - width);
                shown.push(part.clone());
            } else {
                hidden.push(part.clone());
            }
        }
        if let Some(hidden) = all_of(hidden) {
            shown.push(opaque(hidden));
            return all_of(shown).unwrap_or_else(|| condition.clone());
        }
        condition.clone()
    }
}
