//! Reads the RANGE, EVERY and FILL clauses of INTERP.

use compute::expr::{Typed, all_of, binary, scalar_ticks};
use compute::function::cast;
use compute::operator::fill::{FillMode, Points};
use compute::source::TimeRange;
use datafusion::logical_expr::{Expr as DfExpr, Operator};
use model::{Code, Error, Precision, Result, Value};
use sql::ast::{BinaryOp, Expr, Fill, InterpRange, Select};

use crate::binder::scope::Scope;
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::fill::{Method, positive_ticks, values_mismatch};

/// The checked clauses.
pub(super) struct Clauses<'a> {
    range: TimeRange,
    pub(super) points: Points,
    pub(super) method: Method<'a>,
    /// A point without the neighbours that its mode needs gives no row.
    pub(super) omits_unfilled: bool,
}

impl<'a> Clauses<'a> {
    pub(super) fn read(
        cx: &Context<'_>,
        scope: &Scope,
        select: &'a Select,
        precision: Precision,
    ) -> Result<Self> {
        let missing = || {
            Error::text(Code::InterpClause, "Missing RANGE clause, EVERY clause or FILL clause")
                .hint("write RANGE(start, end) EVERY(duration) FILL(mode), or RANGE(time) FILL(mode)")
        };
        let (Some(InterpRange { range: Some((start, end)), around, every }), Some(fill)) =
            (&select.interp, &select.fill)
        else {
            return Err(missing());
        };
        if end.is_some() && every.is_none() {
            return Err(missing());
        }
        let first = instant(cx, scope, start, precision)?;
        let last_inclusive = end.as_ref().map_or(Ok(first), |end| instant(cx, scope, end, precision))?;
        let range = TimeRange { first, last_inclusive };
        let step = every.map_or(Ok(1), |every| positive_ticks(every, precision, "EVERY"))?;

        let mut method = Method::of(fill, select, precision)?;
        match around {
            Some(_) if !method.copies_neighbour() => {
                let message = "Range with interval can only used with fill PREV/NEXT/NEAR";
                return Err(Error::text(Code::WrongValueType, message));
            }
            Some(_) if select.surround.is_some() => {
                return Err(Error::of(Code::InterpClause)
                    .hint("give the distance in RANGE or in SURROUND, not in both"));
            }
            Some(distance) => {
                method.distance_max = Some(positive_ticks(*distance, precision, "RANGE")?);
                method.values = Some(select.fill_defaults.as_slice());
            }
            None if select.fill_defaults.is_empty() => {}
            None => return Err(values_mismatch().hint("default values in FILL need a distance in RANGE")),
        }
        let omits_unfilled =
            method.distance_max.is_none() && !matches!(fill, Fill::Null { .. } | Fill::Value { .. });
        Ok(Self { range, points: Points::every(step, range)?, method, omits_unfilled })
    }

    /// A condition on `time` that skips rows which cannot affect the result.
    pub(super) fn relevant_rows(&self, time: &Typed) -> Option<DfExpr> {
        // Otherwise any row makes its partition appear.
        if !self.omits_unfilled {
            return None;
        }
        let bound =
            |op, ticks| binary(time.expr.clone(), op, Typed::timestamp(Some(ticks), time.ty.precision).expr);
        let lower = bound(Operator::GtEq, self.range.first);
        let upper = bound(Operator::LtEq, self.range.last_inclusive);
        match self.method.mode {
            FillMode::Constant => all_of(vec![lower, upper]),
            FillMode::Prev => Some(upper),
            FillMode::Next => Some(lower),
            FillMode::Near | FillMode::Linear => None,
        }
    }
}

/// The ticks of a bound of RANGE.
fn instant(cx: &Context<'_>, scope: &Scope, expr: &Expr, precision: Precision) -> Result<i64> {
    let value = Binder::rows(&cx.bind, scope, Clause::Where).value(&as_timestamp(cx, expr, precision)?)?;
    let ticks = if value.ty.is_timestamp() {
        cast::rescaled(value, precision)?.folded()?.constant().and_then(scalar_ticks)
    } else {
        value.integer()
    };
    ticks.ok_or_else(|| {
        Error::of(Code::InvalidTimestamp).hint("the bounds of RANGE must be constant timestamps")
    })
}

/// Reads a text or an integer as a timestamp, also where durations are added to it.
fn as_timestamp(cx: &Context<'_>, expr: &Expr, precision: Precision) -> Result<Expr> {
    Ok(match expr {
        Expr::Literal(Value::Text(text)) => {
            let ticks =
                model::parse_timestamp(text, precision, cx.bind.session.zone).or_else(|| text.parse().ok());
            Expr::Literal(Value::Timestamp(ticks.ok_or_else(|| Error::of(Code::InvalidTimestamp))?))
        }
        Expr::Literal(Value::Int(ticks)) => Expr::Literal(Value::Timestamp(*ticks)),
        Expr::Binary { left, op: op @ (BinaryOp::Plus | BinaryOp::Minus), right } => {
            Expr::Binary { left: Box::new(as_timestamp(cx, left, precision)?), op: *op, right: right.clone() }
        }
        _ => expr.clone(),
    })
}
