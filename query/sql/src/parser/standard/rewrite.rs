//! Replaces parameters with their values, balances long chains of AND and OR, and bounds the height of expressions.

use std::ops::ControlFlow;

use model::{Code, Error, Result};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, Query, TimezoneInfo, Value, ValueWithSpan,
};
use sqlparser::tokenizer::Span;

use super::arguments::{expand_array_literal, too_many_repeats};
use super::chains::joined;
use super::tokens::DISTINCT_FROM;
use super::{refusals, row_comparisons, too_deep, type_names};
use crate::ast::{self, span_place};
use crate::parser::DEPTH_MAX;
use crate::visitor::{NodeMut, VisitorMut, visit_mut};

/// A longer chain of AND or OR is balanced. No balanced chain is this high, so none is balanced twice.
const UNBALANCED_HEIGHT_MAX: usize = 16;
/// Bytes that parameters may add to a query by being used more than once.
pub(super) const REPEATED_BYTES_MAX: usize = 16 << 20;

/// What a parameter is replaced with.
#[derive(Clone, Copy)]
pub(super) enum Values<'a> {
    /// An error: the statement is not prepared.
    Refused,
    /// NULL
    Unbound,
    /// Nothing: it stays.
    Kept,
    /// The constant with its number.
    Bound(&'a [ast::Expr]),
}

pub(super) fn rewrite(query: &mut Query, values: Values<'_>) -> Result<()> {
    let is_used =
        if let Values::Bound(constants) = values { vec![false; constants.len()] } else { Vec::new() };
    let mut rewriter = Rewriter {
        values,
        is_used,
        repeated_bytes: 0,
        depth: 0,
        last_span: Span::empty(),
        at_parameter: false,
    };
    visit_mut(NodeMut::Query(query), &mut rewriter)
}

/// Stops a visitor at an error.
pub(super) fn flow(result: Result<()>) -> ControlFlow<Error> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

struct Rewriter<'a> {
    values: Values<'a>,
    is_used: Vec<bool>,
    repeated_bytes: usize,
    depth: usize,
    /// The last name or literal, as the place of an error. The span of a larger expression takes a recursion.
    last_span: Span,
    /// Whether the next value is a parameter that stays.
    at_parameter: bool,
}

impl VisitorMut for Rewriter<'_> {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(refusals::check_ordering_parameters(query))
    }

    fn pre_visit_select(&mut self, select: &mut sqlparser::ast::Select) -> ControlFlow<Error> {
        self.last_span = select.select_token.0.span;
        flow(refusals::check_grouping_parameters(select))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return ControlFlow::Break(too_deep(DEPTH_MAX, span_place(self.last_span)));
        }
        flow(expand_array_literal(expr))?;
        row_comparisons::expand(expr);
        match expr {
            Expr::Identifier(name) => self.last_span = name.span,
            Expr::Value(ValueWithSpan { value: Value::Placeholder(name), span }) => {
                let span = *span;
                match self.bind(name, span) {
                    Ok(Some(bound)) => *expr = bound,
                    Ok(None) => self.at_parameter = true,
                    Err(error) => return ControlFlow::Break(error.or_at(span_place(span))),
                }
            }
            // An array that `= ANY` or `<> ALL` takes has been expanded.
            Expr::Cast { expr: operand, data_type: DataType::Array(_), .. }
                if matches!(
                    **operand,
                    Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(_), .. })
                ) =>
            {
                let error = Error::not_supported("arrays").hint("only = ANY and <> ALL take an array");
                return ControlFlow::Break(error);
            }
            Expr::Cast { data_type, .. } => type_names::normalize(data_type),
            Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                let op = op.clone();
                balance(expr, &op);
            }
            Expr::BinaryOp { left, op: BinaryOperator::Custom(name), right } => {
                let build =
                    if name == DISTINCT_FROM { Expr::IsDistinctFrom } else { Expr::IsNotDistinctFrom };
                *expr = build(Box::new(take(left)), Box::new(take(right)));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<Error> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    /// A parameter that is still here is not an expression, as in `DATE $1`.
    fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<Error> {
        self.last_span = value.span;
        if matches!(value.value, Value::Placeholder(_)) && !std::mem::take(&mut self.at_parameter) {
            let error = Error::not_supported("a parameter in this place").or_at(span_place(value.span));
            return ControlFlow::Break(error.hint("write a literal; for TYPE $1, write CAST($1 AS TYPE)"));
        }
        ControlFlow::Continue(())
    }
}

impl Rewriter<'_> {
    /// `None` if the parameter stays.
    fn bind(&mut self, name: &str, span: Span) -> Result<Option<Expr>> {
        let constants = match self.values {
            Values::Refused => return Err(Error::not_supported("a parameter outside a prepared query")),
            Values::Unbound => return Ok(Some(Expr::Value(Value::Null.with_span(span)))),
            Values::Kept => return Ok(None),
            Values::Bound(constants) => constants,
        };
        let number = name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok());
        let (constant, is_used) = number
            .and_then(|number| number.checked_sub(1))
            .and_then(|index| constants.get(index).zip(self.is_used.get_mut(index)))
            .ok_or_else(|| {
                Error::with(Code::ParameterCount, format_args!("no value is bound to {name}"))
                    .hint("bind one value for each parameter")
            })?;
        if std::mem::replace(is_used, true) {
            self.repeated_bytes += match constant {
                ast::Expr::Literal(model::Value::Text(text)) => text.len(),
                ast::Expr::Literal(model::Value::Bytes(bytes)) => bytes.len(),
                _ => 0,
            };
        }
        if self.repeated_bytes > REPEATED_BYTES_MAX {
            return Err(too_many_repeats());
        }
        literal(constant, span).map(Some).ok_or_else(|| {
            Error::of(Code::ParameterType).hint("bind booleans, numbers, timestamps, strings or bytes")
        })
    }
}

/// The expression that has the value and the type of a constant from [`crate::binding::Binding::constants`].
fn literal(constant: &ast::Expr, span: Span) -> Option<Expr> {
    let plain = |value: Value| Expr::Value(value.with_span(span));
    let typed = |text: String, data_type| Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(plain(Value::SingleQuotedString(text))),
        data_type,
        array: false,
        format: None,
    };
    Some(match constant {
        ast::Expr::Literal(value) => match value {
            model::Value::Null => plain(Value::Null),
            model::Value::Bool(value) => plain(Value::Boolean(*value)),
            model::Value::Int(value) => plain(Value::Number(value.to_string(), false)),
            model::Value::UInt(value) => plain(Value::Number(value.to_string(), false)),
            model::Value::Float(value) => typed(format!("{value:?}"), DataType::Real),
            model::Value::Double(value) => typed(format!("{value:?}"), DataType::DoublePrecision),
            model::Value::Text(text) => plain(Value::SingleQuotedString(text.clone())),
            model::Value::Bytes(bytes) => plain(Value::HexStringLiteral(hex::encode(bytes))),
            _ => return None,
        },
        ast::Expr::TypedTimestamp(text) => {
            typed(text.clone(), DataType::Timestamp(None, TimezoneInfo::WithTimeZone))
        }
        ast::Expr::Cast { expr, data_type: model::DataType::Decimal { precision, scale } } => {
            let ast::Expr::Literal(model::Value::Text(text)) = &**expr else { return None };
            let digits = ExactNumberInfo::PrecisionAndScale((*precision).into(), (*scale).into());
            typed(text.clone(), DataType::Decimal(digits))
        }
        _ => return None,
    })
}

pub(super) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::Value(Value::Null.with_empty_span()))
}

/// Regroups a long chain of `op`, keeping the order of its operands. Generated conditions have thousands.
fn balance(expr: &mut Expr, op: &BinaryOperator) {
    let mut left_side = std::iter::successors(Some(&*expr), |part| match part {
        Expr::BinaryOp { left, op: found, .. } if found == op => Some(&**left),
        _ => None,
    });
    if left_side.nth(UNBALANCED_HEIGHT_MAX).is_none() {
        return;
    }
    let mut operands = Vec::new();
    let mut rest = take(expr);
    loop {
        match rest {
            Expr::BinaryOp { left, op: found, right } if found == *op => {
                operands.push(*right);
                rest = *left;
            }
            first => {
                operands.push(first);
                break;
            }
        }
    }
    operands.reverse();
    if let Some(balanced) = joined(operands, op) {
        *expr = balanced;
    }
}
