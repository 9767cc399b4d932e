//! Per-statement state for binding expressions.

use std::cell::Cell;

use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use model::{Code, Error, Result};

use crate::error::from_datafusion;
use crate::expr::Typed;
use crate::session::Session;

/// Expression nodes that one statement may copy. BETWEEN and NULLIF use an operand twice, so each level of nesting
/// doubles the plan.
const COPIED_MAX: usize = 1 << 16;

/// Shared by all expressions of a statement.
pub(crate) struct BindContext<'a> {
    pub(crate) session: &'a Session,
    copied: Cell<usize>,
    single_use: Cell<bool>,
}

impl<'a> BindContext<'a> {
    pub(crate) fn new(session: &'a Session) -> Self {
        Self { session, copied: Cell::new(0), single_use: Cell::new(false) }
    }

    /// Copies an operand for a second use and counts it against [`COPIED_MAX`]. Columns and literals are free.
    pub(crate) fn copy(&self, value: &Typed) -> Result<Typed> {
        let mut parts = 0;
        value
            .expr
            .apply(|_| {
                parts += 1;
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

    /// The start time of the statement. Reading it keeps the plan out of the plan cache.
    pub(crate) fn now_ns(&self) -> i64 {
        self.forbid_caching();
        self.session.now_ns
    }

    /// Keeps the plan out of the plan cache.
    pub(crate) fn forbid_caching(&self) {
        self.single_use.set(true);
    }

    pub(crate) fn is_single_use(&self) -> bool {
        self.single_use.get()
    }
}
