//! Per-statement state of the planner.

use std::cell::{Cell, RefCell};

use crate::binder::BindContext;
use crate::binder::scope::Scope;
use crate::session::Session;
use crate::source::Relations;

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
            counter: Cell::new(0),
        }
    }

    /// A new number for naming columns uniquely within the plan.
    pub(super) fn unique(&self) -> usize {
        self.counter.replace(self.counter.get() + 1)
    }
}
