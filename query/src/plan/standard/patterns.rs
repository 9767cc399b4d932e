//! Translates constant patterns. DataFusion reads SIMILAR TO as a regular expression and has one escape character.

use model::{Code, Error, Result};
use sqlparser::ast::{BinaryOperator, Expr, Value};

use super::syntax_nodes::{binary, text};

/// Rewrites `expr` if it matches text against a pattern.
pub(super) fn rewrite(expr: &mut Expr) -> Result<()> {
    match expr {
        Expr::SimilarTo { negated, expr: value, pattern, escape_char } => {
            let escape =
                escape_char.take().map_or(Ok(Some('\\')), |escape| escape_of(escape.into_string()))?;
            let pattern = constant(pattern).ok_or_else(|| {
                Error::not_supported("SIMILAR TO with a pattern that is not a string literal")
                    .hint("use ~ or LIKE")
            })?;
            let regex = text(&similar_regex(&pattern, escape)?);
            let op = if *negated { BinaryOperator::PGRegexNotMatch } else { BinaryOperator::PGRegexMatch };
            *expr = binary(std::mem::replace(value.as_mut(), Expr::value(Value::Null)), op, regex);
        }
        Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
            if let Some(written) = constant(pattern)
                && let Some(escape) = escape_char.take()
            {
                **pattern = text(&like_pattern(&written, escape_of(escape.into_string())?)?);
            }
        }
        _ => {}
    }
    Ok(())
}

fn constant(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(literal) => literal.value.clone().into_string(),
        _ => None,
    }
}

/// The character of an ESCAPE clause. An empty string turns escaping off.
fn escape_of(written: Option<String>) -> Result<Option<char>> {
    let escape = written.filter(|escape| escape.chars().count() <= 1).map(|escape| escape.chars().next());
    escape
        .ok_or_else(|| Error::with(Code::ParameterValue, "ESCAPE").hint("give one character, or '' for none"))
}

fn unfinished_escape() -> Error {
    Error::with(Code::ParameterValue, "the pattern ends with its escape character")
        .hint("write that character twice")
}

/// The same LIKE pattern with a backslash as its escape character.
fn like_pattern(pattern: &str, escape: Option<char>) -> Result<String> {
    let (mut result, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        let is_escape = Some(character) == escape;
        let character = if is_escape { characters.next().ok_or_else(unfinished_escape)? } else { character };
        if character == '\\' || (is_escape && matches!(character, '%' | '_')) {
            result.push('\\');
        }
        result.push(character);
    }
    Ok(result)
}

/// The regular expression that matches the same whole strings as a SIMILAR TO pattern.
fn similar_regex(pattern: &str, escape: Option<char>) -> Result<String> {
    let (mut regex, mut characters) = (String::new(), pattern.chars());
    let mut open_brackets = 0_usize;
    while let Some(character) = characters.next() {
        match character {
            _ if Some(character) == escape => match characters.next().ok_or_else(unfinished_escape)? {
                // A class such as \d.
                letter if letter.is_ascii_alphabetic() => regex.extend(['\\', letter]),
                other => regex.push_str(&regex::escape(&other.to_string())),
            },
            '\\' => regex.push_str(r"\\"),
            '[' if open_brackets > 0 && !characters.as_str().starts_with(':') => regex.push_str(r"\["),
            '[' | ']' => {
                open_brackets =
                    if character == '[' { open_brackets + 1 } else { open_brackets.saturating_sub(1) };
                regex.push(character);
            }
            _ if open_brackets > 0 => regex.push(character),
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' => regex.push_str("(?:"),
            '.' | '^' | '$' => regex.extend(['\\', character]),
            _ => regex.push(character),
        }
    }
    Ok(format!("^(?:{regex})$"))
}
