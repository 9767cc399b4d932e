//! Names as the user has to write them in the editor.

use model::SqlDialect;
use query::ast::{Expr, SelectItem, SetExpr};
use query::parser::keywords::{Keyword, keywords};
use query::parser::{parse_query, parse_query_in};

/// A name with its qualifiers, such as a database and a table.
pub(in crate::pages) fn qualified(parts: &[&str], dialect: SqlDialect) -> String {
    let quote = |name: &&str| match dialect {
        SqlDialect::Tdengine if is_plain(name) => (*name).to_owned(),
        // In standard SQL, words such as `user` parse without quotes, but then mean something else.
        SqlDialect::Tdengine | SqlDialect::Standard => dialect.quote_name(name),
    };
    Vec::from_iter(parts.iter().map(quote)).join(".")
}

/// Quotes a name only if its SQL mode needs that.
pub(super) struct Quoter {
    dialect: SqlDialect,
    keywords: Vec<Keyword>,
}

impl Quoter {
    pub fn new(dialect: SqlDialect) -> Self {
        Self { dialect, keywords: keywords(dialect) }
    }

    pub fn quote(&self, name: &str) -> String {
        // In standard mode, the dialect's parser still reads the statements other than queries.
        let is_plain =
            is_plain(name) && (self.dialect == SqlDialect::Tdengine || self.is_plain_in_query(name));
        if is_plain { name.to_owned() } else { self.dialect.quote_name(name) }
    }

    fn is_plain_in_query(&self, name: &str) -> bool {
        !self.keywords.iter().any(|keyword| keyword.is_in_queries && keyword.word.eq_ignore_ascii_case(name))
            && parse_query_in(&format!("SELECT {name}, {name} FROM {name}.{name}"), self.dialect).is_ok()
    }
}

/// Whether the dialect reads `name` without quotes. The parser decides, because it knows the reserved words.
fn is_plain(name: &str) -> bool {
    let is_word = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if !is_word || name == "tbname" {
        return false;
    }
    let body = parse_query(&format!("SELECT {name} FROM {name}.{name}")).map(|query| query.body);
    let Ok(SetExpr::Select(select)) = body else { return false };
    matches!(select.items.as_slice(), [SelectItem::Expr { expr: Expr::Column { .. }, .. }])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dialect_quotes_only_where_it_must() {
        let names = ["d1", "Power", "select", "now", "_wstart", "tbname", "1a", "a`b", "电表"];
        assert_eq!(
            qualified(&names, SqlDialect::Tdengine),
            "d1.`Power`.`select`.`now`.`_wstart`.`tbname`.`1a`.`a``b`.`电表`"
        );
        assert_eq!(qualified(&["user", "a\"`b"], SqlDialect::Standard), "\"user\".\"a\"\"`b\"");
    }

    #[test]
    fn completion_quotes_only_where_its_mode_must() {
        let quoted = |dialect| {
            ["temp", "value", "user", "select", "Temp"].map(|name| Quoter::new(dialect).quote(name))
        };
        assert_eq!(quoted(SqlDialect::Tdengine), ["temp", "value", "user", "`select`", "`Temp`"]);
        assert_eq!(quoted(SqlDialect::Standard), ["temp", "value", "\"user\"", "\"select\"", "\"Temp\""]);
    }
}
