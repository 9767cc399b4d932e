//! Writes syntax trees as InfluxQL that reads as the same tree. The text is that of InfluxDB, but it has only the parentheses
//! that it needs, and a float keeps its digits beyond the third decimal.

use std::fmt::{Display, Formatter, Result, Write as _};

use super::ast::{
    Arithmetic, Cast, Comparison, ContinuousQuery, Dimension, Expr, ExprKind, Field, Fill, Literal,
    Measurement, MeasurementName, Order, Page, Place, Regex, Select, SelectInto, Source, Target,
};
use super::expression::{CASTS, COMPARISON_PRECEDENCE, Operator};
use super::{duration, lexer};

/// A name, in double quotes if it needs them.
pub struct Name<'a>(pub &'a str);

/// Items with commas between them.
struct List<'a, T>(&'a [T]);

/// An expression, in parentheses if its precedence is below the given one.
struct Operand<'a>(&'a Expr, u8);

impl Display for Place {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "line {}, char {}", self.line, self.column)
    }
}

impl Display for ContinuousQuery {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "CREATE CONTINUOUS QUERY {} ON {}", Name(&self.name), Name(&self.database))?;
        if self.every_ns.or(self.for_ns).is_some() {
            f.write_str(" RESAMPLE")?;
        }
        self.every_ns.iter().try_for_each(|&ns| write!(f, " EVERY {}", Literal::Duration(ns)))?;
        self.for_ns.iter().try_for_each(|&ns| write!(f, " FOR {}", Literal::Duration(ns)))?;
        write!(f, " BEGIN {} END", self.into)
    }
}

impl Display for SelectInto {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "SELECT {} INTO {}", List(&self.select.fields), self.target)?;
        self.select.write_clauses(f)
    }
}

impl Display for Target {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        qualifiers(f, self.database.as_deref(), self.policy.as_deref())?;
        match &self.name {
            Some(name) => Name(name).fmt(f),
            None if self.database.is_none() && self.policy.is_none() => f.write_str(r#""".:MEASUREMENT"#),
            None => f.write_str(":MEASUREMENT"),
        }
    }
}

impl Display for Select {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "SELECT {}", List(&self.fields))?;
        self.write_clauses(f)
    }
}

impl Select {
    /// Writes from `FROM` on.
    fn write_clauses(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, " FROM {}", List(&self.sources))?;
        if let Some(condition) = &self.condition {
            write!(f, " WHERE {condition}")?;
        }
        if !self.dimensions.is_empty() {
            write!(f, " GROUP BY {}", List(&self.dimensions))?;
        }
        match self.fill {
            Fill::Null => Ok(()),
            Fill::None => f.write_str(" fill(none)"),
            Fill::Previous => f.write_str(" fill(previous)"),
            Fill::Linear => f.write_str(" fill(linear)"),
            Fill::Integer(value) => write!(f, " fill({value})"),
            Fill::Float(value) if value.fract() == 0.0 => write!(f, " fill({value}.0)"),
            Fill::Float(value) => write!(f, " fill({value})"),
        }?;
        f.write_str(match self.order {
            None => "",
            Some(Order::Ascending) => " ORDER BY time ASC",
            Some(Order::Descending) => " ORDER BY time DESC",
        })?;
        page(f, "", self.rows)?;
        page(f, "S", self.series)?;
        self.zone.iter().try_for_each(|zone| write!(f, " TZ({})", Literal::String(zone.clone())))
    }
}

fn page(f: &mut Formatter<'_>, prefix: &str, Page { limit, offset }: Page) -> Result {
    if let Some(limit) = limit {
        write!(f, " {prefix}LIMIT {limit}")?;
    }
    if offset > 0 { write!(f, " {prefix}OFFSET {offset}") } else { Ok(()) }
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        self.expr.fmt(f)?;
        self.alias.iter().try_for_each(|alias| write!(f, " AS {}", Name(alias)))
    }
}

impl Display for Source {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Measurement(measurement) => measurement.fmt(f),
            Self::Subquery(select) => write!(f, "({select})"),
        }
    }
}

impl Display for Measurement {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        qualifiers(f, self.database.as_deref(), self.policy.as_deref())?;
        match &self.name {
            MeasurementName::Exact(name) => Name(name).fmt(f),
            MeasurementName::Regex(regex) => regex.fmt(f),
        }
    }
}

fn qualifiers(f: &mut Formatter<'_>, database: Option<&str>, policy: Option<&str>) -> Result {
    match (database, policy) {
        (Some(database), Some(policy)) => write!(f, "{}.{}.", Name(database), Name(policy)),
        (Some(database), None) => write!(f, "{}..", Name(database)),
        (None, Some(policy)) => write!(f, "{}.", Name(policy)),
        (None, None) => Ok(()),
    }
}

impl Display for Dimension {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Time { arguments, .. } => write!(f, "time({})", List(arguments)),
            Self::Tag(name) => Name(name).fmt(f),
            Self::Regex(regex) => regex.fmt(f),
            Self::All => f.write_char('*'),
            Self::Invalid(expr) => expr.fmt(f),
        }
    }
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let own = precedence(self);
        match &self.kind {
            ExprKind::Literal(literal) => literal.fmt(f),
            ExprKind::Name { name, cast } => with_cast(f, &Name(name), *cast),
            ExprKind::Wildcard(cast) => with_cast(f, &'*', *cast),
            ExprKind::Regex(regex) => regex.fmt(f),
            ExprKind::Call { name, arguments } if name == "distinct" => {
                write!(f, "{name}({})", List(arguments))
            }
            ExprKind::Call { name, arguments } => write!(f, "{}({})", Name(name), List(arguments)),
            ExprKind::Arithmetic { operator, left, right } => {
                write!(f, "{} {operator} {}", Operand(left, own), Operand(right, own + 1))
            }
            ExprKind::Comparison { operator, left, right } => {
                write!(f, "{} {operator} {}", Operand(left, own), Operand(right, own + 1))
            }
            ExprKind::Matches { operand, regex, negated } => {
                write!(f, "{} {} {regex}", Operand(operand, own), if *negated { "!~" } else { "=~" })
            }
            ExprKind::And(operands) => chain(f, operands, " AND ", own),
            ExprKind::Or(operands) => chain(f, operands, " OR ", own),
        }
    }
}

fn precedence(expr: &Expr) -> u8 {
    match expr.kind {
        ExprKind::Or(_) => Operator::Or.precedence(),
        ExprKind::And(_) => Operator::And.precedence(),
        ExprKind::Comparison { .. } | ExprKind::Matches { .. } => COMPARISON_PRECEDENCE,
        ExprKind::Arithmetic { operator, .. } => Operator::Arithmetic(operator).precedence(),
        _ => u8::MAX,
    }
}

fn with_cast(f: &mut Formatter<'_>, subject: &dyn Display, cast: Option<Cast>) -> Result {
    match cast {
        Some(cast) => write!(f, "{subject}::{cast}"),
        None => subject.fmt(f),
    }
}

fn chain(f: &mut Formatter<'_>, operands: &[Expr], separator: &str, precedence: u8) -> Result {
    operands.iter().enumerate().try_for_each(|(index, operand)| {
        write!(f, "{}{}", if index == 0 { "" } else { separator }, Operand(operand, precedence))
    })
}

impl Display for Operand<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        if precedence(self.0) < self.1 { write!(f, "({})", self.0) } else { self.0.fmt(f) }
    }
}

impl<T: Display> Display for List<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let mut items = self.0.iter().enumerate();
        items.try_for_each(|(index, item)| write!(f, "{}{item}", if index == 0 { "" } else { ", " }))
    }
}

impl Display for Literal {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Integer(value) => value.fmt(f),
            Self::Unsigned(value) => value.fmt(f),
            Self::Float(value) if format!("{value:.3}").parse() == Ok(*value) => write!(f, "{value:.3}"),
            Self::Float(value) => value.fmt(f),
            Self::String(text) => quoted(f, text, '\''),
            Self::Boolean(value) => value.fmt(f),
            Self::Duration(duration_ns) => duration::write(f, *duration_ns),
        }
    }
}

impl Display for Regex {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "/{}/", self.text.replace('/', r"\/"))
    }
}

impl Display for Name<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        if lexer::is_bare_name(self.0) { f.write_str(self.0) } else { quoted(f, self.0, '"') }
    }
}

fn quoted(f: &mut Formatter<'_>, text: &str, quote: char) -> Result {
    f.write_char(quote)?;
    text.chars().try_for_each(|character| match character {
        '\n' => f.write_str(r"\n"),
        _ if character == quote || character == '\\' => write!(f, "\\{character}"),
        _ => f.write_char(character),
    })?;
    f.write_char(quote)
}

impl Display for Cast {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        CASTS.into_iter().filter(|(_, cast)| cast == self).try_for_each(|(name, _)| f.write_str(name))
    }
}

impl Display for Arithmetic {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        Operator::Arithmetic(*self).symbol().into_iter().try_for_each(|symbol| f.write_str(symbol))
    }
}

impl Display for Comparison {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        Operator::Comparison(*self).symbol().into_iter().try_for_each(|symbol| f.write_str(symbol))
    }
}
