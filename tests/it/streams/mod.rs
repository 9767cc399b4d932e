//! Streams: continuous queries that keep a super table up to date.

#[cfg(target_os = "linux")]
mod cluster;
mod history;
mod property;
mod recovery;
mod statements;
mod trigger_syntax;
mod triggers;
mod windows;

use std::time::Instant;

use client::Connection;

use crate::support::{PATIENCE, pause_since, query};

/// The rows of a query as comma-separated text, sorted. A timestamp is its number of ticks.
pub(crate) async fn sorted_rows(connection: &Connection, sql: &str) -> Vec<String> {
    let text = |value| match value {
        client::Value::Timestamp(ticks) => ticks.to_string(),
        client::Value::Text(text) => text,
        other => other.to_string(),
    };
    let rows = query(connection, sql).await;
    let mut rows = Vec::from_iter(rows.iter().map(|row| Vec::from_iter(row.values().map(text)).join(",")));
    rows.sort();
    rows
}

/// Waits until every stream that is not paused has lag 0. With a stream that reads another's target, call it twice.
async fn caught_up(connection: &Connection) {
    let started = Instant::now();
    loop {
        let streams = query(connection, "SHOW STREAMS").await;
        let is_behind = |row: &client::Row<'_>| {
            row.by_name::<String>("status").unwrap() != "paused"
                && row.by_name::<Option<i64>>("lag").unwrap() != Some(0)
        };
        let Some(behind) = streams.iter().find(is_behind) else { return };
        assert!(started.elapsed() < PATIENCE, "still behind: {:?}", Vec::from_iter(behind.values()));
        tokio::time::sleep(pause_since(started)).await;
    }
}
