//! Table names that are bound as values.

use model::{Result, split_qualified};

use crate::ast::ObjectName;
use crate::insert::{InsertContext, qualify};
use crate::parser::{NameKind, check_name};

/// Reads `[db.]name`, where `database` is the default. Backticks are optional, except around a name with a dot that
/// has no database before it. With `folds_case`, a part without them is folded to lower case, as an identifier in SQL is.
///
/// # Errors
/// If a part is not a valid name, or there is no database.
pub fn parse_table_name(text: &str, database: Option<&str>, folds_case: bool) -> Result<ObjectName> {
    let (qualifier, name) = split_qualified(text);
    let qualifier = qualifier.map(|text| part(text, NameKind::Database, folds_case)).transpose()?;
    let name = ObjectName::new(qualifier.as_deref(), part(name, NameKind::Table, folds_case)?);
    qualify(name, &InsertContext { database, ..InsertContext::default() })
}

/// Reads a value of `tbname` for a super table in `database`. Connectors may quote and qualify it, so what precedes
/// the first dot is a database if it is that one or has backticks. Any other dot belongs to the name.
pub(super) fn parse_child_name(text: &str, database: Option<&str>) -> Result<ObjectName> {
    match split_qualified(text) {
        (Some(first), _) if Some(first) != database && !first.starts_with('`') => {
            check_name(text, NameKind::Table).map(|()| ObjectName::new(database, text))
        }
        _ => parse_table_name(text, database, false),
    }
}

fn part(text: &str, kind: NameKind, folds_case: bool) -> Result<String> {
    let name = match text.strip_prefix('`').and_then(|rest| rest.strip_suffix('`')) {
        Some(quoted) => quoted.replace("``", "`"),
        None if folds_case => text.to_ascii_lowercase(),
        None => text.to_owned(),
    };
    check_name(&name, kind).map(|()| name)
}
