//! Makes the windows of the dialect and the buckets of standard SQL begin at the dashboard's midnight, and finds their length.

use std::ops::ControlFlow;

use model::{DurationLiteral, Error, Precision, TimeUnit, Zone};
use query::ast::{self, Query, Rewriter, Window, WindowDuration};
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    BinaryOperator as Op, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Select, SelectItem, SetExpr,
};

use super::standard::{column, folded, function_name, literal};
use crate::pages::dashboards::range::{DAY_MS, Offsets, TimeZone};
use crate::pages::dashboards::tables::Table;

/// Aligns each window that has no offset, and each bucket over a table's time that has neither a zone nor an origin.
///
/// Returns the length of a window that a clock change moves away from midnight.
pub(in crate::pages::dashboards) fn align_windows(
    query: &mut Query,
    tables: &[Table],
    offsets: Offsets,
) -> Option<DurationLiteral> {
    let Some(mut tree) = query.standard().cloned() else {
        let mut intervals = Intervals { offsets, misaligned: None };
        query.rewrite(&mut intervals);
        return intervals.misaligned;
    };
    let mut times = Times { names: tables.iter().filter_map(Table::time).map(str::to_owned).collect() };
    // The hooks never fail.
    let _ = visit_mut(NodeMut::Query(&mut tree.query), &mut times);
    let _ = visit_mut(NodeMut::Query(&mut tree.query), &mut Buckets { times, offsets });
    *query = tree.into();
    None
}

/// The length of the windows or buckets of the outermost SELECT.
pub(super) fn window_length(query: &Query) -> Option<DurationLiteral> {
    let Some(tree) = query.standard() else {
        let ast::SetExpr::Select(select) = &query.body else { return None };
        let Some(Window::Interval { interval: WindowDuration::Literal(length), .. }) = &select.window else {
            return None;
        };
        return Some(*length);
    };
    let SetExpr::Select(select) = &*tree.query.body else { return None };
    select.projection.iter().find_map(|item| {
        let (SelectItem::UnnamedExpr(Expr::Function(function))
        | SelectItem::ExprWithAlias { expr: Expr::Function(function), .. }) = item
        else {
            return None;
        };
        let FunctionArguments::List(list) = &function.args else { return None };
        list.args
            .first()
            .filter(|_| BUCKET_FUNCTIONS.contains(&function_name(function).as_str()))
            .and_then(stride_length)
    })
}

/// Their arguments begin with a stride and a time.
const BUCKET_FUNCTIONS: [&str; 4] = ["time_bucket", "time_bucket_gapfill", "date_bin", "date_trunc"];

/// Gives an offset to windows in hours or shorter units. Longer ones follow the session's zone.
struct Intervals {
    offsets: Offsets,
    misaligned: Option<DurationLiteral>,
}

impl Rewriter for Intervals {
    fn expr(&mut self, _: &mut ast::Expr) {}

    fn select(&mut self, select: &mut ast::Select) {
        let Some(Window::Interval {
            interval: WindowDuration::Literal(length),
            offset: offset @ None,
            sliding,
            ..
        }) = &mut select.window
        else {
            return;
        };
        let step = match sliding {
            None => *length,
            Some(WindowDuration::Literal(step)) => *step,
            Some(WindowDuration::Ticks(_) | WindowDuration::Auto) => return,
        };
        if matches!(length.unit, TimeUnit::Day | TimeUnit::Week) || length.is_calendar() {
            return;
        }
        // Other windows, such as those of 7 hours, begin at another time each day.
        let fits_days = |ms: &i64| *ms > 0 && (DAY_MS % ms == 0 || ms % DAY_MS == 0);
        let Some(step_ms) = step.ticks(Precision::Ms).filter(fits_days).map(|ms| ms.min(DAY_MS)) else {
            return;
        };
        let count = (-self.offsets.last_ms).rem_euclid(step_ms);
        if count != 0 {
            *offset = Some(WindowDuration::Literal(DurationLiteral { count, unit: TimeUnit::Millisecond }));
        }
        if !self.offsets.keep_aligned(step_ms) {
            self.misaligned = Some(*length);
        }
    }
}

/// Recognizes a table's time, and the instants that are computed from it. A date or a local time needs no zone.
struct Times {
    /// Columns and aliases.
    names: Vec<String>,
}

impl Times {
    fn has(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Nested(inner) => self.has(inner),
            Expr::BinaryOp { left, op: Op::Plus | Op::Minus, .. } => self.has(left),
            Expr::Function(function) => {
                let position = match function_name(function).as_str() {
                    "min" | "max" | "first" | "last" => 0,
                    name if BUCKET_FUNCTIONS.contains(&name) => 1,
                    _ => return false,
                };
                let FunctionArguments::List(list) = &function.args else { return false };
                list.args.get(position).is_some_and(|arg| self.has_argument(arg))
            }
            _ => column(expr).is_some_and(|(_, name)| self.names.contains(&name)),
        }
    }

    fn has_argument(&self, arg: &FunctionArg) -> bool {
        matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) if self.has(expr))
    }
}

impl VisitorMut for Times {
    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && self.has(expr)
            {
                self.names.push(folded(alias));
            }
        }
        ControlFlow::Continue(())
    }
}

struct Buckets {
    times: Times,
    offsets: Offsets,
}

impl Buckets {
    /// Buckets without a zone are faster, so those that begin at midnight anyway get none.
    fn needs_zone(&self, stride: &FunctionArg) -> bool {
        let is_aligned = |ms: i64| ms > 0 && self.offsets.last_ms % ms == 0 && self.offsets.keep_aligned(ms);
        // Months follow the session's zone.
        let is_local = |length: DurationLiteral| length.ticks(Precision::Ms).is_none_or(is_aligned);
        self.offsets.zone != Zone::UTC && !stride_length(stride).is_some_and(is_local)
    }
}

impl VisitorMut for Buckets {
    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(function) = expr
            && matches!(function_name(function).as_str(), "time_bucket" | "time_bucket_gapfill")
            && let FunctionArguments::List(list) = &mut function.args
            && matches!(list.args.as_slice(), [stride, time] if self.needs_zone(stride) && self.times.has_argument(time))
        {
            let zone = literal(model::Value::Text(TimeZone(self.offsets.zone).to_string()));
            list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(zone)));
        }
        ControlFlow::Continue(())
    }
}

/// Reads a count of one unit, such as `'5 min'`, `INTERVAL '1' DAY` or `'month'`.
fn stride_length(stride: &FunctionArg) -> Option<DurationLiteral> {
    let text = stride
        .to_string()
        .to_ascii_lowercase()
        .replace("::interval", "")
        .replace("interval", "")
        .replace('\'', "");
    let word = text.trim().trim_start_matches(|c: char| c.is_ascii_digit());
    let count = text.trim().strip_suffix(word)?;
    let count: i64 = if count.is_empty() { 1 } else { count.parse().ok()? };
    let (factor, unit) = match word.trim() {
        "ms" | "millisecond" | "milliseconds" => (1, TimeUnit::Millisecond),
        "s" | "sec" | "secs" | "second" | "seconds" => (1, TimeUnit::Second),
        "m" | "min" | "mins" | "minute" | "minutes" => (1, TimeUnit::Minute),
        "h" | "hour" | "hours" => (1, TimeUnit::Hour),
        "d" | "day" | "days" => (1, TimeUnit::Day),
        "w" | "week" | "weeks" => (1, TimeUnit::Week),
        "mon" | "mons" | "month" | "months" => (1, TimeUnit::Month),
        "quarter" => (3, TimeUnit::Month),
        "y" | "year" | "years" => (1, TimeUnit::Year),
        _ => return None,
    };
    Some(DurationLiteral { count: count.checked_mul(factor)?, unit })
}
