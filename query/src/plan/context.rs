//! Per-statement state of the planner.

use std::cell::{Cell, RefCell};

use compute::session::Session;
use compute::source::Relations;
use datafusion::common::Column;
use model::TableUid;
use sql::binding::SqlType;

use crate::binder::BindContext;
use crate::binder::scope::Scope;

/// Conjuncts per statement that DataFusion's optimizer sees. Planning this many takes some tenths of a second.
const CONJUNCTS_MAX: usize = 256;

/// Shared by a query and all its subqueries.
pub(super) struct Context<'a> {
    pub(super) relations: &'a Relations,
    pub(super) bind: BindContext<'a>,
    /// The largest number of vnodes that one scan reads.
    pub(super) vnodes: Cell<usize>,
    /// Nesting level of the query being planned: 1 for the outermost.
    pub(super) depth: Cell<usize>,
    /// What remains of [`CONJUNCTS_MAX`].
    pub(super) conjuncts_left: Cell<usize>,
    /// The scopes of the queries whose expressions contain the query being planned.
    pub(super) enclosing: RefCell<Vec<Scope>>,
    /// Whether a part of the statement is in standard SQL.
    pub(super) has_standard: Cell<bool>,
    /// See [`Plan::counts_zero`](super::Plan::counts_zero).
    pub(super) counts_zero: Cell<bool>,
    /// The super tables whose scans will be bound to one child, and so give their rows in time order.
    pub(super) ordered_stables: &'a [TableUid],
    /// Those of the result columns, once a query in standard SQL is planned.
    pub(super) logical_types: RefCell<Vec<Option<SqlType>>>,
    /// The result columns of standard queries, also those of views, that are sums of BIGINT values.
    pub(super) sums: RefCell<Vec<Column>>,
    counter: Cell<usize>,
}

impl<'a> Context<'a> {
    pub(super) fn new(relations: &'a Relations, session: &'a Session) -> Self {
        Self {
            relations,
            bind: BindContext::new(session),
            vnodes: Cell::new(0),
            depth: Cell::new(0),
            conjuncts_left: Cell::new(CONJUNCTS_MAX),
            enclosing: RefCell::default(),
            has_standard: Cell::new(false),
            counts_zero: Cell::new(false),
            ordered_stables: &[],
            logical_types: RefCell::default(),
            sums: RefCell::default(),
            counter: Cell::new(0),
        }
    }

    /// Runs `plan` for the query of a view. It has its own names and subqueries, and shares the statement's budgets.
    pub(super) fn with_relations<T>(&self, relations: &Relations, plan: impl FnOnce(&Context<'_>) -> T) -> T {
        let inner = Context::new(relations, self.bind.session);
        let swap_shared = || {
            inner.vnodes.swap(&self.vnodes);
            inner.depth.swap(&self.depth);
            inner.conjuncts_left.swap(&self.conjuncts_left);
            inner.has_standard.swap(&self.has_standard);
            inner.sums.swap(&self.sums);
            inner.counter.swap(&self.counter);
        };
        swap_shared();
        let planned = plan(&inner);
        swap_shared();
        self.bind.include(&inner.bind);
        planned
    }

    /// A new number for naming columns uniquely within the plan.
    pub(super) fn unique(&self) -> usize {
        self.counter.replace(self.counter.get() + 1)
    }
}
