//! Warnings for statements that need a field to have another type.
//!
//! A field has one type here, and one for each shard in InfluxDB. So these statements may have worked there.

use super::names::Names;
use crate::scalar::{Kind, Type};
use crate::syntax::ast::{Arithmetic, Cast, Comparison, Expr, ExprKind, Literal};

/// The first cast that finds no values, because its field is text.
pub(super) fn cast_warning(expr: &Expr, names: &Names<'_>) -> Option<String> {
    expr.parts().find_map(|part| match &part.kind {
        ExprKind::Name { name, cast: Some(Cast::Float | Cast::Integer | Cast::Unsigned | Cast::Boolean) }
            if names.kind(name) == Kind::Field(Type::String) =>
        {
            Some(text_warning(name, &format!("{part} has no values"), names))
        }
        _ => None,
    })
}

/// The first test that no point passes, or that an integer field would pass with other values.
pub(super) fn condition_warning(condition: &Expr, names: &Names<'_>) -> Option<String> {
    condition.parts().find_map(|part| match &part.kind {
        ExprKind::Comparison { operator, left, right } => {
            comparison(left, *operator, right, names).or_else(|| comparison(right, *operator, left, names))
        }
        ExprKind::Arithmetic { operator, left, right } => {
            operand(left, Some(*operator), names).or_else(|| operand(right, Some(*operator), names))
        }
        ExprKind::Call { arguments, .. } => {
            arguments.iter().find_map(|argument| operand(argument, None, names))
        }
        _ => None,
    })
}

fn comparison(side: &Expr, operator: Comparison, other: &Expr, names: &Names<'_>) -> Option<String> {
    let ExprKind::Literal(literal) = &other.kind else { return None };
    let Some((name, data_type)) = field(side, names) else {
        // Most quotients are meant to have fractions, but those are rarely tested for equality.
        let is_equality = matches!(operator, Comparison::Equal | Comparison::NotEqual);
        return side.parts().filter(|_| is_equality).find_map(|part| quotient(part, names));
    };
    match (data_type, literal) {
        (Type::String, Literal::Integer(_) | Literal::Unsigned(_) | Literal::Float(_)) => {
            Some(text_warning(name, "comparing it with a number matches nothing", names))
        }
        (Type::String | Type::Float | Type::Integer | Type::Unsigned, Literal::Boolean(flag)) => {
            let instead =
                if data_type == Type::String { format!("'{flag}'") } else { u8::from(*flag).to_string() };
            Some(format!(
                "{name} has the type {data_type}, so comparing it with {flag} matches nothing: write {instead}"
            ))
        }
        _ => None,
    }
}

fn quotient(expr: &Expr, names: &Names<'_>) -> Option<String> {
    let ExprKind::Arithmetic { operator: Arithmetic::Divide, left, right } = &expr.kind else { return None };
    match (field(left, names)?, &right.kind) {
        ((name, Type::Float), ExprKind::Literal(Literal::Integer(_))) => {
            let integer = Expr::name(name, Cast::Integer);
            Some(format!("{name} is a float field, so / keeps the fraction: to drop it, write {integer}"))
        }
        _ => None,
    }
}

/// An operand of `operator`, or else of a mathematical function.
fn operand(expr: &Expr, operator: Option<Arithmetic>, names: &Names<'_>) -> Option<String> {
    match (field(expr, names)?, operator) {
        ((name, Type::String), _) => Some(text_warning(name, "computing with it matches nothing", names)),
        ((name, Type::Float), Some(bits @ (Arithmetic::BitAnd | Arithmetic::BitOr | Arithmetic::BitXor))) => {
            let integer = Expr::name(name, Cast::Integer);
            Some(format!("{name} is a float field, so {bits} matches nothing: write {integer}"))
        }
        _ => None,
    }
}

/// The name and type of a field that is read with the type that it has.
fn field<'a>(expr: &'a Expr, names: &Names<'_>) -> Option<(&'a str, Type)> {
    let ExprKind::Name { name, cast: None | Some(Cast::Field) } = &expr.kind else { return None };
    let Kind::Field(data_type) = names.kind(name) else { return None };
    Some((name, data_type))
}

fn text_warning(name: &str, effect: &str, names: &Names<'_>) -> String {
    let remedy = names.conversion(name).map(|remedy| format!(". {remedy}")).unwrap_or_default();
    format!("{name} is a string field, so {effect}{remedy}")
}
