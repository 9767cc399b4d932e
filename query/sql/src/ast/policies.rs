//! Tells whether a query chooses its retention policies by itself.

use std::ops::ControlFlow;

use model::{Error, POLICY_TAG, Value};
use sqlparser::ast as sql;

use super::number_uses::standard_column;
use super::{BinaryOp, Expr, Query, Rewriter, Select};
use crate::visitor::{Node, Visitor, visit};

const TBNAME: &str = "tbname";

impl Query {
    /// Whether it names `_rp`, or a WHERE selects child tables by their names. Subqueries count too.
    #[must_use]
    pub fn chooses_policies(&self) -> bool {
        let mut finder = Finder { is_found: false };
        match self.standard() {
            // The hooks never fail.
            Some(standard) => drop(visit(Node::Query(&standard.query), &mut finder)),
            None => self.clone().rewrite(&mut finder),
        }
        finder.is_found
    }
}

struct Finder {
    is_found: bool,
}

impl Rewriter for Finder {
    fn expr(&mut self, expr: &mut Expr) {
        self.is_found |= is_column(expr, POLICY_TAG);
    }

    fn select(&mut self, select: &mut Select) {
        self.is_found |= select.filter.as_ref().is_some_and(names_child);
    }
}

impl Visitor for Finder {
    fn pre_visit_expr(&mut self, expr: &sql::Expr) -> ControlFlow<Error> {
        self.is_found |= standard_column(expr).is_some_and(|name| name == POLICY_TAG);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &sql::Select) -> ControlFlow<Error> {
        self.is_found |= select.selection.as_ref().is_some_and(names_child_in_standard);
        ControlFlow::Continue(())
    }
}

fn is_column(expr: &Expr, wanted: &str) -> bool {
    matches!(expr, Expr::Column { name, .. } if name == wanted)
}

fn names_child(condition: &Expr) -> bool {
    let compares = |column: &Expr, name: &Expr| {
        is_column(column, TBNAME) && matches!(name, Expr::Literal(Value::Text(_)))
    };
    match condition {
        Expr::Binary { left, op: BinaryOp::And | BinaryOp::Or, right } => {
            names_child(left) || names_child(right)
        }
        Expr::Binary { left, op: BinaryOp::Eq, right } => compares(left, right) || compares(right, left),
        Expr::InList { expr, negated: false, .. } => is_column(expr, TBNAME),
        _ => false,
    }
}

fn names_child_in_standard(condition: &sql::Expr) -> bool {
    use sql::BinaryOperator::{And, Eq, Or};
    let is_name = |expr: &sql::Expr| standard_column(expr).is_some_and(|name| name == TBNAME);
    // A parameter has become a literal, or a cast of one.
    let compares = |column: &sql::Expr, name: &sql::Expr| {
        is_name(column) && matches!(name, sql::Expr::Value(_) | sql::Expr::Cast { .. } | sql::Expr::Array(_))
    };
    match condition {
        sql::Expr::Nested(inner) => names_child_in_standard(inner),
        sql::Expr::BinaryOp { left, op: And | Or, right } => {
            names_child_in_standard(left) || names_child_in_standard(right)
        }
        sql::Expr::BinaryOp { left, op: Eq, right } => compares(left, right) || compares(right, left),
        sql::Expr::AnyOp { left, compare_op: Eq, right, .. } => compares(left, right),
        sql::Expr::InList { expr, negated: false, .. } => is_name(expr),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use model::SqlDialect;

    use crate::parser::parse_query_in;

    #[test]
    fn only_the_tag_and_the_names_of_children_choose_policies() {
        for (sql, expected) in [
            ("SELECT * FROM m", false),
            ("SELECT tbname, SUM(v) FROM m WHERE host = '_rp' GROUP BY tbname", false),
            ("SELECT v FROM m WHERE tbname <> 'a' AND tbname NOT IN ('b') AND NOT (tbname = 'c')", false),
            ("SELECT v FROM m WHERE tbname = host", false),
            ("SELECT v FROM m WHERE v > 1 AND ('a' = tbname OR v > 2)", true),
            ("SELECT v FROM m WHERE m.tbname IN ('a', 'b')", true),
            ("SELECT SUM(v) FROM m GROUP BY _rp", true),
            ("SELECT v FROM m ORDER BY _RP", true),
            ("SELECT v FROM m UNION ALL SELECT v FROM (SELECT v FROM m WHERE _rp = 'year') AS y", true),
        ] {
            for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
                assert_eq!(
                    parse_query_in(sql, dialect).unwrap().chooses_policies(),
                    expected,
                    "{dialect}: {sql}"
                );
            }
        }
    }
}
