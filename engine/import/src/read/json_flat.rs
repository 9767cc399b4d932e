//! Splits a JSON object that has only simple values, without allocating.

use super::record::Kind;

/// Calls `visit` with the key, the value and its kind for each member. Values are slices of `line`, and `null` is an
/// empty [`Kind::Bare`] one.
///
/// Returns `None` if `visit` does, or if the line needs the full parser: it is malformed, or has escapes, exponents or
/// nested values.
#[inline]
pub fn for_each_member(line: &str, mut visit: impl FnMut(&str, &str, Kind) -> Option<()>) -> Option<()> {
    let mut rest = after(line, b'{')?;
    loop {
        let (key, next) = string(after(rest, b'"')?)?;
        let (text, kind, next) = value(skip_spaces(after(next, b':')?))?;
        visit(key, text, kind)?;
        match after(next, b',') {
            Some(next) => rest = next,
            None => return skip_spaces(after(next, b'}')?).is_empty().then_some(()),
        }
    }
}

#[inline]
fn skip_spaces(text: &str) -> &str {
    text.get(text.bytes().take_while(|byte| *byte == b' ').count()..).unwrap_or_default()
}

#[inline]
fn after(text: &str, byte: u8) -> Option<&str> {
    let text = skip_spaces(text);
    text.get(1..).filter(|_| text.as_bytes().first() == Some(&byte))
}

/// Splits at the closing quote.
#[inline]
fn string(text: &str) -> Option<(&str, &str)> {
    let (string, rest) =
        text.split_at_checked(text.bytes().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?)?;
    Some((string, rest.strip_prefix('"')?))
}

#[inline]
fn value(text: &str) -> Option<(&str, Kind, &str)> {
    let word = |word: &str, len, kind| Some((text.get(..len)?, kind, text.strip_prefix(word)?));
    match text.as_bytes().first()? {
        b'"' => string(text.get(1..)?).map(|(string, rest)| (string, Kind::String, rest)),
        b't' => word("true", 4, Kind::Bool),
        b'f' => word("false", 5, Kind::Bool),
        b'n' => word("null", 0, Kind::Bare),
        first => {
            let digits_end = |start: usize| {
                let count =
                    text.as_bytes().get(start..)?.iter().take_while(|byte| byte.is_ascii_digit()).count();
                (count > 0).then_some(start + count)
            };
            let start = usize::from(*first == b'-');
            let whole = digits_end(start)
                .filter(|end| *end == start + 1 || text.as_bytes().get(start) != Some(&b'0'))?;
            let end = if text.as_bytes().get(whole) == Some(&b'.') { digits_end(whole + 1)? } else { whole };
            text.split_at_checked(end).map(|(number, rest)| (number, Kind::Number, rest))
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;
    use serde_json::{Map, Value};

    use super::*;

    #[test]
    fn agrees_with_the_full_parser() {
        let valid = r#"{"ts": 1769328000,"v":-0.50, "zero":-0,"s" :"a b", "on":true,"off":false,"n":null }"#;
        let (mut random, mut accepted) = (StdRng::seed_from_u64(1), 0);
        for _ in 0..5_000 {
            let mut line = valid.as_bytes().to_vec();
            for _ in 0..random.random_range(0..3) {
                line[random.random_range(0..valid.len())] =
                    *b"01-+.e \t\"\\,:{}[x".choose(&mut random).unwrap();
            }
            let (line, mut members) = (String::from_utf8(line).unwrap(), Map::new());
            let visit = |key: &str, text: &str, kind| {
                let value =
                    if kind == Kind::String { text.into() } else { text.parse().unwrap_or(Value::Null) };
                assert!(
                    kind != Kind::Number || value.as_number().is_none_or(|number| number.as_str() == text)
                );
                members.insert(key.to_owned(), value);
                Some(())
            };
            if for_each_member(&line, visit).is_some() {
                assert_eq!(line.parse::<Value>().ok(), Some(Value::Object(members)), "{line}");
                accepted += 1;
            }
        }
        assert!(accepted > 1_500);
    }
}
