//! Lists the tables of an INSERT without reading its values.

use super::scan::Scan;
use super::{InsertContext, qualify};
use crate::ast::ObjectName;

/// The qualified table and super table names of a statement, so that a catalog can fetch them in one batch.
///
/// Stops at the first syntax error and leaves it to the parser. Names given as `tbname` values are not listed.
#[must_use]
pub fn table_names(sql: &str, context: &InsertContext<'_>) -> Vec<ObjectName> {
    let mut names = Vec::new();
    let mut scan = Scan::new(sql);
    let mut step = scan.statement_start();
    while step.is_ok() && scan.next_byte().is_some() {
        if scan.take(b'(') {
            step = scan.skip_group();
        } else if !scan.take(b',') && !["VALUES", "USING", "TAGS"].iter().any(|word| scan.take_word(word)) {
            step = scan.object_name().and_then(|name| qualify(name, context)).map(|name| names.push(name));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_comments_and_nested_parentheses_are_skipped() {
        let sql = r"INSERT INTO a (ts, `)`) VALUES (now(), 'ä\') x'), (1, /* ) y */ -2)
                    e.`B` USING s TAGS (1) VALUES (1, é) c VALUES (1);";
        let context = InsertContext { database: Some("d"), ..InsertContext::default() };
        let all = [("d", "a"), ("e", "B"), ("d", "s"), ("d", "c")]
            .map(|(db, name)| ObjectName::new(Some(db), name));
        assert_eq!(table_names(sql, &context), all);
        for (end, _) in sql.char_indices() {
            assert!(table_names(&sql[..end], &context).len() <= all.len() + 1, "cut at {end}");
        }
    }
}
