//! Signatures of the functions over a sequence of rows. The planner evaluates them with operators.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, lit};
use model::{Code, DataType, Error, Precision, Result};
use sql::ast;

use super::call::{Call, range_error, type_error, unit_ticks, value_error};
use super::cast::cast;
use super::coerce::to_double;
use super::registry::{Category, Registry};
use crate::error::from_datafusion;
use crate::expr::{Ty, Typed, binary};

const MAVG_ROWS_MAX: usize = 1000;
/// The limit of both the count and the offset of TAIL.
const TAIL_ROWS_MAX: usize = 100;

pub(super) fn register(registry: &mut Registry) {
    registry.planned("diff", 1..=2, Category::Sequence);
    registry.planned("derivative", 3..=3, Category::Sequence).unit_at(1);
    registry.planned("csum", 1..=1, Category::Sequence);
    registry.planned("mavg", 2..=2, Category::Sequence);
    registry.planned("statecount", 3..=3, Category::Sequence);
    registry.planned("stateduration", 3..=4, Category::Sequence).unit_at(3);
    registry.planned("fill_forward", 1..=1, Category::Sequence);
    registry.planned("lag", 1..=3, Category::Sequence);
    registry.planned("lead", 1..=3, Category::Sequence);
    registry.planned("unique", 1..=1, Category::Sequence);
    registry.planned("tail", 2..=3, Category::Sequence);
    registry.planned("interp", 1..=2, Category::Interp);
}

/// A checked call.
#[derive(Clone, Debug)]
pub struct SequenceCall {
    /// How the result is computed.
    pub algorithm: Algorithm,
    /// The value of each row, in the type that the algorithm reads.
    pub input: Expr,
    /// The type of the result.
    pub result: Ty,
}

/// How a call is evaluated.
#[derive(Clone, Debug)]
pub enum Algorithm {
    /// A running calculation over the rows in time order.
    Fold(Fold),
    /// LAG or LEAD.
    Shift {
        /// The distance to the row that is read.
        rows: usize,
        /// Whether that row follows the current one.
        is_lead: bool,
        /// The result where there is no such row.
        default: Box<Expr>,
    },
    /// UNIQUE
    Unique,
    /// TAIL
    Tail {
        /// The number of rows to return.
        rows: usize,
        /// The number of rows to skip at the end.
        offset: usize,
    },
}

/// A function of the current row and a small state that earlier rows have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fold {
    /// Reads BIGINT, BIGINT UNSIGNED or DOUBLE.
    Diff {
        /// Whether negative results are left out.
        drops_negative: bool,
        /// Whether NULL results are left out.
        drops_null: bool,
    },
    /// Reads DOUBLE.
    Derivative {
        /// The unit of time.
        unit_ticks: i64,
        /// Whether negative results are left out.
        drops_negative: bool,
    },
    /// Reads BIGINT, BIGINT UNSIGNED or DOUBLE.
    Sum,
    /// Reads DOUBLE.
    MovingAverage {
        /// The number of values in each average.
        rows: usize,
    },
    /// Reads the condition as BOOL.
    StateCount,
    /// Reads the condition as BOOL.
    StateDuration {
        /// The unit of time.
        unit_ticks: i64,
    },
    /// Reads any type.
    FillForward,
}

/// Checks the arguments of a call. `precision` is that of the timeline.
pub fn bind(call: &Call<'_>, precision: Precision) -> Result<SequenceCall> {
    let value = call.arg(0)?;
    let same_type = |algorithm| SequenceCall { algorithm, input: value.expr.clone(), result: value.ty };
    match call.name {
        "fill_forward" => Ok(same_type(Algorithm::Fold(Fold::FillForward))),
        "lag" | "lead" => shift(call),
        "unique" if !value.expr.any_column_refs() => {
            Err(Error::text(Code::ParameterColumn, format!("{} : unique", Code::ParameterColumn.message())))
        }
        "unique" => Ok(same_type(Algorithm::Unique)),
        "tail" => {
            let rows = count(call, 1, 1, TAIL_ROWS_MAX)?;
            Ok(same_type(Algorithm::Tail { rows, offset: count(call, 2, 0, TAIL_ROWS_MAX)? }))
        }
        _ => numeric(call, precision),
    }
}

fn numeric(call: &Call<'_>, precision: Precision) -> Result<SequenceCall> {
    let value = call.arg(0)?.clone();
    let is_ordinal = call.name == "diff" && (value.ty.is_bool() || value.ty.is_timestamp());
    if !value.ty.is_numeric() && !is_ordinal {
        return Err(type_error(call.name));
    }
    let (fold, input) = match call.name {
        "diff" => {
            let option = constant(call, 1)?.unwrap_or(0);
            if !(0..=3).contains(&option) {
                return Err(value_error(call.name));
            }
            (
                Fold::Diff { drops_negative: option & 1 != 0, drops_null: option & 2 != 0 },
                widened(call, value)?,
            )
        }
        "derivative" => {
            let unit_ticks = derivative_unit(call, precision)?;
            call.integer(2)?;
            (Fold::Derivative { unit_ticks, drops_negative: call.flag(2, false)? }, to_double(value)?)
        }
        "csum" => (Fold::Sum, widened(call, value)?),
        "mavg" => (Fold::MovingAverage { rows: count(call, 1, 1, MAVG_ROWS_MAX)? }, to_double(value)?),
        "statecount" => (Fold::StateCount, state(call, value)?),
        _ => {
            let state = state(call, value)?;
            let unit = call.unit(3)?.map(|unit| unit_ticks(call.name, unit, precision)).transpose()?;
            (Fold::StateDuration { unit_ticks: unit.unwrap_or(1) }, state)
        }
    };
    let is_bigint = input.ty.is_bool() || (call.name == "diff" && input.ty.is_integer());
    let result = if is_bigint { Ty::plain(DataType::BigInt) } else { input.ty };
    Ok(SequenceCall { algorithm: Algorithm::Fold(fold), input: input.expr, result })
}

/// The value in the 64-bit type of its kind. A DECIMAL has none that keeps its digits.
fn widened(call: &Call<'_>, value: Typed) -> Result<Typed> {
    match value.ty {
        ty if ty.is_decimal() => Err(type_error(call.name)),
        ty if ty.is_float() => value.arrow_cast(DataType::Double),
        ty if ty.is_unsigned() => value.arrow_cast(DataType::UBigInt),
        _ => value.arrow_cast(DataType::BigInt),
    }
}

/// An optional argument that must be an integer constant.
fn constant(call: &Call<'_>, index: usize) -> Result<Option<i64>> {
    let Some(arg) = call.args.get(index) else { return Ok(None) };
    if !arg.ty.is_integer() || arg.constant().is_none() {
        return Err(type_error(call.name));
    }
    arg.integer().map(Some).ok_or_else(|| range_error(call.name))
}

/// A number of rows. It is `least` if the argument is omitted.
fn count(call: &Call<'_>, index: usize, least: usize, most: usize) -> Result<usize> {
    let Some(rows) = constant(call, index)? else { return Ok(least) };
    usize::try_from(rows)
        .ok()
        .filter(|rows| (least..=most).contains(rows))
        .ok_or_else(|| range_error(call.name))
}

/// Unlike other units, this one may be any duration or a number of ticks.
fn derivative_unit(call: &Call<'_>, precision: Precision) -> Result<i64> {
    let ticks = match call.source.get(1) {
        Some(ast::Expr::Duration(unit)) => unit.ticks(precision),
        _ => constant(call, 1)?,
    };
    ticks.filter(|ticks| *ticks > 0).ok_or_else(|| {
        range_error(call.name).hint("the unit must have a fixed length of at least one tick, such as 1s")
    })
}

/// The condition of STATECOUNT and STATEDURATION. It is NULL where the value is.
fn state(call: &Call<'_>, value: Typed) -> Result<Typed> {
    let name = call.arg(1)?.text().ok_or_else(|| type_error(call.name))?;
    let operator = match name.to_ascii_lowercase().as_str() {
        "lt" => Operator::Lt,
        "gt" => Operator::Gt,
        "le" => Operator::LtEq,
        "ge" => Operator::GtEq,
        "ne" => Operator::NotEq,
        "eq" => Operator::Eq,
        _ => return Err(value_error(call.name).hint("use 'LT', 'GT', 'LE', 'GE', 'NE' or 'EQ'")),
    };
    let limit = call.arg(2)?.clone();
    let Some(text) = limit.number_text() else { return Err(type_error(call.name)) };
    // A DOUBLE cannot tell large integers apart.
    let (value, limit) = match (text.parse::<u64>(), text.parse::<i64>()) {
        (Ok(limit), _) if value.ty.is_unsigned() => (value.arrow_cast(DataType::UBigInt)?, lit(limit)),
        (_, Ok(limit)) if value.ty.is_integer() && !value.ty.is_unsigned() => {
            (value.arrow_cast(DataType::BigInt)?, lit(limit))
        }
        _ => (to_double(value)?, to_double(limit)?.expr),
    };
    Ok(Typed::bool(binary(value.expr, operator, limit)))
}

fn shift(call: &Call<'_>) -> Result<SequenceCall> {
    let value = call.arg(0)?;
    let rows = count(call, 1, 1, usize::MAX)?;
    let default = match call.args.get(2).filter(|default| !default.ty.is_null()) {
        Some(default) => shift_default(call, value.ty, default)?,
        None => Typed::literal(ScalarValue::try_from(value.ty.arrow()).map_err(from_datafusion)?, value.ty),
    };
    let algorithm = Algorithm::Shift { rows, is_lead: call.name == "lead", default: Box::new(default.expr) };
    Ok(SequenceCall { algorithm, input: value.expr.clone(), result: default.ty })
}

/// The default of LAG or LEAD in the type of the result. That is `ty`, but a string type grows to hold the default.
fn shift_default(call: &Call<'_>, ty: Ty, default: &Typed) -> Result<Typed> {
    let is_number = |ty: Ty| ty.is_numeric() || ty.is_bool();
    let longest = match (ty.data, default.ty.data) {
        (Some(DataType::Varchar(a)), Some(DataType::Varchar(b))) => Some(DataType::Varchar(a.max(b))),
        (Some(DataType::NChar(a)), Some(DataType::Varchar(b) | DataType::NChar(b)))
        | (Some(DataType::Varchar(a)), Some(DataType::NChar(b))) => Some(DataType::NChar(a.max(b))),
        _ => None,
    };
    if let Some(longest) = longest {
        return Ok(Typed::new(default.expr.clone(), Ty::plain(longest)));
    }
    if ty == default.ty {
        return Ok(default.clone());
    }
    let is_time = default.ty.is_timestamp() || default.ty.is_string() || default.ty.is_integer();
    let converts = (is_number(ty) && is_number(default.ty)) || (ty.is_timestamp() && is_time);
    if !converts {
        return Err(type_error(call.name));
    }
    let converted = cast(default.clone(), ty, call.zone())?.folded()?;
    let is_changed = default.number_text().is_some_and(|text| Some(text) != converted.number_text());
    if ty.is_integer() && is_changed {
        return Err(value_error(call.name).hint("the default must fit the type of the first argument"));
    }
    Ok(Typed { ty, ..converted })
}
