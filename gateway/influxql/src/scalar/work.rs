//! Estimates the work for one row, so that long loops can yield. A unit is about one value or one operator.

use super::{Expr, Filter, Match, Test};

/// The work of matching a regular expression.
const MATCH_WORK: usize = 64;

pub(crate) fn filter_work(filter: &Filter) -> usize {
    filter.keys.len() + test_work(&filter.test)
}

pub(crate) fn expr_work(expr: &Expr) -> usize {
    1 + match expr {
        Expr::Literal(_) | Expr::Key(_) | Expr::Call(_) => 0,
        Expr::Arithmetic { left, right, .. } | Expr::Comparison { left, right, .. } => {
            expr_work(left) + expr_work(right)
        }
        Expr::Matches { operand, .. } => MATCH_WORK + expr_work(operand),
        Expr::Math { arguments: operands, .. } | Expr::And(operands) | Expr::Or(operands) => {
            operands.iter().map(expr_work).sum::<usize>()
        }
    }
}

fn test_work(test: &Test) -> usize {
    match test {
        Test::And(tests) | Test::Or(tests) => tests.iter().map(test_work).sum(),
        Test::Tag(_, Match::OneOf { values, .. }) | Test::Measurement(Match::OneOf { values, .. }) => {
            values.iter().map(|value| 1 + value.len() / 128).sum()
        }
        Test::Row(expr) => expr_work(expr),
        Test::Tag(..) | Test::Measurement(_) => MATCH_WORK,
        Test::Constant(_) => 1,
    }
}
