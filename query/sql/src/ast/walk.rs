//! Traversal of one expression.

use super::{Expr, FrameBound, SubqueryKind};

/// Visits `expr` in pre-order. The children of a node are skipped if `f` returns false. The queries of subqueries
/// are not entered.
pub fn walk<'e>(expr: &'e Expr, f: &mut dyn FnMut(&'e Expr) -> bool) {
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
        Expr::Negate(e)
        | Expr::Not(e)
        | Expr::Distinct(e)
        | Expr::IsNull { expr: e, .. }
        | Expr::Cast { expr: e, .. } => walk(e, f),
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
        Expr::Over { args, window, .. } => {
            let order = window.order_by.iter().map(|by| &by.expr);
            args.iter().chain(&window.partition_by).chain(order).for_each(|e| walk(e, f));
            for bound in window.frame.iter().flat_map(|frame| [&frame.start, &frame.end]) {
                if let FrameBound::Preceding(Some(e)) | FrameBound::Following(Some(e)) = bound {
                    walk(e, f);
                }
            }
        }
        Expr::Subquery { kind, .. } => match &**kind {
            SubqueryKind::In { expr, .. } | SubqueryKind::Quantified { expr, .. } => walk(expr, f),
            SubqueryKind::Scalar | SubqueryKind::Exists => {}
        },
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

/// Whether `test` holds for `expr` or any part of it.
pub fn any(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    let mut found = false;
    walk(expr, &mut |e| {
        found = found || test(e);
        !found
    });
    found
}
