//! The stored state of an alert on a query: the keys that wait for FOR. Its other state is its active alarms.

use std::collections::BTreeMap;

use model::alert::AlertQuery;
use model::{Error, Result};

use super::keys::Waiting;

/// It differs from the formats of other alerts, which one on a query can replace.
const FORMAT: u8 = 128;

/// The text and the key of the query, and what waits.
type Stored = (String, Vec<String>, BTreeMap<String, Waiting>);

pub(super) fn encode(query: &AlertQuery, waiting: &BTreeMap<String, Waiting>) -> Result<Vec<u8>> {
    postcard::to_vec(&(FORMAT, &query.sql, &query.key, waiting)).map_err(Error::internal)
}

/// Nothing waits unless the checkpoint is that of the same query.
pub(super) fn decode(query: &AlertQuery, bytes: &[u8]) -> BTreeMap<String, Waiting> {
    match bytes.strip_prefix(&[FORMAT]).map(postcard::from_bytes::<Stored>) {
        Some(Ok((sql, key, waiting))) if sql == query.sql && key == query.key => waiting,
        _ => BTreeMap::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_readable_for_the_same_query() {
        let query = AlertQuery { sql: "q".into(), every_ms: 1_000, key: vec!["k".into()], database: None };
        let bytes = [128, 1, b'q', 1, 1, b'k', 1, 1, b'a', 14, 6];
        let waiting = decode(&query, &bytes);
        assert_eq!(format!("{waiting:?}"), r#"{"a": Waiting { start_ms: 7, held_ms: 3 }}"#);
        assert_eq!(encode(&query, &waiting).unwrap(), bytes);
        assert!(decode(&AlertQuery { sql: "other".into(), ..query }, &bytes).is_empty());
    }
}
