//! Recognizes the values that need no planner: a literal, a parameter or the clock, with at most one cast.

use sqlparser::tokenizer::Token;

use super::lexer::{Kind, Lexeme};
use super::tokens::special_text;
use crate::binding::{Argument, SqlType, TypeName};

/// What a `?` of a [`super::StatementTemplate`] stands for.
#[derive(Clone, Debug)]
pub(super) struct Operand {
    pub(super) source: Source,
    pub(super) cast: Option<TypeName>,
}

#[derive(Clone, Debug)]
pub(super) enum Source {
    Constant(Argument),
    /// The parameter with this index.
    Parameter(usize),
    /// The statement's time.
    Now,
    /// The result of the expression with this index.
    Computed(usize),
}

impl From<Source> for Operand {
    fn from(source: Source) -> Self {
        Self { source, cast: None }
    }
}

/// The text that tokens refer to.
#[derive(Clone, Copy)]
pub(super) struct Text<'a>(pub(super) &'a str);

pub(super) fn is_symbol(lexeme: &Lexeme, symbol: &Token) -> bool {
    matches!(lexeme.kind, Kind::Symbol(found) if found == symbol)
}

fn without_parentheses(mut tokens: &[Lexeme]) -> &[Lexeme] {
    while let [open, inner @ .., close] = tokens
        && is_symbol(open, &Token::LParen)
        && is_symbol(close, &Token::RParen)
    {
        tokens = inner;
    }
    tokens
}

impl<'a> Text<'a> {
    /// The text from the first token to the last.
    pub(super) fn of(self, tokens: &[Lexeme]) -> &'a str {
        let range = tokens.first().zip(tokens.last());
        range.and_then(|(first, last)| self.0.get(first.start..last.end)).unwrap_or_default()
    }

    pub(super) fn is_one_of(self, lexeme: &Lexeme, words: &[&str]) -> bool {
        lexeme.kind == Kind::Word && words.iter().any(|word| self.of(&[*lexeme]).eq_ignore_ascii_case(word))
    }

    /// The index of `$n`.
    pub(super) fn parameter(self, lexeme: &Lexeme) -> Option<usize> {
        let digits = self.of(&[*lexeme]).strip_prefix('$').filter(|_| lexeme.kind == Kind::Parameter)?;
        digits.parse::<usize>().ok()?.checked_sub(1)
    }

    /// `None` for any other expression.
    pub(super) fn operand(self, tokens: &[Lexeme]) -> Option<Operand> {
        let tokens = without_parentheses(tokens);
        let (value, name) = match tokens {
            [cast, open, inner @ .., close]
                if self.is_one_of(cast, &["CAST"])
                    && is_symbol(open, &Token::LParen)
                    && is_symbol(close, &Token::RParen) =>
            {
                let at = inner.iter().position(|token| self.is_one_of(token, &["AS"]))?;
                (inner.get(..at)?, inner.get(at + 1..)?)
            }
            _ if let Some(at) = tokens.iter().position(|token| is_symbol(token, &Token::DoubleColon)) => {
                (tokens.get(..at)?, tokens.get(at + 1..)?)
            }
            [name @ .., value] if !name.is_empty() && value.kind == Kind::Text => {
                (std::slice::from_ref(value), name)
            }
            _ => return self.source(tokens).map(Operand::from),
        };
        let cast = TypeName::parse(self.of(name)).filter(Argument::can_cast_to)?;
        match self.source(without_parentheses(value))? {
            Source::Now if !cast.base.element.is_point_in_time() => None,
            // The sign applies to the result of the cast.
            _ if value.len() == 2 && matches!(cast.base.element, SqlType::Text | SqlType::Bool) => None,
            source => Some(Operand { source, cast: Some(cast) }),
        }
    }

    fn source(self, tokens: &[Lexeme]) -> Option<Source> {
        let number = |sign: &str, digits: &Lexeme| {
            let text = format!("{sign}{}", self.of(&[*digits]).replace('_', ""));
            match text.parse() {
                Ok(value) => Argument::Int(value),
                Err(_) => Argument::Decimal(text),
            }
        };
        let constant = match tokens {
            [token] => match token.kind {
                Kind::Parameter => return self.parameter(token).map(Source::Parameter),
                Kind::Number => number("", token),
                Kind::Text => {
                    let quoted = self.of(tokens);
                    Argument::Text(quoted.get(1..quoted.len() - 1)?.replace("''", "'"))
                }
                Kind::SpecialText => match special_text(self.of(tokens))? {
                    Token::SingleQuotedString(text) => Argument::Text(text),
                    Token::HexStringLiteral(digits) => {
                        Argument::Text(format!(r"\x{digits}")).cast(SqlType::Bytes).ok()?
                    }
                    _ => return None,
                },
                _ if self.is_one_of(token, &["NOW", "CURRENT_TIMESTAMP"]) => return Some(Source::Now),
                // No column has a default.
                _ if self.is_one_of(token, &["NULL", "DEFAULT"]) => Argument::Null,
                _ if self.is_one_of(token, &["TRUE"]) => Argument::Bool(true),
                _ if self.is_one_of(token, &["FALSE"]) => Argument::Bool(false),
                _ => return None,
            },
            [sign, digits] if digits.kind == Kind::Number && is_symbol(sign, &Token::Minus) => {
                number("-", digits)
            }
            [name, open, close]
                if self.is_one_of(name, &["NOW"])
                    && is_symbol(open, &Token::LParen)
                    && is_symbol(close, &Token::RParen) =>
            {
                return Some(Source::Now);
            }
            _ => return None,
        };
        Some(Source::Constant(constant))
    }
}
