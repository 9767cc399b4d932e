//! Parsers for the values of flags.

use std::time::Duration;

use model::{DurationLiteral, SqlDialect, Zone};

/// Reads `10s`, `5m`, `500ms` or the dialect's other units of fixed length.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("`{text}` is not a duration: use a value such as 500ms, 10s, 5m or 1h");
    if let Some(ms) = text.strip_suffix("ms") {
        return ms.parse().map(Duration::from_millis).map_err(|_| wrong());
    }
    let literal = DurationLiteral::parse(text).ok_or_else(wrong)?;
    let ns = literal.unit.fixed_ns().and_then(|unit| unit.checked_mul(literal.count)).ok_or_else(wrong)?;
    u64::try_from(ns).map(Duration::from_nanos).map_err(|_| wrong())
}

/// Reads a zone.
pub fn parse_zone(text: &str) -> Result<String, String> {
    match Zone::parse(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err(format!("`{text}` is not a time zone: use a value such as UTC, +08:00 or Europe/Berlin")),
    }
}

/// Reads a SQL mode.
pub fn parse_dialect(name: &str) -> Result<SqlDialect, String> {
    SqlDialect::parse(name).map_err(|error| error.help().to_owned())
}

/// `DB` or `DB.TABLE` on the command line.
#[derive(Clone, Debug)]
pub struct SqlName {
    /// The database.
    pub database: String,
    /// The table, if one is named.
    pub table: Option<String>,
}

impl SqlName {
    /// As in SQL, a name is lower case unless it is in backticks. A further dot belongs to the table's name.
    pub fn parse(text: &str) -> Result<Self, String> {
        let clean = |name: &str| {
            let name = name.trim();
            match name.strip_prefix('`').and_then(|name| name.strip_suffix('`')) {
                Some(name) => name.replace("``", "`"),
                None => name.to_lowercase(),
            }
        };
        let name = match model::split_qualified(text) {
            (Some(database), table) => Self { database: clean(database), table: Some(clean(table)) },
            (None, database) => Self { database: clean(database), table: None },
        };
        if name.database.is_empty() || name.table.as_deref() == Some("") {
            return Err(format!("`{text}` is not DB.TABLE"));
        }
        Ok(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_name_may_have_dots_and_backticks() {
        for (text, table) in [("D.T", "t"), ("d.a.b", "a.b"), ("`d`.`A.``b`", "A.`b")] {
            let name = SqlName::parse(text).unwrap();
            assert_eq!((name.database.as_str(), name.table.as_deref()), ("d", Some(table)));
        }
        assert!(["", ".t", "d."].iter().all(|text| SqlName::parse(text).is_err()));
    }

    #[test]
    fn durations_read_as_people_write_them() {
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("10s"), Ok(Duration::from_secs(10)));
        assert_eq!(parse_duration("2h"), Ok(Duration::from_hours(2)));
        for bad in ["", "10", "s", "1n", "-1s", "1.5s", "ms"] {
            assert!(parse_duration(bad).is_err(), "{bad:?}");
        }
    }
}
