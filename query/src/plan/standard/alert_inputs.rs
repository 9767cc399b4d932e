//! Turns what an alert's condition takes from outside the latest values into columns.

use std::ops::ControlFlow;

use model::{Error, Result};
use sql::ast::StandardQuery;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{Expr, Ident};

use super::names::{folded, quoted};
use super::syntax::clock_function;
use super::syntax_nodes::plain_call;

/// Makes `query` read the clock from the column `now`. Within IS NULL, it renames the columns for which `own` has a name.
pub(crate) fn name_alert_inputs(
    query: &mut StandardQuery,
    now: &str,
    own: &dyn Fn(&str) -> Option<String>,
) -> Result<()> {
    visit_mut(NodeMut::Query(&mut query.query), &mut Inputs { now, own, null_tests: 0 })
}

struct Inputs<'a> {
    now: &'a str,
    own: &'a dyn Fn(&str) -> Option<String>,
    /// How many enclose the visited expression.
    null_tests: usize,
}

impl Inputs<'_> {
    fn rename(&self, column: Option<&mut Ident>) {
        if self.null_tests > 0
            && let Some(column) = column
            && let Some(name) = (self.own)(&folded(column))
        {
            *column = quoted(&name);
        }
    }
}

impl VisitorMut for Inputs<'_> {
    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.null_tests += usize::from(matches!(expr, Expr::IsNull(_) | Expr::IsNotNull(_)));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let now = || Expr::Identifier(quoted(self.now));
        let call = if let Expr::Function(function) = &*expr { plain_call(function) } else { None };
        if let Some(time) = call.and_then(|(name, args)| clock_function(&name, &args, &now)) {
            *expr = time;
        }
        match expr {
            Expr::IsNull(_) | Expr::IsNotNull(_) => self.null_tests -= 1,
            Expr::Identifier(column) => self.rename(Some(column)),
            Expr::CompoundIdentifier(parts) => self.rename(parts.last_mut()),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
