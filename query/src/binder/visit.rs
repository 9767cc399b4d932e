//! Searches in unbound expressions.

use compute::function;
use compute::function::counter::COUNTER_EVENT;
use sql::ast::Expr;
pub(crate) use sql::ast::{any, walk};

/// A pseudo column for the number of rows in a window. Unlike `COUNT(*)`, selecting it does not change the meaning of
/// the other items. It cannot be written in SQL.
pub(crate) const WINDOW_ROWS: &str = "_window rows";

/// Whether `expr` calls an aggregate function.
pub(crate) fn has_aggregate(expr: &Expr) -> bool {
    any(expr, |e| matches!(e, Expr::Function { name, .. } if function::is_aggregate(name)))
}

/// Whether `expr` has a window pseudo column.
pub(crate) fn has_window_column(expr: &Expr) -> bool {
    const NAMES: [&str; 4] = ["_wstart", "_wend", "_wduration", WINDOW_ROWS];
    any(expr, |e| matches!(e, Expr::Column { name, quoted: false, .. } if NAMES.contains(&name.as_str())))
}

pub(crate) fn is_counter_event(expr: &Expr) -> bool {
    matches!(expr, Expr::Function { name, .. } if name == COUNTER_EVENT)
}

/// The distinct calls of COUNTER_EVENT in `exprs`.
pub(crate) fn counter_events<'e>(exprs: impl Iterator<Item = &'e Expr>) -> Vec<Expr> {
    let mut calls = Vec::new();
    for expr in exprs {
        walk(expr, &mut |part| {
            if is_counter_event(part) && !calls.contains(part) {
                calls.push(part.clone());
            }
            true
        });
    }
    calls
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
