//! Parses expressions.

use model::Result;

use super::Position;
use super::ast::{Access, Expression, Kind, Operator, class_of};
use super::lexer::Token;
use super::parser::Parser;
use super::types::Type;

/// The most levels of an expression. Each operator of a chain such as `a + b + c` is one.
const HEIGHT_MAX: usize = 150;
/// That of `<`.
const INSTANCEOF_PRECEDENCE: u8 = 8;

impl<'a> Expression<'a> {
    pub(super) fn new(kind: Kind<'a>, at: Position) -> Result<Self> {
        let highest = |items: &[Self]| items.iter().map(|item| item.height).max().unwrap_or(0);
        let height = 1 + match &kind {
            Kind::Literal { .. } | Kind::Name(_) => 0,
            Kind::List(items) | Kind::Call(_, items) => highest(items),
            Kind::Conditional(items) => highest(items),
            Kind::Map(entries) => entries.iter().map(|(_, value)| value.height).max().unwrap_or(0),
            Kind::Cast(_, operand) | Kind::InstanceOf(operand, _) | Kind::Unary(_, operand) => operand.height,
            Kind::Binary(_, left, right) | Kind::Assign { target: left, value: right, .. } => {
                left.height.max(right.height)
            }
            Kind::Access { target, access, .. } => target.height.max(match access {
                Access::Member(_) => 0,
                Access::Index(index) => index.height,
                Access::Method(_, arguments) => highest(arguments),
            }),
        };
        if height > HEIGHT_MAX {
            return Err(
                at.error(format_args!("the expression has more than {HEIGHT_MAX} levels of operators"))
            );
        }
        Ok(Self { kind: Box::new(kind), at, height, is_parenthesized: false })
    }
}

fn literal<'a>(text: impl Into<String>, kind: Type) -> Kind<'a> {
    Kind::Literal { text: text.into(), kind }
}

impl<'a> Parser<'a> {
    pub(super) fn expression(&mut self) -> Result<Expression<'a>> {
        self.nested(|parser| {
            let first = parser.binary(0)?;
            let (at, symbol) = (parser.at(), parser.text(0));
            if parser.eat("?") {
                let then = parser.expression()?;
                parser.require(":")?;
                return Expression::new(Kind::Conditional([first, then, parser.expression()?]), at);
            }
            // `binary` has taken the comparisons, so what ends with `=` is an assignment.
            let Some(operator) = symbol.strip_suffix('=') else { return Ok(first) };
            parser.skip(1);
            let value = parser.expression()?;
            parser.assignment(first, Operator::of(operator), value, false)
        })
    }

    fn assignment(
        &mut self,
        target: Expression<'a>,
        operator: Option<&'static Operator>,
        value: Expression<'a>,
        is_postfix: bool,
    ) -> Result<Expression<'a>> {
        if let (Kind::Name(name), None) = (&*target.kind, operator) {
            self.names.assigned.insert(name);
        }
        let at = target.at;
        Expression::new(Kind::Assign { target, operator, value, is_postfix }, at)
    }

    /// `symbol` is `++` or `--`.
    fn increment(
        &mut self,
        target: Expression<'a>,
        symbol: &str,
        is_postfix: bool,
    ) -> Result<Expression<'a>> {
        // Unlike an addition, a subtraction never concatenates.
        let step =
            Expression::new(literal(if symbol == "++" { "-1" } else { "1" }, Type::BoxedInt), target.at)?;
        self.assignment(target, Operator::of("-"), step, is_postfix)
    }

    /// Reads operators with a precedence above `floor`.
    fn binary(&mut self, floor: u8) -> Result<Expression<'a>> {
        let mut left = self.unary()?;
        loop {
            let at = self.at();
            let kind = if let Some(operator) =
                Operator::of(self.text(0)).filter(|operator| operator.precedence > floor)
            {
                self.skip(1);
                Kind::Binary(operator, left, self.nested(|parser| parser.binary(operator.precedence))?)
            } else if INSTANCEOF_PRECEDENCE > floor && self.eat("instanceof") {
                at.require_current(self.dialect, "`instanceof`")?;
                Kind::InstanceOf(left, self.class()?)
            } else {
                return Ok(left);
            };
            left = Expression::new(kind, at)?;
        }
    }

    fn class(&mut self) -> Result<&'static str> {
        let (at, mut parts) = (self.at(), vec![self.name("a class name")?]);
        while self.eat(".") {
            parts.push(self.name("a class name")?);
        }
        let name = parts.join(".");
        class_of(&name).ok_or_else(|| at.unsupported(format_args!("`instanceof {name}`")))
    }

    /// Skips the package before a class, as in `java.util.Arrays`.
    fn package(&mut self) -> Result<()> {
        let is_package =
            matches!([0, 1, 2, 3].map(|ahead| self.text(ahead)), ["java", ".", "lang" | "util", "."]);
        if is_package && self.text(4).starts_with(char::is_uppercase) {
            self.at().require_current(self.dialect, "a package name")?;
            self.skip(4);
        }
        Ok(())
    }

    fn unary(&mut self) -> Result<Expression<'a>> {
        let at = self.at();
        let cast = self.type_at(1).filter(|_| self.text(0) == "(" && self.text(2) == ")");
        if let Some(kind) = cast {
            self.skip(3);
            return Expression::new(Kind::Cast(kind, self.nested(Self::unary)?), at);
        }
        let Token::Symbol(symbol @ ("!" | "-" | "+" | "~" | "++" | "--")) = *self.peek(0) else {
            return self.postfix();
        };
        self.skip(1);
        let operand = self.nested(Self::unary)?;
        match symbol {
            "++" | "--" => self.increment(operand, symbol, false),
            _ => Expression::new(Kind::Unary(symbol, operand), at),
        }
    }

    fn postfix(&mut self) -> Result<Expression<'a>> {
        let mut target = self.primary()?;
        loop {
            let (mut at, symbol) = (self.at(), self.text(0));
            let access = if self.eat("[") {
                let index = self.expression()?;
                self.require("]")?;
                Access::Index(index)
            } else if self.eat(".") || self.eat(".?") {
                let Token::Word(name) = *self.peek(0) else { return Err(self.unexpected("a member name")) };
                at = self.at();
                self.skip(1);
                if self.eat("(") {
                    Access::Method(name, self.list(")", Self::expression)?)
                } else {
                    Access::Member(name)
                }
            } else if self.eat("++") || self.eat("--") {
                return self.increment(target, symbol, true);
            } else {
                return Ok(target);
            };
            target = Expression::new(Kind::Access { target, access, is_null_safe: symbol == ".?" }, at)?;
        }
    }

    fn primary(&mut self) -> Result<Expression<'a>> {
        let at = self.at();
        let kind = if let Some(constant) = self.constant() {
            constant
        } else if self.eat("(") {
            let inner = self.expression()?;
            self.require(")")?;
            return Ok(Expression { is_parenthesized: true, ..inner });
        } else if self.eat("{") {
            Kind::Map(self.list("}", Self::entry)?)
        } else if self.eat("[") {
            if matches!(self.peek(0), Token::Text(_)) && self.text(1) == ":" {
                Kind::Map(self.list("]", Self::entry)?)
            } else {
                Kind::List(self.list("]", Self::expression)?)
            }
        } else if self.eat("new") {
            if !(self.eat("Date") && self.eat("(")) {
                return Err(at.unsupported("`new` with another class than Date"));
            }
            Kind::Call("Date", self.list(")", Self::expression)?)
        } else {
            self.package()?;
            let name = self.name("a value")?;
            if self.eat("(") { Kind::Call(name, self.list(")", Self::expression)?) } else { Kind::Name(name) }
        };
        Expression::new(kind, at)
    }

    fn constant(&mut self) -> Option<Kind<'a>> {
        let kind = match self.peek(0) {
            Token::Int(value) => literal(value.to_string(), Type::BoxedInt),
            Token::Long(value) => literal(format!("{value}n"), Type::BoxedLong),
            Token::Double(value) => literal(value.to_string(), Type::Double),
            Token::Text(text) => literal(text, Type::Text),
            Token::Word(word @ ("true" | "false")) => literal(*word, Type::Unknown),
            Token::Word("null" | "nil") => literal("null", Type::Unknown),
            _ => return None,
        };
        self.skip(1);
        Some(kind)
    }

    fn entry(&mut self) -> Result<(String, Expression<'a>)> {
        let key = match self.peek(0) {
            Token::Word(word) => format!("\"{word}\""),
            Token::Int(value) => value.to_string(),
            Token::Long(value) => format!("{value}n"),
            Token::Double(value) => value.to_string(),
            Token::Text(text) => text.clone(),
            _ => return Err(self.unexpected("a key")),
        };
        self.skip(1);
        self.require(":")?;
        Ok((key, self.expression()?))
    }
}
