//! Makes the expressions that compare floats compare their keys.

use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

use super::Unify;
use super::null_if::NullIf;
use crate::tree::Tree as _;

/// Whether [`unify_operands`] would change `expr`.
pub fn has_float_operands(expr: &Expr, is_float: &dyn Fn(&Expr) -> bool) -> DfResult<bool> {
    expr.any_node(&mut |part| Ok(is_null_if(part, is_float) || Operands::of(part, is_float)?.is_some()))
}

/// Unifies the operands of each comparison in `expr` that `is_float` accepts. IN, BETWEEN, CASE with an operand, NULLIF,
/// GREATEST and LEAST are comparisons too.
pub fn unify_operands(expr: Expr, is_float: &dyn Fn(&Expr) -> bool) -> DfResult<Expr> {
    let rewritten = expr.rewrite_up(&mut |mut part| {
        if is_null_if(&part, is_float)
            && let Expr::ScalarFunction(call) = &mut part
        {
            call.func = NullIf::udf();
            return Ok(Transformed::yes(part));
        }
        let Some(Operands { unify, positions }) = Operands::of(&part, is_float)? else {
            return Ok(Transformed::no(part));
        };
        let mut next = 0;
        part.rewrite_children(&mut |child| {
            let is_operand = positions.binary_search(&next).is_ok();
            next += 1;
            Ok(Transformed::new_transformed(if is_operand { unify.of(child) } else { child }, is_operand))
        })
    });
    rewritten.data()
}

fn is_null_if(expr: &Expr, is_float: &dyn Fn(&Expr) -> bool) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == "nullif" && call.args.iter().any(is_float))
}

/// The children of a comparison that have to change.
struct Operands {
    unify: Unify,
    /// Ascending, and not empty.
    positions: Vec<usize>,
}

/// The children of an expression that it compares.
#[derive(Clone, Copy)]
enum Compared {
    All,
    /// The others are compared correctly as they are.
    Literals,
    /// The operand and the WHEN values of a CASE with so many branches.
    Whens(usize),
}

impl Operands {
    fn of(expr: &Expr, is_float: &dyn Fn(&Expr) -> bool) -> DfResult<Option<Self>> {
        let Some((unify, compared)) = comparison(expr) else { return Ok(None) };
        let (mut positions, mut position) = (Vec::new(), 0);
        expr.walk_children(&mut |child| {
            let is_compared = match compared {
                Compared::All => true,
                Compared::Literals => child.as_literal().is_some(),
                Compared::Whens(branches) => position == 0 || (position % 2 == 1 && position < 2 * branches),
            };
            if is_compared && is_float(child) && unify.changes(child) {
                positions.push(position);
            }
            position += 1;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok((!positions.is_empty()).then_some(Self { unify, positions }))
    }
}

fn comparison(expr: &Expr) -> Option<(Unify, Compared)> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let compared = match expr {
        // No NaN equals a number, and these operators take -0.0 for 0.0.
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom, right })
            if is_literal_but_no_nan(left) || is_literal_but_no_nan(right) =>
        {
            Compared::Literals
        }
        Expr::BinaryExpr(BinaryExpr {
            op: Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom | Lt | LtEq | Gt | GtEq,
            ..
        })
        | Expr::Between(_)
        | Expr::InList(_) => Compared::All,
        Expr::Case(case) if case.expr.is_some() => Compared::Whens(case.when_then_expr.len()),
        Expr::ScalarFunction(call) if matches!(call.name(), "greatest" | "least") => {
            return Some((Unify::Nan, Compared::All));
        }
        _ => return None,
    };
    Some((Unify::Key, compared))
}

fn is_literal_but_no_nan(expr: &Expr) -> bool {
    match expr.as_literal() {
        Some(ScalarValue::Float32(Some(value))) => !value.is_nan(),
        Some(ScalarValue::Float64(Some(value))) => !value.is_nan(),
        other => other.is_some(),
    }
}
