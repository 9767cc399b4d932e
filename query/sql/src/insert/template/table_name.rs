//! Table names that are bound as values.

use model::Result;

use crate::ast::ObjectName;
use crate::insert::{InsertContext, qualify};
use crate::parser::{NameKind, check_name};

/// Reads `[db.]name`, where `database` is the default. Backticks are optional for any name. With `folds_case`, a part
/// without them is folded to lower case, as an identifier in SQL is.
///
/// # Errors
/// If a part is not a valid name, or there is no database.
pub fn parse_table_name(text: &str, database: Option<&str>, folds_case: bool) -> Result<ObjectName> {
    let part = |text: &str, kind| {
        let name = match text.strip_prefix('`').and_then(|rest| rest.strip_suffix('`')) {
            Some(quoted) => quoted.replace("``", "`"),
            None if folds_case => text.to_ascii_lowercase(),
            None => text.to_owned(),
        };
        check_name(&name, kind).map(|()| name)
    };
    let name = match text.split_once('.').filter(|(first, _)| first.starts_with('`') == first.ends_with('`'))
    {
        Some((database, table)) => {
            ObjectName::new(Some(&part(database, NameKind::Database)?), part(table, NameKind::Table)?)
        }
        None => ObjectName::new(None, part(text, NameKind::Table)?),
    };
    qualify(name, &InsertContext { database, ..InsertContext::default() })
}
