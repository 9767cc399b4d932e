//! Rewrites syntax that DataFusion lacks or reads differently, and the functions that depend on the session.

use std::ops::ControlFlow;

use compute::session::Session;
use model::{Error, Precision, Result, Zone, format_timestamp};
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    BinaryOperator, CastKind, CharacterLength, DataType, Expr, Function, LimitClause, Query, Select, SetExpr,
    TimezoneInfo, UnaryOperator, Value, WindowType,
};

use super::named_windows::NamedWindows;
use super::operator_names::{AT_TIME_ZONE, BRANCHES, NEGATE, NUMERIC, ROUNDED_TIME};
use super::syntax_nodes::{binary, call, cast, number, operator, plain_call, take, text};
use super::types::TimeTypes;
use super::{arguments, calls, frames, intervals, literals, patterns, time_arguments};

/// Rewrites `query` and all of its subqueries.
pub(super) fn rewrite(query: &mut Query, session: &Session, times: TimeTypes) -> Result<()> {
    visit_mut(NodeMut::Query(query), &mut Rewriter { session, times, windows: Vec::new() })
}

struct Rewriter<'a> {
    session: &'a Session,
    times: TimeTypes,
    /// The WINDOW clauses of the queries being visited, innermost last.
    windows: Vec<NamedWindows>,
}

fn flow(result: Result<()>) -> ControlFlow<Error> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

impl VisitorMut for Rewriter<'_> {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(fetch_as_limit(query))?;
        // ORDER BY can use the windows of the SELECT.
        let windows = query.body.as_select().map(|select| select.named_window.clone());
        flow(NamedWindows::new(windows.unwrap_or_default()).map(|windows| self.windows.push(windows)))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.windows.pop();
        if let SetExpr::Values(values) = &mut *query.body {
            literals::mark_values(values);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        select.selection.iter_mut().chain(&mut select.having).for_each(literals::as_condition);
        flow(
            NamedWindows::new(std::mem::take(&mut select.named_window))
                .map(|windows| self.windows.push(windows)),
        )
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<Error> {
        self.windows.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(function) = expr
            && let Some(windows) = self.windows.last()
            && let Some(over) = function.over.take()
        {
            let window = windows.resolve(over).and_then(|mut window| {
                frames::mark_key(&mut window)?;
                Ok(window)
            });
            return flow(window.map(|window| function.over = Some(WindowType::WindowSpec(window))));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(patterns::rewrite(expr))?;
        flow(calls::rewrite(expr))?;
        flow(intervals::rewrite(expr))?;
        if let Expr::Function(function) = expr {
            flow(arguments::mark(function))?;
        }
        literals::mark_operands(expr);
        *expr = self.rewritten(take(expr));
        time_arguments::mark(expr);
        ControlFlow::Continue(())
    }
}

/// Turns FETCH FIRST into LIMIT.
fn fetch_as_limit(query: &mut Query) -> Result<()> {
    let Some(fetch) = query.fetch.take() else { return Ok(()) };
    let offset = match query.limit_clause.take() {
        _ if fetch.with_ties || fetch.percent => {
            return Err(Error::not_supported(fetch).hint("use LIMIT, or filter on rank() in a subquery"));
        }
        None => None,
        Some(LimitClause::LimitOffset { limit: None, offset, .. }) => offset,
        Some(_) => return Err(Error::not_supported("LIMIT with FETCH").hint("use one of them")),
    };
    let limit = Some(fetch.quantity.unwrap_or_else(|| number(1)));
    query.limit_clause = Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() });
    Ok(())
}

impl Rewriter<'_> {
    fn rewritten(&self, expr: Expr) -> Expr {
        match expr {
            Expr::AtTimeZone { timestamp, time_zone } => operator(*timestamp, AT_TIME_ZONE, *time_zone),
            Expr::Substring { expr, substring_from, substring_for, .. } => {
                let start = substring_from.map_or_else(|| number(1), |start| *start);
                call("substr", [*expr, start].into_iter().chain(substring_for.map(|count| *count)).collect())
            }
            Expr::Case { .. } => operator(expr, BRANCHES, Expr::value(Value::Null)),
            Expr::Subquery(ref query) if matches!(*query.body, SetExpr::SetOperation { .. }) => {
                operator(expr, BRANCHES, Expr::value(Value::Null))
            }
            Expr::Extract { .. } => operator(expr, NUMERIC, Expr::value(Value::Null)),
            Expr::TypedString(literal) if rounded_time(&literal.data_type).is_some() => {
                self.rewritten(cast(Expr::Value(literal.value), literal.data_type))
            }
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, .. }
                if let Some((digits, unrounded)) = rounded_time(&data_type) =>
            {
                cast(operator(cast(*expr, unrounded), ROUNDED_TIME, number(digits)), data_type)
            }
            Expr::Cast { ref data_type, .. } => match text_length(data_type) {
                Some(length) => call("left", vec![expr, number(length)]),
                None => expr,
            },
            Expr::Value(ref literal) => match &literal.value {
                Value::Number(digits, _) if is_double(digits) => {
                    cast(text(digits), DataType::DoublePrecision)
                }
                _ => expr,
            },
            Expr::Function(function) => self.session_function(&function).unwrap_or(Expr::Function(function)),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } if !matches!(*expr, Expr::Value(_)) => {
                operator(Expr::value(Value::Null), NEGATE, *expr)
            }
            Expr::UnaryOp { op: UnaryOperator::BitwiseNot, expr } => {
                binary(*expr, BinaryOperator::PGBitwiseXor, cast(text("-1"), DataType::BigInt(None)))
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. }
                if !elements(&right).is_empty() =>
            {
                Expr::InList { expr: left, list: elements(&right).to_vec(), negated: false }
            }
            Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right }
                if !elements(&right).is_empty() =>
            {
                Expr::InList { expr: left, list: elements(&right).to_vec(), negated: true }
            }
            other => other,
        }
    }

    /// The replacement of a function that needs the session.
    fn session_function(&self, function: &Function) -> Option<Expr> {
        let (name, args) = plain_call(function)?;
        let now = || {
            let precision = self.times.computed_precision();
            let now_ns = self.session.now_ns - self.session.now_ns.rem_euclid(precision.ns_per_tick());
            let time = text(&format_timestamp(now_ns, Precision::Ns, Zone::UTC));
            cast(time, DataType::Timestamp(None, TimezoneInfo::Tz))
        };
        Some(match (name.as_str(), args.as_slice()) {
            ("current_user" | "session_user" | "user", []) => {
                text(self.session.user.rsplit_once('@').map_or(&self.session.user, |(name, _)| name))
            }
            ("current_database" | "current_schema", []) => {
                cast(self.session.database.as_deref().map_or(Expr::value(Value::Null), text), DataType::Text)
            }
            ("date", [value]) => cast((*value).clone(), DataType::Date),
            ("timezone", [zone, time]) => operator((*time).clone(), AT_TIME_ZONE, (*zone).clone()),
            _ => return clock_function(&name, &args, &now),
        })
    }
}

/// The replacement of a function that reads the clock. `now` gives a timestamp with a zone.
pub(super) fn clock_function(name: &str, args: &[&Expr], now: &dyn Fn() -> Expr) -> Option<Expr> {
    Some(match (name, args) {
        ("now" | "current_timestamp" | "transaction_timestamp" | "statement_timestamp", []) => now(),
        ("localtimestamp", []) => cast(now(), DataType::Timestamp(None, TimezoneInfo::None)),
        ("current_date", []) => cast(now(), DataType::Date),
        ("current_time" | "localtime", []) => cast(now(), DataType::Time(None, TimezoneInfo::None)),
        ("age", [time]) => call("age", vec![cast(now(), DataType::Date), (*time).clone()]),
        _ => return None,
    })
}

/// The elements of `ARRAY[..]`, or none for another expression.
fn elements(expr: &Expr) -> &[Expr] {
    match expr {
        Expr::Array(array) => &array.elem,
        _ => &[],
    }
}

/// Whether a number has an exponent, or too many digits for a DECIMAL.
fn is_double(number: &str) -> bool {
    let digits = number.bytes().filter(u8::is_ascii_digit).count();
    number.contains(['e', 'E']) || digits > usize::from(model::DECIMAL_DIGITS_MAX)
}

/// The number of characters that a cast to `data_type` keeps.
fn text_length(data_type: &DataType) -> Option<u64> {
    use DataType::{Char, CharVarying, Character, CharacterVarying, Varchar};
    match data_type {
        Char(None) | Character(None) => Some(1),
        Varchar(length)
        | Char(length)
        | Character(length)
        | CharacterVarying(length)
        | CharVarying(length) => match length.as_ref()? {
            CharacterLength::IntegerLength { length, .. } => Some(*length),
            CharacterLength::Max => None,
        },
        _ => None,
    }
}

/// The digits after the second to which a cast to `data_type` rounds, and the same type without them.
fn rounded_time(data_type: &DataType) -> Option<(u64, DataType)> {
    match *data_type {
        DataType::Timestamp(Some(digits @ ..=6), zone) => Some((digits, DataType::Timestamp(None, zone))),
        DataType::Time(Some(digits), zone) => Some((digits, DataType::Time(None, zone))),
        _ => None,
    }
}
