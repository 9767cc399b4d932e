//! Splits a WHERE clause into a time range and a condition on tags and fields.

use model::{Code, Error, Result, Zone};

use super::constant::{Folded, Folder, saturated, whole_number};
use super::function::check_count;
use super::names::Names;
use super::time::{format_date, starts_with_date};
use super::{Schema, TimeRange, filter, invalid};
use crate::scalar::{Filter, Math, Regexes, Rules};
use crate::syntax::ast::{Comparison, Expr, ExprKind, Literal, Place};

const TIME_HINT: &str =
    "compare time with a constant, such as now() - 1h, 1767225600000ms or '2026-01-01T00:00:00Z'";

/// A checked WHERE clause.
#[derive(Clone, Debug)]
pub(crate) struct Where {
    /// What all conditions on time allow. As in InfluxDB, they apply to every row even if they stand under `OR`.
    pub time: TimeRange,
    /// The other conditions, with constants folded.
    pub(super) rest: Option<Expr>,
}

impl Where {
    /// `zone` is that of date strings without an offset.
    pub fn split(condition: Option<&Expr>, now_ns: i64, zone: Zone) -> Result<Self> {
        let mut time = TimeRange::ALL;
        let rest = match condition {
            Some(condition) => take_time(condition, Folder { now_ns: Some(now_ns), zone }, &mut time)?,
            None => None,
        };
        Ok(Self { time, rest })
    }

    /// The condition for measurements with these keys. A name that the schema lacks counts as a tag.
    pub fn resolve(&self, schema: &Schema, regexes: &dyn Regexes) -> Result<Filter> {
        filter::resolve(self.rest.as_ref(), &Names::new(schema, &[]), regexes, Rules::PointFilter)
    }
}

/// Narrows `time` by the conditions on time, and returns the others.
fn take_time(expr: &Expr, folder: Folder, time: &mut TimeRange) -> Result<Option<Expr>> {
    let (operator, bound) = match &expr.kind {
        ExprKind::And(operands) | ExprKind::Or(operands) => {
            let mut rest = Vec::new();
            for operand in operands {
                rest.extend(take_time(operand, folder, time)?);
            }
            if rest.len() < 2 {
                return Ok(rest.pop());
            }
            let kind =
                if matches!(expr.kind, ExprKind::And(_)) { ExprKind::And(rest) } else { ExprKind::Or(rest) };
            return Ok(Some(Expr { kind, place: expr.place }));
        }
        ExprKind::Comparison { operator, left, right } if is_time(left) => (*operator, right),
        ExprKind::Comparison { operator, left, right } if is_time(right) => (mirrored(*operator), left),
        ExprKind::Matches { operand, .. } if is_time(operand) => {
            return Err(incompatible("RegexLiteral", expr.place));
        }
        _ => return condition(folder.simplify(expr)).map(Some),
    };
    let at = time_of(bound, folder)?;
    let (first, last) = match operator {
        Comparison::Equal => (at, at),
        Comparison::Less => (i64::MIN, at.saturating_sub(1)),
        Comparison::LessOrEqual => (i64::MIN, at),
        Comparison::Greater => (at.saturating_add(1), i64::MAX),
        Comparison::GreaterOrEqual => (at, i64::MAX),
        Comparison::NotEqual => {
            let message = "invalid time comparison operator: !=";
            return Err(invalid(Code::InvalidOperation, expr.place, message, "use =, <, <=, > or >="));
        }
    };
    *time = time.intersect(TimeRange { first, last });
    Ok(None)
}

pub(crate) fn is_time(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Name { name, .. } if name.eq_ignore_ascii_case("time"))
}

/// The operator for swapped operands.
pub(crate) fn mirrored(operator: Comparison) -> Comparison {
    match operator {
        Comparison::Less => Comparison::Greater,
        Comparison::LessOrEqual => Comparison::GreaterOrEqual,
        Comparison::Greater => Comparison::Less,
        Comparison::GreaterOrEqual => Comparison::LessOrEqual,
        Comparison::Equal | Comparison::NotEqual => operator,
    }
}

fn time_of(bound: &Expr, folder: Folder) -> Result<i64> {
    let folded = folder.fold(bound);
    if let Some(time) = folder.time(&folded) {
        let fault = match saturated(time) {
            at if at > TimeRange::ALL.last => "overflows",
            at if at <= TimeRange::ALL.first => "underflows",
            at => return Ok(at),
        };
        let message = format!("time {} {fault} time literal", format_date(time));
        return Err(invalid(
            Code::TimestampOutOfRange,
            bound.place,
            message,
            "use a time in the years 1678 to 2261",
        ));
    }
    let found = match &folded {
        Folded::Literal(Literal::Duration(at)) => return Ok(*at),
        Folded::Literal(Literal::String(text)) if starts_with_date(text) => {
            let hint = "write '2026-01-01', '2026-01-01 00:00:00' or '2026-01-01T00:00:00Z'";
            return Err(invalid(Code::InvalidTimestamp, bound.place, "invalid timestamp string", hint));
        }
        Folded::Literal(Literal::String(_)) => "StringLiteral",
        Folded::Literal(Literal::Boolean(_)) => "BooleanLiteral",
        Folded::Literal(number) => {
            return whole_number(number).ok_or_else(|| incompatible("UnsignedLiteral", bound.place));
        }
        Folded::Other(ExprKind::Name { .. }) => "VarRef",
        Folded::Other(ExprKind::Call { .. }) => "Call",
        Folded::Other(_) | Folded::Time(_) => "BinaryExpr",
    };
    Err(incompatible(found, bound.place))
}

fn incompatible(found: &str, place: Place) -> Error {
    let message = format!("invalid operation: time and *influxql.{found} are not compatible");
    invalid(Code::InvalidTimestamp, place, message, TIME_HINT)
}

/// Checks an operand of `AND` or `OR`, or a whole clause.
fn condition(expr: Expr) -> Result<Expr> {
    match expr.kind {
        ExprKind::Comparison { .. } | ExprKind::Matches { .. } | ExprKind::Literal(Literal::Boolean(_)) => {
            check_operands(&expr)?;
            Ok(expr)
        }
        _ => Err(not_a_condition(&expr)),
    }
}

fn check_operands(expr: &Expr) -> Result<()> {
    match &expr.kind {
        ExprKind::Literal(_) | ExprKind::Name { .. } => Ok(()),
        ExprKind::Wildcard(_) | ExprKind::Regex(_) => Err(not_a_condition(expr)),
        ExprKind::Call { name, arguments } => {
            let Some(function) = Math::named(name) else {
                let message = format!("invalid function call in condition: {expr}");
                let hint = "compute it in a subquery, and put the condition in the outer statement";
                return Err(invalid(Code::NoAggregation, expr.place, message, hint));
            };
            check_count(name, arguments, function.arity(), function.arity(), expr.place)?;
            arguments.iter().try_for_each(check_operands)
        }
        ExprKind::Arithmetic { left, right, .. } | ExprKind::Comparison { left, right, .. } => {
            check_operands(left)?;
            check_operands(right)
        }
        ExprKind::Matches { operand, .. } => check_operands(operand),
        ExprKind::And(operands) | ExprKind::Or(operands) => operands.iter().try_for_each(check_operands),
    }
}

fn not_a_condition(expr: &Expr) -> Error {
    let message = format!("invalid condition expression: {expr}");
    invalid(
        Code::InvalidOperation,
        expr.place,
        message,
        "write a comparison, such as host = 'a' or value > 0",
    )
}
