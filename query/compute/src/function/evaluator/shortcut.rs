//! Our loops for those of DataFusion's operators and functions that are slow.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, BooleanArray, StringArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{Float64Type, Int32Type};
use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::functions::core::{greatest::GreatestFunc, least::LeastFunc};
use datafusion::functions::math::{ceil::CeilFunc, floor::FloorFunc, round::RoundFunc};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, LikeExpr, Literal};
use regex::Regex;

use super::Expr;
use crate::float_order::key_operand;
use crate::function::vector::compare::{compare, compare_floats};
use crate::function::vector::like::{Like, LikeOptions};
use crate::function::vector::select::{extreme, select};
use crate::function::vector::widen::widen;
use crate::function::vector::{Operand, bits, floats};

/// The work for each row can grow with the length of a pattern.
const LIKE_BYTES_MAX: usize = 256;

#[derive(Debug)]
pub(super) enum Shortcut {
    Compare(Operator),
    /// See [`compares_keys`]. It takes the floats instead of their keys.
    CompareKeys(Operator),
    IsTrue,
    Cast(Arrow),
    Case,
    Like {
        like: Like,
        ignores_case: bool,
        negated: bool,
    },
    Regex {
        regex: Regex,
        negated: bool,
    },
    Floor,
    Ceil,
    Round,
    Extreme {
        is_greatest: bool,
    },
}

impl Shortcut {
    /// The shortcut for the root of `expr`, if there is one.
    pub(super) fn of(expr: &Expr) -> Option<Self> {
        if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            if compares_keys(expr) {
                return Some(Self::CompareKeys(*binary.op()));
            }
            return Self::of_operator(*binary.op(), literal(binary.right()));
        }
        if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            return Some(Self::Cast(cast.cast_type().clone()));
        }
        if let Some(like) = expr.downcast_ref::<LikeExpr>() {
            let (pattern, ignores_case) = (literal(like.pattern())?.try_as_str()??, like.case_insensitive());
            // Arrow has other rules for escapes, and folds the case of all of Unicode.
            if pattern.len() > LIKE_BYTES_MAX
                || pattern.contains('\\')
                || (ignores_case && !pattern.is_ascii())
            {
                return None;
            }
            let options = LikeOptions { ignores_case, counts_bytes: false };
            return Some(Self::Like {
                like: Like::new(pattern, options),
                ignores_case,
                negated: like.negated(),
            });
        }
        if expr.is::<CaseExpr>() {
            return Some(Self::Case);
        }
        let function = expr.downcast_ref::<ScalarFunctionExpr>()?.fun().inner();
        [
            (function.is::<FloorFunc>(), Self::Floor),
            (function.is::<CeilFunc>(), Self::Ceil),
            (function.is::<RoundFunc>(), Self::Round),
            (function.is::<GreatestFunc>(), Self::Extreme { is_greatest: true }),
            (function.is::<LeastFunc>(), Self::Extreme { is_greatest: false }),
        ]
        .into_iter()
        .find_map(|(is_called, shortcut)| is_called.then_some(shortcut))
    }

    fn of_operator(op: Operator, right: Option<&ScalarValue>) -> Option<Self> {
        use Operator as Op;
        match op {
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => Some(Self::Compare(op)),
            Op::IsNotDistinctFrom => (*right? == ScalarValue::Boolean(Some(true))).then_some(Self::IsTrue),
            // Arrow compiles the pattern for each batch.
            Op::RegexMatch | Op::RegexIMatch | Op::RegexNotMatch | Op::RegexNotIMatch => {
                let flags = if matches!(op, Op::RegexIMatch | Op::RegexNotIMatch) { "(?i)" } else { "" };
                let regex = Regex::new(&format!("{flags}{}", right?.try_as_str()??)).ok()?;
                Some(Self::Regex { regex, negated: matches!(op, Op::RegexNotMatch | Op::RegexNotIMatch) })
            }
            _ => None,
        }
    }

    /// `None` if DataFusion has to evaluate these operands.
    pub(super) fn evaluate(&self, operands: &[Operand], rows: usize) -> Option<ArrayRef> {
        let first = || operands.first().filter(|first| !first.is_constant).map(|first| &first.array);
        let doubles = || first()?.as_primitive_opt::<Float64Type>();
        Some(match self {
            Self::Compare(op) => Arc::new(compare(operands.first()?, *op, operands.get(1)?)?),
            Self::CompareKeys(op) => Arc::new(compare_floats(operands.first()?, *op, operands.get(1)?)?),
            Self::IsTrue => Arc::new(BooleanArray::from(bits::is_true(first()?.as_boolean_opt()?))),
            Self::Cast(to) => widen(first()?, to)?,
            Self::Case => case(operands, rows)?,
            Self::Like { like, ignores_case, negated } => {
                let texts = first()?.as_string_opt().filter(|texts| !ignores_case || texts.is_ascii())?;
                matches(texts, like.match_all(texts), *negated)
            }
            Self::Regex { regex, negated } => {
                let texts = first()?.as_string_opt()?;
                matches(
                    texts,
                    BooleanBuffer::collect_bool(rows, |row| regex.is_match(texts.value(row))),
                    *negated,
                )
            }
            Self::Floor => Arc::new(doubles()?.unary::<_, Float64Type>(floats::floor)),
            Self::Ceil => Arc::new(doubles()?.unary::<_, Float64Type>(floats::ceil)),
            Self::Round => {
                let scale = 10_f64.powi(operands.get(1).map_or(Some(0), constant_digits)?);
                Arc::new(doubles()?.unary::<_, Float64Type>(|value| floats::round(value * scale) / scale))
            }
            Self::Extreme { is_greatest } => extreme(operands, *is_greatest, rows).ok()?,
        })
    }
}

/// Whether `expr` compares the key of a float with another key or with a literal.
pub(super) fn compares_keys(expr: &Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let Some(binary) = expr.downcast_ref::<BinaryExpr>() else { return false };
    let is_key = |operand: &Expr| key_operand(operand.as_ref()).is_some();
    let operands = [binary.left(), binary.right()];
    matches!(binary.op(), Eq | NotEq | Lt | LtEq | Gt | GtEq)
        && operands.into_iter().any(is_key)
        && operands.into_iter().all(|operand| is_key(operand) || operand.is::<Literal>())
}

fn literal(expr: &Expr) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value)
}

fn constant_digits(digits: &Operand) -> Option<i32> {
    digits.array.as_primitive_opt::<Int32Type>().filter(|_| digits.is_constant)?.iter().next()?
}

fn matches(texts: &StringArray, found: BooleanBuffer, negated: bool) -> ArrayRef {
    Arc::new(BooleanArray::new(if negated { !&found } else { found }, texts.nulls().cloned()))
}

/// The operands are pairs of a condition and a result, and then the optional ELSE.
fn case(operands: &[Operand], rows: usize) -> Option<ArrayRef> {
    let (pairs, otherwise) = operands.as_chunks::<2>();
    let mut branches = Vec::with_capacity(pairs.len());
    for [condition, value] in pairs {
        branches.push((bits::is_true(condition.expanded(rows).ok()?.as_boolean_opt()?), value));
    }
    let null = Operand::null(operands.get(1)?.data_type());
    select(branches, otherwise.first().unwrap_or(&null), rows).ok()
}
