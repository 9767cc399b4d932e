//! Keeps two rules of the dialect that depend on the whole select list, to which a stream adds columns.
//!
//! - If the only aggregate is a selector, as in `SELECT MAX(v), ts`, other columns come from the row that it chooses.
//! - If no such column is selected and the selector is FIRST or LAST, a window is omitted when it is NULL.

use compute::function::is_aggregate;
use compute::function::multi_row::chooses_rows;
use sql::ast::{Expr, Select, walk};

use super::outputs::Outputs;
use super::source::Source;
use super::syntax::all_of;
use crate::binder::visit::{aggregate_calls, has_window_column};

/// Makes the rule that applies to the user's query explicit. The user wrote the first `written_keys` partition keys.
pub(super) fn keep_selector_rules(
    select: &mut Select,
    outputs: &mut Outputs,
    written_keys: usize,
    source: &Source<'_>,
    time: &Expr,
) {
    let keys: Vec<Expr> = select.partition_by.iter().take(written_keys).map(|key| key.expr.clone()).collect();
    let is_key = |expr: &Expr| keys.iter().any(|key| source.is_same(expr, key));
    let is_ungrouped =
        |expr: &Expr| matches!(expr, Expr::Column { .. }) && !has_window_column(expr) && !is_key(expr);
    let mut has_ungrouped = false;
    for output in &outputs.list {
        walk(&output.expr, &mut |part| {
            has_ungrouped |= is_ungrouped(part);
            !is_call(part, is_aggregate)
        });
    }
    let calls = aggregate_calls(outputs.list.iter().map(|output| &output.expr).chain(&select.having));
    let Some(selector) = calls.first().filter(|first| is_call(first, chooses_rows)) else { return };
    if calls.iter().any(|call| call != selector) {
        return;
    }
    if has_ungrouped {
        // The stream may have made keys of all the ungrouped columns.
        outputs.hidden.push(time.clone());
    } else if is_call(selector, |name| matches!(name, "first" | "last")) {
        // The stream selects the keys, and the columns inside a key count as ungrouped.
        let has_value = Expr::IsNull { expr: Box::new(selector.clone()), negated: true };
        select.having = all_of(select.having.take().into_iter().chain([has_value]));
    }
}

fn is_call(expr: &Expr, test: impl Fn(&str) -> bool) -> bool {
    matches!(expr, Expr::Function { name, .. } if test(name))
}
