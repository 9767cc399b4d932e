//! Searches in unbound expressions.

use crate::ast::Expr;
use crate::function;

/// Visits `expr` in pre-order. The children of a node are skipped if `f` returns false.
pub(crate) fn walk(expr: &Expr, f: &mut dyn FnMut(&Expr) -> bool) {
    if !f(expr) {
        return;
    }
    match expr {
        Expr::Column { .. }
        | Expr::Literal(_)
        | Expr::LongNumber { .. }
        | Expr::Duration(_)
        | Expr::HexText(_)
        | Expr::TypedTimestamp(_)
        | Expr::Star => {}
        Expr::Negate(e) | Expr::Not(e) | Expr::IsNull { expr: e, .. } | Expr::Cast { expr: e, .. } => {
            walk(e, f)
        }
        Expr::Binary { left, right, .. } => {
            walk(left, f);
            walk(right, f);
        }
        Expr::Between { expr, low, high, .. } => {
            walk(expr, f);
            walk(low, f);
            walk(high, f);
        }
        Expr::InList { expr, list, .. } => {
            walk(expr, f);
            list.iter().for_each(|e| walk(e, f));
        }
        Expr::Like { expr, pattern, .. } | Expr::Match { expr, pattern, .. } => {
            walk(expr, f);
            walk(pattern, f);
        }
        Expr::Function { args, .. } => args.iter().for_each(|e| walk(e, f)),
        Expr::Case { operand, branches, otherwise } => {
            if let Some(e) = operand {
                walk(e, f);
            }
            for (when, then) in branches {
                walk(when, f);
                walk(then, f);
            }
            if let Some(e) = otherwise {
                walk(e, f);
            }
        }
    }
}

/// Whether `expr` calls an aggregate function.
pub(crate) fn has_aggregate(expr: &Expr) -> bool {
    let mut found = false;
    walk(expr, &mut |e| {
        found |= matches!(e, Expr::Function { name, .. } if function::is_aggregate(name));
        !found
    });
    found
}

/// Whether `expr` has a window pseudo column.
pub(crate) fn has_window_column(expr: &Expr) -> bool {
    let mut found = false;
    walk(expr, &mut |e| {
        found |= matches!(e, Expr::Column { name, quoted: false, .. } if matches!(&**name, "_wstart" | "_wend" | "_wduration"));
        !found
    });
    found
}

/// The calls of aggregate functions in `exprs`, each as often as it is written.
pub(crate) fn aggregate_calls<'e>(exprs: impl Iterator<Item = &'e Expr>) -> Vec<Expr> {
    let mut calls = Vec::new();
    for expr in exprs {
        walk(expr, &mut |e| match e {
            Expr::Function { name, .. } if function::is_aggregate(name) => {
                calls.push(e.clone());
                false
            }
            _ => true,
        });
    }
    calls
}
