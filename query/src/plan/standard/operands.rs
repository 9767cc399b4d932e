//! The operands that type coercion gives a common type.

use datafusion::logical_expr::Expr;

/// The operands of `expr`, in groups that each need one type.
pub(super) fn common_type_groups(expr: &mut Expr) -> Vec<Vec<&mut Expr>> {
    match expr {
        Expr::BinaryExpr(binary) => vec![vec![&mut *binary.left, &mut *binary.right]],
        Expr::Between(between) => vec![vec![&mut *between.expr, &mut *between.low, &mut *between.high]],
        Expr::InList(list) => vec![[&mut *list.expr].into_iter().chain(&mut list.list).collect()],
        Expr::Case(case) => {
            let (mut tests, mut results): (Vec<&mut Expr>, Vec<&mut Expr>) =
                case.when_then_expr.iter_mut().map(|(test, result)| (&mut **test, &mut **result)).unzip();
            tests.extend(case.expr.as_deref_mut());
            results.extend(case.else_expr.as_deref_mut());
            vec![tests, results]
        }
        Expr::ScalarFunction(call) => match call.func.name() {
            "coalesce" | "nullif" | "nvl" | "greatest" | "least" => vec![call.args.iter_mut().collect()],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}
