//! Names and strings in SQL text.

/// The name in backticks, as SQL takes any.
pub fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// `text` as a string literal of the SQL dialect.
pub fn text_literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted_so_that_any_is_taken() {
        assert_eq!(quoted("a`b c"), "`a``b c`");
    }
}
