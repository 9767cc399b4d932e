//! Bound parameters. Each becomes one token, so its value is never read as InfluxQL.

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;
use model::{Code, Error, Result};
use serde_json::Value;

use super::ast::Literal;
use super::lexer::{self, Token};
use super::{TEXT_BYTES_MAX, duration};

const HINT: &str =
    r#"bind a string, number or boolean, or {"identifier": ..}, {"regex": ..} or {"duration": ..}"#;

/// The values of `$name`, from the HTTP parameter `params`.
#[derive(Clone, Debug, Default)]
pub struct Parameters(BTreeMap<String, Token>);

impl Parameters {
    /// Reads a JSON object. An empty text has no parameters. An invalid value is an error only where a query uses it.
    pub fn from_json(text: &str) -> Result<Self> {
        let error = |problem: String| {
            Error::text(Code::InvalidParameters, format!("error parsing query parameters: {problem}"))
                .hint(r#"send params as a JSON object, such as {"host": "a"} for $host"#)
        };
        if text.is_empty() {
            return Ok(Self::default());
        }
        if text.len() > TEXT_BYTES_MAX {
            return Err(error(format!("they are longer than {TEXT_BYTES_MAX} bytes")));
        }
        match serde_json::from_str(text).map_err(|cause| error(cause.to_string()))? {
            Value::Null => Ok(Self::default()),
            Value::Object(values) => {
                Ok(Self(values.into_iter().map(|(name, value)| (name, bind(&value))).cold_collect()))
            }
            _ => Err(error("expected an object".to_owned())),
        }
    }

    /// The token for `$name`. Its bytes are taken from `bytes_left`, because a short text can use a long value often.
    pub(super) fn token(&self, name: &str, bytes_left: &mut usize) -> Token {
        let Some(token) = self.0.get(name) else {
            let problem = match name {
                "" => "empty bound parameter".to_owned(),
                _ => format!("missing parameter: {name}"),
            };
            return Token::Invalid { problem, hint: "give its value in params, a JSON object" };
        };
        let bytes = match token {
            Token::Name(text)
            | Token::Regex(text)
            | Token::Literal(Literal::String(text))
            | Token::Invalid { problem: text, .. } => text.len(),
            _ => 0,
        };
        let Some(left) = bytes_left.checked_sub(bytes) else {
            let problem = format!("the bound parameters add more than {TEXT_BYTES_MAX} bytes");
            return Token::Invalid { problem, hint: "split the query into several requests" };
        };
        *bytes_left = left;
        token.clone()
    }
}

fn bind(value: &Value) -> Token {
    let token = match value {
        Value::Bool(value) => Ok(Token::Literal(Literal::Boolean(*value))),
        Value::String(_) => typed("string", value),
        Value::Number(number) if number.to_string().contains(['.', 'e', 'E']) => typed("float", value),
        Value::Number(_) => typed("integer", value),
        Value::Object(entries) => match entries.iter().next() {
            Some((kind, value)) if entries.len() == 1 => typed(kind, value),
            _ => Err("bound object parameter value must have exactly one entry".to_owned()),
        },
        Value::Null | Value::Array(_) => Err("unable to bind parameter: it is null or an array".to_owned()),
    };
    token.unwrap_or_else(|problem| Token::Invalid { problem, hint: HINT })
}

fn typed(kind: &str, value: &Value) -> Result<Token, String> {
    let literal = match (kind, value) {
        ("ident" | "identifier", Value::String(text)) => return Ok(Token::Name(text.clone())),
        ("regex", Value::String(text)) => return Ok(Token::Regex(text.clone())),
        ("string", Value::String(text)) => Some(Literal::String(text.clone())),
        ("float" | "number", Value::Number(number)) => lexer::float(&number.to_string()),
        ("int" | "integer", Value::Number(number)) => lexer::integer(&number.to_string()),
        ("duration", Value::String(text)) => Some(Literal::Duration(duration::parse(text)?)),
        ("duration", Value::Number(number)) => number.as_i64().map(Literal::Duration),
        _ => None,
    };
    literal.map(Token::Literal).ok_or_else(|| format!("unable to bind parameter as {kind}"))
}
