//! The functions and columns that a query names, in either SQL mode.

use std::collections::BTreeSet;

use sqlparser::ast as sql;

use super::number_uses::{column, first_argument, standard_column};
use super::{Expr, Query, SetExpr, walk};
use crate::visitor::{Node, for_each_expr};

/// The names are not resolved, and those of nested queries may be missing.
#[derive(Debug, Default)]
pub struct Mentions {
    /// Every column.
    pub columns: BTreeSet<String>,
    /// Every function in lower case, with its first argument if that is a column.
    pub calls: BTreeSet<(String, Option<String>)>,
}

impl Mentions {
    fn add(&mut self, root: &Expr) {
        walk(root, &mut |expr| {
            self.columns.extend(column(expr));
            if let Expr::Function { name, args, .. } = expr {
                self.calls.insert((name.to_lowercase(), args.first().and_then(column)));
            }
            true
        });
    }

    fn add_standard(&mut self, root: Node<'_>) {
        for_each_expr(root, &mut |expr| {
            self.columns.extend(standard_column(expr));
            self.calls.extend(match expr {
                sql::Expr::Function(call) => Some((
                    call.name.to_string().to_lowercase(),
                    first_argument(call).and_then(standard_column),
                )),
                sql::Expr::Extract { expr, .. } => Some(("extract".to_owned(), standard_column(expr))),
                _ => None,
            });
        });
    }
}

impl Query {
    /// What the whole query names.
    #[must_use]
    pub fn mentions(&self) -> Mentions {
        let mut found = Mentions::default();
        match &self.body {
            SetExpr::Select(select) => select.expressions().into_iter().for_each(|root| found.add(root)),
            SetExpr::Standard(standard) => found.add_standard(Node::Query(&standard.query)),
            SetExpr::Union { .. } | SetExpr::Nested(_) => {}
        }
        found
    }

    /// What its outermost WHERE and its FILTER clauses name.
    #[must_use]
    pub fn mentions_in_conditions(&self) -> Mentions {
        let mut found = Mentions::default();
        match &self.body {
            SetExpr::Select(select) => select.filter.iter().for_each(|filter| found.add(filter)),
            SetExpr::Standard(standard) => {
                if let Some(filter) =
                    standard.query.body.as_select().and_then(|select| select.selection.as_ref())
                {
                    found.add_standard(Node::Expr(filter));
                }
                for_each_expr(Node::Query(&standard.query), &mut |expr| {
                    if let sql::Expr::Function(sql::Function { filter: Some(filter), .. }) = expr {
                        found.add_standard(Node::Expr(filter));
                    }
                });
            }
            SetExpr::Union { .. } | SetExpr::Nested(_) => {}
        }
        found
    }
}
