//! Per-statement state for binding expressions.

use std::cell::{Cell, RefCell};

use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use model::{Code, Error, Result};
use sql::ast::Query;

use crate::error::from_datafusion;
use crate::expr::Typed;
use crate::session::Session;
use crate::tree::{PlanTree as _, Tree as _};

/// Expression nodes that one statement may copy. BETWEEN and NULLIF use an operand twice, so each level of nesting
/// doubles the plan.
const COPIED_MAX: usize = 1 << 16;

/// Nodes in the plan of one subquery, including those of its own subqueries.
const SUBQUERY_NODES_MAX: usize = 1 << 11;

/// Shared by all expressions of a statement.
pub struct BindContext<'a> {
    /// The session of the statement.
    pub session: &'a Session,
    copied: Cell<usize>,
    single_use: Cell<bool>,
    reads_user: Cell<bool>,
    subqueries: RefCell<Vec<(Query, PlannedSubquery)>>,
}

/// The plan of a subquery in an expression.
#[derive(Clone, Debug)]
pub struct PlannedSubquery {
    /// The plan that returns its rows.
    pub plan: LogicalPlan,
    /// The columns of its result.
    pub columns: Vec<Typed>,
}

impl<'a> BindContext<'a> {
    /// The context of a new statement.
    pub fn new(session: &'a Session) -> Self {
        Self {
            session,
            copied: Cell::new(0),
            single_use: Cell::new(false),
            reads_user: Cell::new(false),
            subqueries: RefCell::default(),
        }
    }

    /// Copies an operand for a second use and counts it against [`COPIED_MAX`]. Columns and literals are free.
    pub fn copy(&self, value: &Typed) -> Result<Typed> {
        let mut parts = 0;
        value
            .expr
            .walk(&mut |part| {
                parts += 1;
                if let Expr::ScalarSubquery(inner) = part {
                    parts += plan_nodes(&inner.subquery)?;
                }
                Ok(TreeNodeRecursion::Continue)
            })
            .map_err(from_datafusion)?;
        self.copied.set(self.copied.get().saturating_add(parts - 1));
        if self.copied.get() > COPIED_MAX {
            return Err(Error::text(
                Code::Syntax,
                "expression too complex: BETWEEN, IN, CASE or NULLIF are nested too deeply; compute the inner \
                 value in a subquery",
            ));
        }
        Ok(value.clone())
    }

    /// Makes the plan of `query` available to the expressions that contain it.
    pub fn add_subquery(&self, query: &Query, plan: LogicalPlan, columns: Vec<Typed>) -> Result<()> {
        // An expression may use its subquery twice, so each level of nesting can double the plan.
        if plan_nodes(&plan).map_err(from_datafusion)? > SUBQUERY_NODES_MAX {
            return Err(Error::text(Code::Syntax, "query too complex: subqueries are nested too deeply"));
        }
        // DataFusion stores the result of a subquery in the plan, so concurrent queries cannot share that plan.
        self.forbid_caching();
        self.subqueries.borrow_mut().push((query.clone(), PlannedSubquery { plan, columns }));
        Ok(())
    }

    /// The plan of `query`, if it has been added.
    pub fn subquery(&self, query: &Query) -> Option<PlannedSubquery> {
        self.subqueries.borrow().iter().find(|(known, _)| known == query).map(|(_, planned)| planned.clone())
    }

    /// The start time of the statement. Reading it keeps the plan out of the plan cache.
    pub(crate) fn now_ns(&self) -> i64 {
        self.forbid_caching();
        self.session.now_ns
    }

    /// The user of the statement. Reading it keeps other users from sharing the plan.
    pub(crate) fn user(&self) -> &str {
        self.reads_user.set(true);
        &self.session.user
    }

    /// Whether the plan holds the name of its user.
    pub fn reads_user(&self) -> bool {
        self.reads_user.get()
    }

    /// Takes over the limits on caching of `inner`, whose expressions are part of this statement.
    pub fn include(&self, inner: &BindContext<'_>) {
        self.single_use.set(self.single_use.get() || inner.single_use.get());
        self.reads_user.set(self.reads_user.get() || inner.reads_user.get());
    }

    /// Keeps the plan out of the plan cache.
    pub fn forbid_caching(&self) {
        self.single_use.set(true);
    }

    /// Whether the plan must not be cached.
    pub fn is_single_use(&self) -> bool {
        self.single_use.get()
    }
}

fn plan_nodes(plan: &LogicalPlan) -> DfResult<usize> {
    let mut nodes = 0;
    plan.walk_with_subqueries(&mut |_| {
        nodes += 1;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(nodes)
}
