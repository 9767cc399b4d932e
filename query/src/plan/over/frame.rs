//! Binds ROWS and RANGE frames.

use compute::expr::Typed;
use compute::function::coerce::to_double;
use compute::function::over::ROW_OFFSET_MAX;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{WindowFrame, WindowFrameBound, WindowFrameUnits};
use model::{Code, DataType, Error, Precision, Result};
use sql::ast::{Expr, Frame, FrameBound};

use super::buffer::{Reach, number};
use crate::binder::scope::Scope;
use crate::binder::{BindContext, Binder, Clause};

/// A timestamp plus this many ticks cannot overflow.
const TICKS_MAX: i64 = 1 << 62;

/// A frame, and the rows that it keeps in memory.
pub(super) struct BoundFrame {
    pub(super) frame: WindowFrame,
    pub(super) reach: Reach,
}

impl BoundFrame {
    /// Whether rows leave the frame as it moves.
    pub(super) fn is_sliding(&self) -> bool {
        !self.frame.start_bound.is_unbounded()
    }

    /// ROWS UNBOUNDED PRECEDING, for functions that ignore their frame.
    pub(super) fn running() -> WindowFrame {
        let start = WindowFrameBound::Preceding(ScalarValue::UInt64(None));
        WindowFrame::new_bounds(WindowFrameUnits::Rows, start, WindowFrameBound::CurrentRow)
    }
}

/// Binds the frame of a window with the ORDER BY `keys`. A RANGE with offsets casts its key to their type.
pub(super) fn bind_frame(
    cx: &BindContext<'_>,
    frame: Option<&Frame>,
    keys: &mut [Typed],
) -> Result<BoundFrame> {
    let default = Frame { is_range: true, start: FrameBound::Preceding(None), end: FrameBound::CurrentRow };
    let whole =
        Frame { is_range: false, start: FrameBound::Preceding(None), end: FrameBound::Following(None) };
    let mut frame = frame.unwrap_or(&default);
    check_bounds(frame)?;
    let has_offsets = offset(&frame.start).or(offset(&frame.end)).is_some();
    if frame.is_range && !has_offsets && keys.is_empty() {
        // Without ORDER BY, all rows are peers.
        frame = &whole;
    }
    let mut offsets = Vec::new();
    for expr in [&frame.start, &frame.end].into_iter().filter_map(offset) {
        offsets.push(match frame.is_range {
            true => range_offset(cx, expr, keys)?,
            false => rows_offset(cx, expr)?,
        });
    }
    if frame.is_range && has_offsets {
        offsets = unify_range(offsets, keys)?;
    }
    let span = offsets.iter().map(number).sum::<Option<f64>>().unwrap_or(0.0);
    let rows =
        offsets.iter().map(|rows| if let ScalarValue::UInt64(Some(rows)) = rows { *rows } else { 0 }).sum();
    let mut offsets = offsets.into_iter();
    let [start, end] = [&frame.start, &frame.end].map(|bound| {
        let value = offset(bound).and_then(|_| offsets.next()).unwrap_or(ScalarValue::UInt64(None));
        match bound {
            FrameBound::Preceding(_) => WindowFrameBound::Preceding(value),
            FrameBound::CurrentRow => WindowFrameBound::CurrentRow,
            FrameBound::Following(_) => WindowFrameBound::Following(value),
        }
    });
    check_offsets(&start, &end)?;
    let units = match keys.first() {
        _ if !frame.is_range => WindowFrameUnits::Rows,
        // DataFusion has no RANGE over bytes. Without offsets, GROUPS means the same.
        Some(key) if key.ty.is_binary() || key.ty.json_member => WindowFrameUnits::Groups,
        _ => WindowFrameUnits::Range,
    };
    let distance = frame.is_range.then_some(span);
    let reach = Reach { rows, distance, partition: false, everything: end.is_unbounded() };
    Ok(BoundFrame { frame: WindowFrame::new_bounds(units, start, end), reach })
}

fn offset(bound: &FrameBound) -> Option<&Expr> {
    match bound {
        FrameBound::Preceding(offset) | FrameBound::Following(offset) => offset.as_ref(),
        FrameBound::CurrentRow => None,
    }
}

fn invalid(reason: &str) -> Error {
    Error::text(Code::InvalidUsage, format!("invalid window frame: {reason}"))
}

fn check_bounds(frame: &Frame) -> Result<()> {
    use FrameBound::{CurrentRow, Following, Preceding};
    match (&frame.start, &frame.end) {
        (Following(None), _) | (_, Preceding(None)) | (CurrentRow, Preceding(_)) => Err(reversed()),
        (Following(_), Preceding(_) | CurrentRow) => Err(reversed()),
        _ => Ok(()),
    }
}

fn check_offsets(start: &WindowFrameBound, end: &WindowFrameBound) -> Result<()> {
    use WindowFrameBound::{Following, Preceding};
    match (start, end) {
        (Preceding(far), Preceding(near)) | (Following(near), Following(far))
            if !far.is_null() && far < near =>
        {
            Err(reversed())
        }
        _ => Ok(()),
    }
}

fn reversed() -> Error {
    invalid("it starts after its end")
}

fn constant(cx: &BindContext<'_>, expr: &Expr) -> Result<Typed> {
    Binder::rows(cx, &Scope::default(), Clause::Argument).value(expr)
}

fn rows_offset(cx: &BindContext<'_>, expr: &Expr) -> Result<ScalarValue> {
    let rows = if matches!(expr, Expr::Duration(_)) { None } else { constant(cx, expr)?.integer() };
    let rows = rows.and_then(|rows| u64::try_from(rows.min(ROW_OFFSET_MAX)).ok());
    rows.map(ScalarValue::from).ok_or_else(|| invalid("a ROWS offset must be a non-negative integer"))
}

/// A duration for a TIMESTAMP key, otherwise a BIGINT or a DOUBLE.
fn range_offset(cx: &BindContext<'_>, expr: &Expr, keys: &[Typed]) -> Result<ScalarValue> {
    let [key] = keys else { return Err(invalid("a RANGE offset needs exactly one ORDER BY expression")) };
    if key.ty.is_timestamp() {
        let ticks = match expr {
            Expr::Duration(duration) => duration.ticks(key.ty.precision),
            _ => constant(cx, expr)?.integer(),
        };
        let ticks = ticks
            .filter(|ticks| (0..=TICKS_MAX).contains(ticks))
            .ok_or_else(|| invalid("a RANGE offset must be a non-negative duration of fixed length"))?;
        return Ok(match key.ty.precision {
            Precision::Ms => ScalarValue::DurationMillisecond(Some(ticks)),
            Precision::Us => ScalarValue::DurationMicrosecond(Some(ticks)),
            Precision::Ns => ScalarValue::DurationNanosecond(Some(ticks)),
        });
    }
    if matches!(expr, Expr::Duration(_)) {
        return Err(invalid("a duration needs ORDER BY on a TIMESTAMP"));
    }
    if !key.ty.is_numeric() {
        return Err(invalid("a RANGE offset needs ORDER BY on a number or a TIMESTAMP"));
    }
    let value = constant(cx, expr)?;
    let offset = match value.integer() {
        Some(integer) => Some(ScalarValue::from(integer)),
        None if value.ty.is_numeric() => to_double(value)?.folded()?.constant().cloned(),
        None => None,
    };
    offset
        .filter(|offset| number(offset).is_some_and(|number| number >= 0.0))
        .ok_or_else(|| invalid("a RANGE offset must be a non-negative number"))
}

/// Gives a numeric key and its offsets one type.
fn unify_range(offsets: Vec<ScalarValue>, keys: &mut [Typed]) -> Result<Vec<ScalarValue>> {
    let Some(key) = keys.first_mut().filter(|key| !key.ty.is_timestamp()) else { return Ok(offsets) };
    if key.ty.is_decimal() || key.ty.data == Some(DataType::UBigInt) {
        return Err(Error::not_supported("RANGE offsets on DECIMAL and BIGINT UNSIGNED")
            .hint("cast the ORDER BY expression to BIGINT or DOUBLE"));
    }
    if key.ty.is_integer() && offsets.iter().all(|offset| matches!(offset, ScalarValue::Int64(_))) {
        *key = key.clone().arrow_cast(DataType::BigInt)?;
        return Ok(offsets);
    }
    *key = to_double(key.clone())?;
    Ok(offsets.iter().map(|offset| ScalarValue::Float64(number(offset))).collect())
}
