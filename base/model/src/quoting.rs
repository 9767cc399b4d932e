//! Quoted identifiers and string literals in SQL text.

/// `name` as a quoted identifier of the TDengine dialect: in backticks, with its own backticks doubled.
#[must_use]
pub fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// The name in a quoted identifier of either dialect. `token` includes its backticks or double quotes.
#[must_use]
pub fn unquote_name(token: &str) -> String {
    let inner = token.get(1..token.len().saturating_sub(1)).unwrap_or_default();
    if token.starts_with('"') { inner.replace("\"\"", "\"") } else { inner.replace("``", "`") }
}

/// Splits `[database.]name` at its first dot outside backticks. The parts keep their backticks.
#[must_use]
pub fn split_qualified(text: &str) -> (Option<&str>, &str) {
    let mut is_quoted = false;
    let parts = text.split_once(|c| {
        is_quoted ^= c == '`';
        c == '.' && !is_quoted
    });
    parts.map_or((None, text), |(database, name)| (Some(database), name))
}

/// `text` as a string literal of the TDengine dialect, in which a backslash starts an escape.
#[must_use]
pub fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SqlDialect;

    #[test]
    fn only_the_dialects_own_quote_is_doubled() {
        assert_eq!(quote_name(r#"a`"\b"#), r#"`a``"\b`"#);
        assert_eq!(SqlDialect::Standard.quote_name(r#"a`"\b"#), r#""a`""\b""#);
        assert_eq!(quote_text(r#"a'"\b"#), r#"'a''"\\b'"#);
    }

    #[test]
    fn only_the_first_dot_outside_backticks_separates() {
        for (text, database, name) in [
            ("t", None, "t"),
            ("d.a.b", Some("d"), "a.b"),
            ("`a.b`", None, "`a.b`"),
            ("`.a`", None, "`.a`"),
            ("`a``.b`", None, "`a``.b`"),
            ("`d```.`a.b`", Some("`d```"), "`a.b`"),
        ] {
            assert_eq!(split_qualified(text), (database, name));
        }
    }

    #[test]
    fn quoted_names_round_trip() {
        for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
            for name in ["", "a", "`", "``", "\"", "\"\"`", "a.b; --", "电表"] {
                assert_eq!(unquote_name(&dialect.quote_name(name)), name);
            }
        }
    }
}
