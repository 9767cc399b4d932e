//! The WHERE clause of SHOW, which InfluxDB answers from its index of series.

use model::{Code, Error, Result, Zone};

use crate::context::Context;
use crate::plan::{Schema, TimeRange, Where, is_time};
use crate::scalar::Filter;
use crate::syntax::ast::{Cast, Comparison, Expr, ExprKind, Literal, Show};

/// Checks the clause, and returns its time range, if it has one.
///
/// InfluxDB's index knows only which shards hold a series, so the range is widened to its default shards: whole weeks.
pub(super) fn time_range(cx: &Context, show: &Show) -> Result<Option<TimeRange>> {
    let time = split(cx, show.condition.as_ref(), &Schema::default())?.time;
    Ok((time != TimeRange::ALL).then(|| time.whole_weeks()))
}

/// The part of the clause that selects series of a measurement with these keys.
pub(super) fn filter(cx: &Context, condition: Option<&Expr>, schema: &Schema) -> Result<Filter> {
    // Without fields, every name that is left is a tag.
    split(cx, condition, schema)?.resolve(&Schema::default(), cx)
}

fn split(cx: &Context, condition: Option<&Expr>, schema: &Schema) -> Result<Where> {
    let condition = condition.map(|condition| without_fields(condition, schema)).transpose()?;
    Where::split(condition.as_ref(), cx.now_ns, Zone::UTC)
}

/// Replaces each test of a field with `true`, as InfluxDB does. Grafana's editor sends them.
fn without_fields(expr: &Expr, schema: &Schema) -> Result<Expr> {
    let all = |operands: &[Expr]| -> Result<Vec<Expr>> {
        operands.iter().map(|operand| without_fields(operand, schema)).collect()
    };
    let kind = match &expr.kind {
        ExprKind::And(operands) => ExprKind::And(all(operands)?),
        ExprKind::Or(operands) => ExprKind::Or(all(operands)?),
        _ if tests_field(expr, schema)? => ExprKind::Literal(Literal::Boolean(true)),
        kind => kind.clone(),
    };
    Ok(Expr { kind, place: expr.place })
}

fn tests_field(test: &Expr, schema: &Schema) -> Result<bool> {
    let refusal = |message: &str| {
        Error::text(Code::InvalidOperation, message)
            .at(test.place.into())
            .hint("SHOW compares a tag with a string or a regular expression, as in host = 'a'")
    };
    let (key, is_text) = match &test.kind {
        ExprKind::Comparison { left, right, .. } if is_time(left) || is_time(right) => return Ok(false),
        ExprKind::Comparison { operator: Comparison::Equal | Comparison::NotEqual, left, right } => {
            match (&left.kind, &right.kind) {
                (ExprKind::Literal(_), ExprKind::Literal(_)) => return Ok(false),
                (key, ExprKind::Literal(value)) | (ExprKind::Literal(value), key) => {
                    (key, matches!(value, Literal::String(_)))
                }
                _ => return Err(refusal("the right side of a comparison must be a tag value string")),
            }
        }
        ExprKind::Comparison { .. } => return Err(refusal("invalid tag comparison operator")),
        ExprKind::Matches { operand, .. } => (&operand.kind, true),
        _ => return Ok(false),
    };
    let ExprKind::Name { name, cast } = key else {
        return Err(refusal("the left side of a comparison must be a tag key"));
    };
    let is_field = match cast {
        Some(cast) => *cast != Cast::Tag,
        None => schema.fields.contains_key(name) && !schema.tags.contains(name),
    };
    Ok(is_field || !is_text)
}
