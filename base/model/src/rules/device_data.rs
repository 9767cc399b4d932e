//! Where a device's data is stored: attributes in the tags of its table, and telemetry in the columns.

use super::{Aggregation, HistoryQuery, Scope};

/// The device can read tags with this prefix, but not write them.
pub const SHARED_PREFIX: &str = "shared_";
/// The device can neither read nor write tags with this prefix.
pub const SERVER_PREFIX: &str = "ss_";
/// The most values of one key that a call reads.
const POINTS_MAX: u32 = 10_000;

/// The scope and key of the attribute that a tag holds.
#[must_use]
pub fn scope_of(tag: &str) -> (Scope, &str) {
    match (tag.strip_prefix(SHARED_PREFIX), tag.strip_prefix(SERVER_PREFIX)) {
        (Some(key), _) => (Scope::Shared, key),
        (_, Some(key)) => (Scope::Server, key),
        _ => (Scope::Client, tag),
    }
}

/// The tag that holds an attribute. `None` for a client attribute with the prefix of another scope.
#[must_use]
pub fn tag_name(scope: Scope, key: &str) -> Option<String> {
    match scope {
        Scope::Client => (scope_of(key).0 == Scope::Client).then(|| key.to_owned()),
        Scope::Shared => Some(format!("{SHARED_PREFIX}{key}")),
        Scope::Server => Some(format!("{SERVER_PREFIX}{key}")),
    }
}

/// Selects a value of `column` in `start..end`, and then its time unless it aggregates. The texts are inserted as SQL.
#[must_use]
pub fn history_sql(query: &HistoryQuery, table: &str, column: &str, start: &str, end: &str) -> String {
    let rows = format!("FROM {table} WHERE _rowts >= {start} AND _rowts < {end} AND {column} IS NOT NULL");
    let function = match query.aggregation {
        Some(Aggregation::Min) => "MIN",
        Some(Aggregation::Max) => "MAX",
        Some(Aggregation::Avg) => "AVG",
        Some(Aggregation::Sum) => "SUM",
        Some(Aggregation::Count) => "COUNT",
        None => {
            let (order, limit) =
                (if query.is_descending { "DESC" } else { "ASC" }, query.limit.min(POINTS_MAX));
            return format!("SELECT {column}, _rowts {rows} ORDER BY _rowts {order} LIMIT {limit}");
        }
    };
    format!("SELECT {function}({column}) {rows}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_names_identify_the_scope() {
        for (scope, tag) in [(Scope::Client, "k"), (Scope::Shared, "shared_k"), (Scope::Server, "ss_k")] {
            assert_eq!(tag_name(scope, "k").as_deref(), Some(tag));
            assert_eq!(scope_of(tag), (scope, "k"));
        }
        assert_eq!(tag_name(Scope::Client, "ss_k"), None);
    }
}
