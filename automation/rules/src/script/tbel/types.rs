//! The types that TBEL's compiler infers. They decide whether a division of two integers keeps its fraction.
//!
//! At run time, TBEL drops the fraction if the operands have different integer types. A primitive `int` and an
//! `Integer` count as different. Two operands that are known to be `Integer` are divided as in Java.

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;

use super::ast::{Access, Expression, Kind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    /// Anything from a message, a list, a map or a parameter.
    Unknown,
    Int,
    BoxedInt,
    Long,
    BoxedLong,
    Double,
    Text,
    /// A list or a map.
    Collection,
    Date,
}

impl Type {
    /// The type of a declaration or a cast.
    pub(super) fn named(name: &str) -> Self {
        match name {
            "int" | "short" => Self::Int,
            "long" => Self::Long,
            "float" | "double" => Self::Double,
            "string" => Self::Text,
            _ => Self::Unknown,
        }
    }

    fn of_function(name: &str) -> Self {
        match name {
            "parseBytesToInt" | "toInt" | "Integer.parseInt" | "Math.abs" | "Math.min" | "Math.max" => {
                Self::Int
            }
            "parseBytesToLong" | "parseBytesToUnsignedInt" | "Long.parseLong" | "Math.round" | "Date.now" => {
                Self::Long
            }
            "Date" => Self::Date,
            "hexToBytes" | "stringToBytes" | "base64ToBytesList" | "printUnsignedBytes" => Self::Collection,
            "bytesToHex" | "base64ToHex" | "bytesToString" | "decodeToString" | "atob" | "btoa" => Self::Text,
            _ if name.starts_with("parse") && name.ends_with("Int") => Self::BoxedInt,
            _ if name.starts_with("parse") && name.ends_with("Long") => Self::BoxedLong,
            _ => Self::Unknown,
        }
    }

    fn of_method(self, name: &str) -> Self {
        match (self, name) {
            (Self::Text, "length" | "indexOf" | "lastIndexOf" | "codePointAt")
            | (Self::Collection, "size" | "length" | "indexOf" | "lastIndexOf") => Self::Int,
            (Self::Text, "substring" | "trim" | "replace" | "replaceAll" | "toLowerCase" | "toUpperCase") => {
                Self::Text
            }
            (Self::Date, "getTime") => Self::Long,
            (Self::Date, _) if name.starts_with("get") => Self::Int,
            _ => Self::Unknown,
        }
    }

    /// The wider type wins, and of two equally wide ones the left.
    fn of_arithmetic(self, right: Self) -> Self {
        let width = |kind| match kind {
            Self::Int | Self::BoxedInt => Some(1),
            Self::Long | Self::BoxedLong => Some(2),
            Self::Double => Some(3),
            _ => None,
        };
        match (width(self), width(right)) {
            (Some(own), Some(other)) if own < other => right,
            (Some(_), Some(_)) => self,
            _ => Self::Unknown,
        }
    }

    const fn is_primitive(self) -> bool {
        matches!(self, Self::Int | Self::Long)
    }
}

/// The variables of one function.
#[derive(Default)]
pub(super) struct Inference<'a> {
    variables: BTreeMap<&'a str, Type>,
}

impl<'a> Inference<'a> {
    pub(super) fn new(parameters: &[&'a str]) -> Self {
        Self { variables: parameters.iter().map(|name| (*name, Type::Unknown)).cold_collect() }
    }

    pub(super) fn declare(&mut self, name: &'a str, kind: Type) {
        self.variables.insert(name, kind);
    }

    /// A variable keeps the type of its first value.
    pub(super) fn assign(&mut self, name: &'a str, kind: Type) {
        self.variables.entry(name).or_insert(kind);
    }

    /// Whether `left / right` drops the fraction, even if both values have the same integer type.
    pub(super) fn is_whole_division(&self, left: &Expression<'_>, right: &Expression<'_>) -> bool {
        match (self.of(left), self.of(right)) {
            (Type::BoxedInt, Type::BoxedInt) => !(is_constant(left) && is_constant(right)),
            (left, right) => left.is_primitive() != right.is_primitive(),
        }
    }

    pub(super) fn of(&self, expression: &Expression<'_>) -> Type {
        match &*expression.kind {
            Kind::Literal { kind, .. } => *kind,
            Kind::Name(name) => self.variables.get(*name).copied().unwrap_or(Type::Unknown),
            Kind::List(_) | Kind::Map(_) => Type::Collection,
            Kind::Call(name, _) => Type::of_function(name),
            Kind::Cast(name, _) => Type::named(name),
            Kind::Unary("-" | "+", operand) => self.of(operand),
            Kind::Access { target, access: Access::Method(name, _), .. } => match *target.kind {
                Kind::Name(class) if !self.variables.contains_key(class) => {
                    Type::of_function(&format!("{class}.{name}"))
                }
                _ => self.of(target).of_method(name),
            },
            Kind::Binary(operator, left, right) => match (operator.symbol, self.of(left), self.of(right)) {
                ("&" | "|" | "^" | "<<" | ">>" | ">>>", ..) => Type::BoxedInt,
                ("+", Type::Text, _) | ("+", _, Type::Text) => Type::Text,
                ("/", left, right) if left == right && is_constant(expression) => Type::Double,
                ("+" | "-" | "*" | "/" | "%" | "**", left, right) => left.of_arithmetic(right),
                _ => Type::Unknown,
            },
            Kind::Conditional([_, then, otherwise]) => {
                let kind = self.of(then);
                if kind == self.of(otherwise) { kind } else { Type::Unknown }
            }
            _ => Type::Unknown,
        }
    }
}

/// Whether the compiler computes the value.
fn is_constant(expression: &Expression<'_>) -> bool {
    match &*expression.kind {
        Kind::Literal { .. } => true,
        Kind::Unary(_, operand) => is_constant(operand),
        Kind::Binary(_, left, right) => is_constant(left) && is_constant(right),
        _ => false,
    }
}
