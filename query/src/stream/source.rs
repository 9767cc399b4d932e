//! Name resolution against the source table of a stream.

use compute::expr::Typed;
use model::{Result, TableSchema};
use sql::ast::Expr;

use crate::binder::scope::{Role, Scope};
use crate::binder::{BindContext, Binder, Clause};

/// The table in FROM.
pub(super) struct Source<'a> {
    pub(super) cx: BindContext<'a>,
    pub(super) scope: Scope,
    pub(super) schema: &'a TableSchema,
    pub(super) is_super_table: bool,
}

impl Source<'_> {
    /// Binds an expression over one source row.
    pub(super) fn bind(&self, expr: &Expr) -> Result<Typed> {
        Binder::rows(&self.cx, &self.scope, Clause::GroupBy).value(expr)
    }

    /// Whether both are the same expression over a source row, however they are spelled.
    pub(super) fn is_same(&self, one: &Expr, other: &Expr) -> bool {
        matches!((self.bind(one), self.bind(other)), (Ok(one), Ok(other)) if one.expr == other.expr)
    }

    /// Whether `expr` has the same value in all rows of a table.
    pub(super) fn is_constant_per_table(&self, expr: &Expr) -> bool {
        self.bind(expr).is_ok_and(|value| {
            value.expr.column_refs().into_iter().all(|column| self.scope.role(column) != Some(Role::Data))
        })
    }
}
