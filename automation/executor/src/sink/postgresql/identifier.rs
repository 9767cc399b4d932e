//! Names of tables and columns. They are the only user text that goes into SQL, and always quoted.

/// PostgreSQL would silently truncate a longer name.
const BYTES_MAX: usize = 63;

/// Quotes a name. The error continues a sentence that starts with its key.
pub(super) fn quote(name: &str) -> Result<String, &'static str> {
    if name.is_empty() || name.len() > BYTES_MAX || name.contains('\0') {
        return Err("must be a name of 1 to 63 bytes without NUL");
    }
    Ok(format!("\"{}\"", name.replace('"', "\"\"")))
}

/// Quotes `table` or `schema.table`.
pub(super) fn quote_table(name: &str) -> Result<String, &'static str> {
    match name.split_once('.') {
        None => quote(name),
        Some((_, table)) if table.contains('.') => Err("must be TABLE or SCHEMA.TABLE"),
        Some((schema, table)) => Ok(format!("{}.{}", quote(schema)?, quote(table)?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_leave_its_quotes() {
        assert_eq!(quote_table(r#"Plant.a"; --"#).unwrap(), r#""Plant"."a""; --""#);
        for name in ["", "a.", ".a", "a.b.c", "a\0", &"x".repeat(64)] {
            assert!(quote_table(name).is_err(), "{name}");
        }
    }
}
