//! Puts the values of typed parameters into a tree, and turns the arrays of ANY and ALL into lists.

use std::ops::ControlFlow;

use model::{Code, Error, Result};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, Ident, Interval, Query, Select, SelectItem,
    Value, ValueWithSpan, WindowFrame, WindowFrameBound, WindowSpec, WindowType,
};
use sqlparser::tokenizer::Span;

use super::rewrite::{REPEATED_BYTES_MAX, flow, take};
use super::type_names::data_type;
use crate::ast::{UNNAMED, cast_name, span_place};
use crate::binding::{Argument, ParameterType, SqlType, exact_decimal, misplaced_list};
use crate::visitor::{NodeMut, VisitorMut, visit_mut};

/// The values of all arrays that are bound to one query.
const ELEMENTS_MAX: usize = 100_000;
/// No valid interval is written longer.
const INTERVAL_BYTES_MAX: usize = 256;

/// The index of the parameter that `expr` is, in any number of parentheses.
#[must_use]
pub fn parameter_index(expr: &Expr) -> Option<usize> {
    placeholder(expr).map(|(index, _)| index)
}

fn placeholder(expr: &Expr) -> Option<(usize, Span)> {
    match expr {
        Expr::Nested(inner) => placeholder(inner),
        Expr::Value(ValueWithSpan { value: Value::Placeholder(name), span }) => {
            Some((name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?, *span))
        }
        _ => None,
    }
}

/// Replaces each parameter with a literal of its type. Text and integers get no cast, so that they go wherever a literal does.
///
/// # Errors
/// If a value is missing or does not fit its type, or the values are too large.
pub fn bind_arguments(query: &mut Query, arguments: &[Argument], types: &[ParameterType]) -> Result<()> {
    let bytes_left = arguments.iter().map(Argument::bytes).sum::<usize>() + REPEATED_BYTES_MAX;
    visit_mut(
        NodeMut::Query(query),
        &mut Binder { arguments, types, bytes_left, elements_left: ELEMENTS_MAX },
    )
}

struct Binder<'a> {
    arguments: &'a [Argument],
    types: &'a [ParameterType],
    bytes_left: usize,
    elements_left: usize,
}

impl VisitorMut for Binder<'_> {
    /// A selected parameter keeps its width, and a name that does not depend on its value.
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && let Some(name) = column_name(expr)
            {
                *item = SelectItem::ExprWithAlias { expr: take(expr), alias: Ident::with_quote('"', name) };
            }
            if let SelectItem::ExprWithAlias { expr, .. } = item
                && let Some(of) = parameter_index(expr).and_then(|index| self.types.get(index))
                && matches!(of.element, SqlType::Int2 | SqlType::Int4)
            {
                *expr = cast(take(expr), data_type(&of.element.into()));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(self.bind(expr))
    }
}

/// The name of a selected expression, if it is a parameter in any number of casts.
fn column_name(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Nested(inner) => column_name(inner),
        Expr::Cast { expr, data_type, .. } => column_name(expr).map(|_| cast_name(data_type)),
        other => placeholder(other).map(|_| UNNAMED.to_owned()),
    }
}

impl Binder<'_> {
    /// The offset of a RANGE frame must be written `INTERVAL '..'`.
    fn mark_intervals(&self, frame: &mut WindowFrame) {
        for bound in std::iter::once(&mut frame.start_bound).chain(&mut frame.end_bound) {
            if let WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset)) =
                bound
                && let Some((index, span)) = placeholder(offset)
                && self.types.get(index) == Some(&ParameterType::from(SqlType::Interval))
                && let Some(Argument::Text(text)) = self.arguments.get(index)
                && text.len() <= INTERVAL_BYTES_MAX
            {
                **offset = Expr::Interval(Interval {
                    value: Box::new(Expr::Value(Value::SingleQuotedString(text.clone()).with_span(span))),
                    leading_field: None,
                    leading_precision: None,
                    last_field: None,
                    fractional_seconds_precision: None,
                });
            }
        }
    }

    fn bind(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some((index, span)) = placeholder(expr) {
            *expr = self.literal(index, span)?;
        } else if let Expr::Cast { expr: operand, data_type: to, .. } = expr
            && let Some((index, span)) = placeholder(operand)
        {
            // Two casts would hide a time from the scan, and one to `numeric` would round to ten digits.
            **operand = match self.literal(index, span)? {
                Expr::Cast { expr, data_type, .. }
                    if ParameterType::of_cast(&data_type) == ParameterType::of_cast(to) =>
                {
                    if matches!(
                        to,
                        DataType::Numeric(ExactNumberInfo::None) | DataType::Decimal(ExactNumberInfo::None)
                    ) {
                        *to = data_type;
                    }
                    *expr
                }
                other => other,
            };
        } else if let Some((index, span)) = array_of(expr).and_then(|(array, _)| placeholder(array)) {
            let in_parameter = |error| in_parameter(error, index, span);
            let (argument, of) = self.argument(index).map_err(in_parameter)?;
            let elements = argument.into_elements().map_err(in_parameter)?;
            self.elements_left =
                self.elements_left.checked_sub(elements.len()).ok_or_else(too_many_elements)?;
            expand(expr, elements, of.element, span).map_err(in_parameter)?;
        } else if let Expr::Function(function) = expr
            && let Some(WindowType::WindowSpec(WindowSpec { window_frame: Some(frame), .. })) =
                &mut function.over
        {
            self.mark_intervals(frame);
        }
        Ok(())
    }

    fn literal(&mut self, index: usize, span: Span) -> Result<Expr> {
        let bound = self.argument(index).and_then(|(argument, of)| match of.is_list {
            true => Err(misplaced_list()),
            false => literal(argument, of.element, span),
        });
        bound.map_err(|error| in_parameter(error, index, span))
    }

    fn argument(&mut self, index: usize) -> Result<(Argument, ParameterType)> {
        let (argument, of) = self.arguments.get(index).zip(self.types.get(index)).ok_or_else(|| {
            Error::with(Code::ParameterCount, "no value is bound").hint("bind one value for each parameter")
        })?;
        self.bytes_left = self.bytes_left.checked_sub(argument.bytes()).ok_or_else(too_many_repeats)?;
        Ok((argument.clone(), *of))
    }
}

fn in_parameter(error: Error, index: usize, span: Span) -> Error {
    error.about(format_args!("parameter=${}", index + 1)).or_at(span_place(span))
}

fn too_many_elements() -> Error {
    Error::with(Code::SqlTooLong, format_args!("arrays with more than {ELEMENTS_MAX} values"))
        .hint("store long lists in a table and join it")
}

pub(super) fn too_many_repeats() -> Error {
    let detail = format_args!("repeated parameters have more than {REPEATED_BYTES_MAX} bytes");
    Error::with(Code::SqlTooLong, detail).hint("refer to long parameters less often in the statement")
}

/// Rewrites `x = ANY ('{1,2}')` and `x <> ALL ('{1,2}'::int[])`, which drivers that bind on the client send.
pub(super) fn expand_array_literal(expr: &mut Expr) -> Result<()> {
    let Some((Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), span }), _)) =
        array_of(expr)
    else {
        return Ok(());
    };
    let (text, span) = (Argument::Text(text.clone()), *span);
    let expanded = text.into_elements().and_then(|elements| match elements.len() {
        ..=ELEMENTS_MAX => expand(expr, elements, SqlType::Text, span),
        _ => Err(too_many_elements()),
    });
    expanded.map_err(|error| error.or_at(span_place(span)))
}

/// The array of `= ANY` or `<> ALL`, and the type of its elements if it has a cast.
fn array_of(expr: &Expr) -> Option<(&Expr, Option<SqlType>)> {
    let (Expr::AnyOp { compare_op: BinaryOperator::Eq, right, .. }
    | Expr::AllOp { compare_op: BinaryOperator::NotEq, right, .. }) = expr
    else {
        return None;
    };
    let mut array = &**right;
    while let Expr::Nested(inner) = array {
        array = &**inner;
    }
    match array {
        Expr::Cast { expr, data_type, .. } => {
            Some((&**expr, Some(ParameterType::of_cast(data_type).filter(|of| of.is_list)?.element)))
        }
        _ => Some((array, None)),
    }
}

/// Replaces an expression that [`array_of`] accepts with IN or NOT IN.
fn expand(expr: &mut Expr, elements: Vec<Argument>, of: SqlType, span: Span) -> Result<()> {
    let of = array_of(expr).and_then(|(_, cast)| cast).unwrap_or(of);
    let (left, negated) = match take(expr) {
        Expr::AnyOp { left, .. } => (left, false),
        Expr::AllOp { left, .. } => (left, true),
        _ => return Err(Error::internal("an array is not the operand of ANY or ALL")),
    };
    let list: Vec<Expr> =
        elements.into_iter().map(|element| literal(element, of, span)).collect::<Result<_>>()?;
    *expr = if list.is_empty() {
        // The left side stays, because it may be invalid or hold an aggregate.
        let op = if negated { BinaryOperator::Or } else { BinaryOperator::And };
        let right = Box::new(Expr::Value(Value::Boolean(negated).with_span(span)));
        Expr::Nested(Box::new(Expr::BinaryOp { left: Box::new(Expr::IsNull(left)), op, right }))
    } else {
        Expr::InList { expr: left, list, negated }
    };
    Ok(())
}

fn literal(argument: Argument, of: SqlType, span: Span) -> Result<Expr> {
    let plain = |value: Value| Expr::Value(value.with_span(span));
    let typed =
        |text: String, of: SqlType| cast(plain(Value::SingleQuotedString(text)), data_type(&of.into()));
    Ok(match (argument.cast(of)?, of) {
        (Argument::Null, SqlType::Text | SqlType::Json) => plain(Value::Null),
        (Argument::Null, SqlType::Int2 | SqlType::Int4) => cast(plain(Value::Null), DataType::BigInt(None)),
        (Argument::Null, _) => cast(plain(Value::Null), data_type(&of.into())),
        (Argument::Bool(value), _) => plain(Value::Boolean(value)),
        (Argument::Int(value), _) if of.is_point_in_time() => {
            cast(plain(Value::Number(value.to_string(), false)), data_type(&of.into()))
        }
        (Argument::Int(value), _) => plain(Value::Number(value.to_string(), false)),
        (Argument::Float(value), _) => typed(format!("{value:?}"), SqlType::Float4),
        (Argument::Double(value), _) => typed(format!("{value:?}"), SqlType::Float8),
        (Argument::Decimal(text), _) => match exact_decimal(&text) {
            Some((value, digits)) => cast(
                plain(Value::SingleQuotedString(value.to_string())),
                DataType::Decimal(ExactNumberInfo::PrecisionAndScale(digits.into(), value.scale.into())),
            ),
            None => typed(text, SqlType::Float8),
        },
        (Argument::Text(text), SqlType::Text | SqlType::Json) => plain(Value::SingleQuotedString(text)),
        (Argument::Text(text), _) => typed(text, of),
        (bytes @ Argument::Bytes(_), _) => {
            plain(Value::HexStringLiteral(bytes.text().trim_start_matches(r"\x").to_owned()))
        }
        (instant @ Argument::Instant(_), _) => typed(instant.text(), SqlType::TimestampTz),
        (Argument::List(_), _) => return Err(misplaced_list()),
    })
}

fn cast(expr: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, array: false, format: None }
}
