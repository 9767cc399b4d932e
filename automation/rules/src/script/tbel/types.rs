//! The types that TBEL's compiler infers. They decide whether a division of two integers keeps its fraction.
//!
//! TBEL drops the fraction if the operands have different integer types. It takes an operand's inferred type, or else
//! that of its value. A primitive `int` and an `Integer` count as different. Two operands that are known to be `Integer`
//! are divided as in Java.

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;

use super::Dialect;
use super::ast::{Access, Expression, Function, Kind};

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
    /// A text of one character at run time.
    Char,
    /// A list or a map.
    Collection,
    /// Java's `byte[]`.
    Array,
    Date,
}

impl Type {
    /// The result of a function by its name alone, which is all that [`Dialect::Legacy`] looks at.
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

    /// `first` is the type of the first argument.
    fn of_call(name: &str, first: Self, arguments: usize) -> Self {
        let has_bytes = matches!(first, Self::Collection | Self::Array);
        match name {
            // The compiler cannot choose between the forms for a list and for an array.
            _ if (name.starts_with("parseBytesTo") || name == "parseBinaryArrayToInt") && !has_bytes => {
                Self::Unknown
            }
            "parseHexToInt" if arguments == 1 => Self::Int,
            "parseHexToLong" if arguments == 1 => Self::Long,
            "parseBigEndianHexToInt"
            | "parseLittleEndianHexToInt"
            | "parseBinaryArrayToInt"
            | "Integer.MAX_VALUE"
            | "Integer.MIN_VALUE" => Self::Int,
            "parseBigEndianHexToLong"
            | "parseLittleEndianHexToLong"
            | "Long.MAX_VALUE"
            | "Long.MIN_VALUE" => Self::Long,
            "base64ToBytes" | "hexToBytesArray" | "parseByteToBinaryArray" | "Arrays.copyOfRange" => {
                Self::Array
            }
            "bytesToExecutionArrayList" => Self::Collection,
            "String.format" | "String.join" | "String.valueOf" | "intToHex" | "longToHex" => Self::Text,
            _ => Self::of_function(name),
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

    /// A member, or a method that [`Dialect::Legacy`] knows no type for.
    fn of_member(self, name: &str) -> Self {
        match (self, name) {
            (Self::Array, "length" | "size") => Self::BoxedInt,
            (Self::Collection, "slice" | "concat" | "toSorted" | "toReversed") => Self::Collection,
            (_, "charAt") => Self::Char,
            (Self::Date, "time") => Self::Long,
            _ => self.of_method(name),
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
    dialect: Dialect,
    variables: BTreeMap<&'a str, Type>,
    /// In a function, only a declaration with a type gives a variable one.
    is_in_function: bool,
}

impl<'a> Inference<'a> {
    pub(super) fn of_script(script: &Function<'a>, dialect: Dialect) -> Self {
        let variables = script.parameters.iter().map(|name| (*name, Type::Unknown)).cold_collect();
        Self { dialect, variables, is_in_function: false }
    }

    /// For a function that is defined at the current statement.
    pub(super) fn of_inner(&self, function: &Function<'a>) -> Self {
        let mut inner = Self::of_script(function, self.dialect);
        for (name, kind) in
            function.names.inherited.iter().filter_map(|name| self.variables.get_key_value(name))
        {
            inner.variables.entry(name).or_insert(*kind);
        }
        Self { is_in_function: self.dialect == Dialect::Current, ..inner }
    }

    pub(super) fn declare(&mut self, name: &'a str, kind: Type) {
        self.variables.insert(name, kind);
    }

    /// A variable keeps the type of its first value.
    pub(super) fn assign(&mut self, name: &'a str, kind: Type) {
        self.variables.entry(name).or_insert(if self.is_in_function { Type::Unknown } else { kind });
    }

    /// The type of a declaration or a cast.
    pub(super) fn named(&self, name: &str) -> Type {
        match (name, self.dialect) {
            ("Integer", Dialect::Current) => Type::BoxedInt,
            ("Long", Dialect::Current) => Type::BoxedLong,
            ("int" | "Integer" | "short", _) => Type::Int,
            ("long" | "Long", _) => Type::Long,
            ("float" | "double", _) => Type::Double,
            ("char", _) => Type::Char,
            ("string", _) => Type::Text,
            _ => Type::Unknown,
        }
    }

    /// The library's function for `left / right`. Only `$div` looks at the integer types of the values.
    pub(super) fn division(&self, left: &Expression<'_>, right: &Expression<'_>) -> &'static str {
        match (self.of(left), self.of(right), self.dialect) {
            (Type::BoxedInt, Type::BoxedInt, _) if !(is_constant(left) && is_constant(right)) => "$quotient",
            (Type::Double, _, Dialect::Current) | (_, Type::Double, Dialect::Current) => "$ratio",
            (Type::BoxedLong, Type::BoxedInt, Dialect::Current) => "$quotient",
            (left, right, _) if left.is_primitive() != right.is_primitive() => "$quotient",
            _ => "$div",
        }
    }

    pub(super) fn of(&self, expression: &Expression<'_>) -> Type {
        match &*expression.kind {
            Kind::Literal { kind, .. } => *kind,
            Kind::Name(name) => self.variables.get(*name).copied().unwrap_or(Type::Unknown),
            Kind::List(_) | Kind::Map(_) => Type::Collection,
            Kind::Call(name, arguments) => self.of_call(name, arguments),
            Kind::Cast(name, _) => self.named(name),
            Kind::Unary("-" | "+", operand) => self.of(operand),
            Kind::Access { target, access, .. } => self.of_access(target, access),
            Kind::Binary(operator, left, right) => match (operator.symbol, self.of(left), self.of(right)) {
                ("&" | "|" | "^" | "<<" | ">>" | ">>>", ..) => Type::BoxedInt,
                ("+", Type::Text, _) | ("+", _, Type::Text) => Type::Text,
                ("/", left, right) if left == right && is_constant(expression) => Type::Double,
                ("+" | "-" | "*" | "/" | "%" | "**", left, right) => left.of_arithmetic(right),
                _ => Type::Unknown,
            },
            Kind::Conditional([_, then, otherwise]) if self.dialect == Dialect::Legacy => {
                let kind = self.of(then);
                if kind == self.of(otherwise) { kind } else { Type::Unknown }
            }
            Kind::Conditional([.., otherwise]) => self.of(last_operand(otherwise)),
            _ => Type::Unknown,
        }
    }

    fn of_call(&self, name: &str, arguments: &[Expression<'_>]) -> Type {
        match self.dialect {
            Dialect::Current => Type::of_call(
                name,
                arguments.first().map_or(Type::Unknown, |first| self.of(first)),
                arguments.len(),
            ),
            Dialect::Legacy => Type::of_function(name),
        }
    }

    fn of_access(&self, target: &Expression<'_>, access: &Access<'_>) -> Type {
        let (name, arguments) = match (access, self.dialect) {
            (Access::Method(name, arguments), _) => (name, arguments.as_slice()),
            (Access::Member(name), Dialect::Current) => (name, [].as_slice()),
            _ => return Type::Unknown,
        };
        match (&*target.kind, self.dialect) {
            (Kind::Name(class), _) if !self.variables.contains_key(class) => {
                self.of_call(&format!("{class}.{name}"), arguments)
            }
            (_, Dialect::Current) => self.of(target).of_member(name),
            (_, Dialect::Legacy) => self.of(target).of_method(name),
        }
    }
}

/// The compiler gives `c ? a : b - 1` the type of the last thing that it has read.
fn last_operand<'e, 'a>(expression: &'e Expression<'a>) -> &'e Expression<'a> {
    match &*expression.kind {
        Kind::Binary(.., right) if !expression.is_parenthesized && !is_constant(expression) => {
            last_operand(right)
        }
        _ => expression,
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
