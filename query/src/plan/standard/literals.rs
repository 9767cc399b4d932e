//! A string literal has the type of the values around it, as in `flag = 'true'`.

use arrow_schema::DataType as Arrow;
use compute::function::conversion::INTERVAL;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable as _, cast, lit};
use model::DecimalText;
use sqlparser::ast::{self, BinaryOperator, DataType, TimezoneInfo, UnaryOperator, Value, Values};

use super::comparisons::literal_text;
use super::operands::common_type_groups;
use super::operator_names::TYPED_AS;
use super::syntax_nodes::{self, copy, operator, take};
use super::types::{is_interval, is_text};

/// The value of a string literal.
pub(super) fn string(expr: &ast::Expr) -> Option<&str> {
    match expr {
        ast::Expr::Value(literal) => match &literal.value {
            Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

/// Marks the strings among `operands` to get the type of the first operand that has one.
pub(super) fn mark(operands: Vec<&mut ast::Expr>) {
    let is_null =
        |expr: &ast::Expr| matches!(expr, ast::Expr::Value(literal) if literal.value == Value::Null);
    let (strings, others): (Vec<_>, Vec<_>) = operands.into_iter().partition(|expr| string(expr).is_some());
    if !strings.is_empty()
        && let Some(typed) = others.iter().find(|expr| !is_null(expr)).and_then(|expr| copy(expr))
    {
        strings.into_iter().for_each(|literal| *literal = operator(typed.clone(), TYPED_AS, take(literal)));
    }
}

/// Marks the strings of an operator whose types DataFusion checks before [`align`] can run.
pub(super) fn mark_operands(expr: &mut ast::Expr) {
    match expr {
        ast::Expr::IsDistinctFrom(left, right) | ast::Expr::IsNotDistinctFrom(left, right) => {
            mark(vec![left, right]);
        }
        ast::Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => {
            as_condition(left);
            as_condition(right);
        }
        ast::Expr::UnaryOp { op: UnaryOperator::Not, expr } => as_condition(expr),
        _ => {}
    }
}

/// Reads `expr` as a boolean if it is a string.
pub(super) fn as_condition(expr: &mut ast::Expr) {
    if string(expr).is_some() {
        *expr = syntax_nodes::cast(take(expr), DataType::Boolean);
    }
}

/// Gives each column of VALUES one type. DataFusion would refuse strings, convert floats to decimals, and drop zones.
pub(super) fn mark_values(values: &mut Values) {
    let mut columns: Vec<Vec<&mut ast::Expr>> = Vec::new();
    for row in &mut values.rows {
        columns.resize_with(columns.len().max(row.content.len()), Vec::new);
        columns.iter_mut().zip(&mut row.content).for_each(|(column, value)| column.push(value));
    }
    for mut column in columns {
        use DataType::{Double, DoublePrecision, Float, Float8};
        let is_double = |value: &&mut ast::Expr| {
            matches!(
                value,
                ast::Expr::Cast { data_type: Double(_) | DoublePrecision | Float(_) | Float8, .. }
            )
        };
        if column.iter().any(is_double) {
            for value in column.iter_mut().filter(|value| !is_double(value)) {
                **value = syntax_nodes::cast(take(value), DoublePrecision);
            }
        }
        if column.iter().any(|value| written_type(value).is_some_and(has_zone)) {
            for value in column.iter_mut().filter(|value| written_type(value) == Some(&DataType::Date)) {
                **value = syntax_nodes::cast(take(value), DataType::Timestamp(None, TimezoneInfo::Tz));
            }
        }
        mark(column);
    }
}

fn written_type(value: &ast::Expr) -> Option<&DataType> {
    match value {
        ast::Expr::Cast { data_type, .. } => Some(data_type),
        ast::Expr::TypedString(literal) => Some(&literal.data_type),
        _ => None,
    }
}

fn has_zone(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone))
}

/// The string `literal` as a value that can be combined with the type `other`.
/// A decimal keeps all of its digits.
pub(super) fn typed(literal: Expr, other: &Arrow) -> Expr {
    let exact = |text: &str| {
        let value = DecimalText::parse(text.trim())?.exact()?;
        let digits = value.unscaled.unsigned_abs().checked_ilog10().map_or(1, |log| log + 1);
        let precision = u8::try_from(digits).ok()?.max(value.scale);
        Some(lit(ScalarValue::Decimal128(Some(value.unscaled), precision, value.scale.cast_signed())))
    };
    match other {
        _ if is_text(other) || other.is_null() => literal,
        _ if is_interval(other) => cast(literal, INTERVAL),
        _ if other.is_decimal()
            && let Some(value) = literal_text(&literal).and_then(exact) =>
        {
            value
        }
        _ => cast(literal, other.clone()),
    }
}

/// Converts the strings that `expr` combines with booleans or decimals. Runs before type coercion.
pub(super) fn align(expr: &mut Expr, schema: &DFSchema) {
    for operands in common_type_groups(expr) {
        let (strings, others): (Vec<_>, Vec<_>) =
            operands.into_iter().partition(|operand| literal_text(operand).is_some());
        if strings.is_empty() {
            continue;
        }
        let mut types = others.iter().filter_map(|operand| operand.get_type(schema).ok());
        if let Some(other) = types.find(|other| other.is_decimal() || *other == Arrow::Boolean) {
            strings.into_iter().for_each(|literal| *literal = typed(std::mem::take(literal), &other));
        }
    }
}
