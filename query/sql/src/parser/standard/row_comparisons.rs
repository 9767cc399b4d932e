//! Rewrites the equality of rows as that of their fields. ORMs find a row by a composite key in this way.

use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};

use super::chains::joined;

/// The longest name of a column that is repeated for each row of a list.
const COPIED_BYTES_MAX: usize = 200;

/// Rewrites `(a, b) = (x, y)`, `(a, b) IN ((x, y), ..)` and their negations. Other uses of rows stay.
pub(super) fn expand(expr: &mut Expr) {
    let (left, rows, is_negated) = match &mut *expr {
        Expr::BinaryOp { left, op: op @ (BinaryOperator::Eq | BinaryOperator::NotEq), right } => {
            (left, std::slice::from_mut(&mut **right), *op == BinaryOperator::NotEq)
        }
        Expr::InList { expr: left, list, negated } => (left, list.as_mut_slice(), *negated),
        _ => return,
    };
    let Expr::Tuple(fields) = &mut **left else { return };
    let is_alike = |row: &Expr| matches!(row, Expr::Tuple(values) if values.len() == fields.len());
    if fields.is_empty() || !rows.iter().all(is_alike) || (rows.len() > 1 && !fields.iter().all(is_column)) {
        return;
    }
    let copies = std::iter::repeat_n(std::mem::take(fields), rows.len());
    let conditions = copies.zip(rows).filter_map(|(fields, row)| {
        let Expr::Tuple(values) = row else { return None };
        let pairs = fields.into_iter().zip(std::mem::take(values));
        let equal = |(field, value): (Expr, Expr)| Expr::BinaryOp {
            left: operand(field),
            op: BinaryOperator::Eq,
            right: operand(value),
        };
        joined(pairs.map(equal).collect(), &BinaryOperator::And)
    });
    let Some(any) = joined(conditions.collect(), &BinaryOperator::Or) else { return };
    let any = Expr::Nested(Box::new(any));
    *expr = if is_negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(any) } } else { any };
}

/// With the parentheses that it may need as text.
fn operand(field: Expr) -> Box<Expr> {
    Box::new(match field {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_) | Expr::Cast { .. } => field,
        _ => Expr::Nested(Box::new(field)),
    })
}

/// Copies of anything else could nest, and so multiply.
fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        && expr.to_string().len() <= COPIED_BYTES_MAX
}
