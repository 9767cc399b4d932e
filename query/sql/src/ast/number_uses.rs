//! The columns whose type, if it is text, makes a query answer differently than for numbers.

use std::collections::BTreeSet;

use model::{DecimalText, Value};
use sqlparser::ast as sql;

use super::{BinaryOp, Expr, Query, SetExpr, walk};
use crate::visitor::{Node, for_each_expr};

const FUNCTIONS: [&str; 8] = ["min", "max", "avg", "sum", "spread", "stddev", "top", "bottom"];

impl Query {
    /// The names of the columns that it sorts by, compares by size, or gives to an aggregate such as MAX or AVG. They are
    /// not resolved, and those of nested queries may be missing.
    #[must_use]
    pub fn columns_used_as_numbers(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        names.extend(self.order_by.iter().filter_map(|key| column(&key.expr)));
        match &self.body {
            SetExpr::Select(select) => {
                for root in select.expressions() {
                    walk(root, &mut |expr| {
                        names.extend(operands(expr).into_iter().flatten().filter_map(column));
                        true
                    });
                }
            }
            SetExpr::Standard(standard) => {
                let order = standard.query.order_by.as_ref().map(|order| &order.kind);
                if let Some(sql::OrderByKind::Expressions(keys)) = order {
                    names.extend(keys.iter().filter_map(|key| standard_column(&key.expr)));
                }
                for_each_expr(Node::Query(&standard.query), &mut |expr| {
                    names.extend(standard_operands(expr).into_iter().flatten().filter_map(standard_column));
                });
            }
            SetExpr::Union { .. } | SetExpr::Nested(_) => {}
        }
        names
    }

    /// A text that is no number, and that a SELECT of the dialect compares with `name`. Beside a number column, it would
    /// count as its leading digits, or as 0.
    #[must_use]
    pub fn word_compared_with(&self, name: &str) -> Option<String> {
        let SetExpr::Select(select) = &self.body else { return None };
        let mut found = None::<String>;
        for root in select.expressions() {
            walk(root, &mut |expr| {
                let compared = compared(expr);
                if found.is_none() && compared.iter().copied().filter_map(column).any(|other| other == name) {
                    found = compared.into_iter().find_map(word);
                }
                true
            });
        }
        found
    }
}

/// The parts of `expr` that it converts to one type.
fn compared(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Binary { left, right, .. } => vec![&**left, &**right],
        Expr::Between { expr, low, high, .. } => vec![&**expr, &**low, &**high],
        Expr::InList { expr, list, .. } => list.iter().chain([&**expr]).collect(),
        Expr::Case { operand: Some(operand), branches, .. } => {
            branches.iter().map(|(when, _)| when).chain([&**operand]).collect()
        }
        Expr::Function { name, args, .. } if name.eq_ignore_ascii_case("nullif") => args.iter().collect(),
        _ => Vec::new(),
    }
}

fn word(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Literal(Value::Text(text)) if DecimalText::parse(text.trim()).is_none() => Some(text.clone()),
        _ => None,
    }
}

fn is_listed(function: &str) -> bool {
    FUNCTIONS.iter().any(|listed| function.eq_ignore_ascii_case(listed))
}

fn operands(expr: &Expr) -> [Option<&Expr>; 2] {
    use BinaryOp::{Gt, GtEq, Lt, LtEq};
    match expr {
        Expr::Binary { left, op: Lt | LtEq | Gt | GtEq, right } => [Some(&**left), Some(&**right)],
        Expr::Between { expr, .. } => [Some(&**expr), None],
        Expr::Function { name, args, .. } if is_listed(name) => [args.first(), None],
        _ => [None, None],
    }
}

pub(super) fn column(expr: &Expr) -> Option<String> {
    if let Expr::Column { name, .. } = expr { Some(name.clone()) } else { None }
}

fn standard_operands(expr: &sql::Expr) -> [Option<&sql::Expr>; 2] {
    use sql::BinaryOperator::{Gt, GtEq, Lt, LtEq};
    match expr {
        sql::Expr::BinaryOp { left, op: Lt | LtEq | Gt | GtEq, right } => [Some(&**left), Some(&**right)],
        sql::Expr::Between { expr, .. } => [Some(&**expr), None],
        sql::Expr::Function(function) => {
            [first_argument(function).filter(|_| is_listed(&function.name.to_string())), None]
        }
        _ => [None, None],
    }
}

pub(super) fn first_argument(function: &sql::Function) -> Option<&sql::Expr> {
    let sql::FunctionArguments::List(list) = &function.args else { return None };
    match list.args.first()? {
        sql::FunctionArg::Unnamed(sql::FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

pub(super) fn standard_column(expr: &sql::Expr) -> Option<String> {
    let name = match expr {
        sql::Expr::Identifier(name) => name,
        sql::Expr::CompoundIdentifier(parts) => parts.last()?,
        _ => return None,
    };
    Some(if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() })
}
