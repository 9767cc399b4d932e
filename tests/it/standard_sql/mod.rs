//! Standard SQL on a real server: how each interface selects it, and what it shares with the dialect.

mod access;
mod cli;
#[cfg(target_os = "linux")]
mod generated;
mod sdk;
mod statements;

use client::{Connection, Error, Rows, SqlDialect};

use crate::support::{Server, connect, query};

const SETUP: [&str; 4] = [
    "CREATE DATABASE d VGROUPS 3 KEEP 36500",
    "CREATE STABLE d.m (ts TIMESTAMP, v INT, `Text` VARCHAR(16)) TAGS (site VARCHAR(8))",
    "INSERT INTO d.a USING d.m TAGS ('north') VALUES (1000, 1, 'x') (2000, 3, 'y') \
     d.b USING d.m TAGS ('south') VALUES (1000, 5, NULL) d.c USING d.m TAGS ('south') VALUES (3000, 7, 'z')",
    "CREATE TABLE d.copy (ts TIMESTAMP, `N` BIGINT, s VARCHAR(16))",
];

/// 3 in standard SQL, and 3.5 in the dialect.
const HALF: &str = "SELECT 7 / 2";

/// A server with the tables of [`SETUP`], and a connection in standard mode.
async fn start() -> (Server, Connection) {
    let server = Server::start();
    let connection = connect(&server).await;
    connection.set_dialect(SqlDialect::Standard);
    for sql in SETUP {
        query(&connection, sql).await;
    }
    (server, connection)
}

fn line(row: client::Row<'_>) -> String {
    let text = |value| match value {
        client::Value::Text(text) => text,
        client::Value::Double(number) => number.to_string(),
        other => other.to_string(),
    };
    Vec::from_iter(row.values().map(text)).join(",")
}

async fn lines(connection: &Connection, sql: &str) -> Vec<String> {
    query(connection, sql).await.iter().map(line).collect()
}

async fn outcome(connection: &Connection, sql: &str) -> Result<Rows, Error> {
    connection.sql(sql).await?.rows().await
}

async fn error(connection: &Connection, sql: &str) -> Error {
    outcome(connection, sql).await.err().unwrap_or_else(|| panic!("{sql} should fail"))
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn rest_and_websocket() {
    crate::support::pytest(&Server::start(), "test_sql_mode.py");
}
