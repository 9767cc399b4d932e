//! Names as the user has to write them in the editor.

use model::SqlDialect;
use query::ast::{Expr, SelectItem, SetExpr};
use query::parser::parse_query;

/// A name with its qualifiers, such as a database and a table.
pub(super) fn qualified(parts: &[&str], dialect: SqlDialect) -> String {
    let quote = |name: &&str| match dialect {
        SqlDialect::Tdengine if is_plain(name) => (*name).to_owned(),
        // In standard SQL, words such as `user` parse without quotes, but then mean something else.
        SqlDialect::Tdengine | SqlDialect::Standard => dialect.quote_name(name),
    };
    Vec::from_iter(parts.iter().map(quote)).join(".")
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
}
