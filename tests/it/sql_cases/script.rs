//! Runs scripts of statements and their expected answers, one on each line.
//!
//! | Line | Meaning |
//! |---|---|
//! | `SQL` | Succeeds. |
//! | `SQL => 1,'a'; 2,NULL` | Returns these rows in this order. `none` stands for no rows. |
//! | `SQL => in any order 1; 2` | Returns these rows. |
//! | `SQL => affected 2` | Writes that many rows. |
//! | `SQL => error 0x2600 text` | Fails with this code, and a message that has the optional text. |
//! | `zone Asia/Shanghai` | Sets the session's zone. Times in answers are always written in UTC. |
//! | `date 2024-03-01` | Times on this date are written without it. |
//! | `series t 2024-03-01T00:00:00Z 60 5` | Inserts 5 rows into `t (ts, v)`, 60 s apart, with `v` from 1. |
//! | `-- text` | A comment, which failures repeat. |

use chrono::DateTime;
use client::{Connection, ConnectionSettings, Error, Value};

use crate::support::{Server, connect, query};

/// A session on a server of its own, in the database `d`.
pub struct Session {
    pub connection: Connection,
    date: String,
    server: Server,
}

impl Session {
    pub async fn start() -> Self {
        let server = Server::start();
        let connection = connect(&server).await;
        query(&connection, "CREATE DATABASE d KEEP 36500").await;
        query(&connection, "USE d").await;
        Self { connection, date: String::new(), server }
    }

    /// Runs every line, and then fails if any answer was wrong.
    pub async fn run(&mut self, script: &str) {
        let (mut comment, mut failures) = ("", Vec::new());
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            match line.split_once(' ') {
                Some(("--", text)) => comment = text,
                Some(("date", date)) => self.date = format!("{date} "),
                Some(("zone", zone)) => self.set_zone(zone).await,
                Some(("series", arguments)) => self.insert_series(arguments).await,
                _ => {
                    if let Err(found) = self.check(line).await {
                        failures.push(format!("{comment}\n  {line}\n  found: {found}"));
                    }
                }
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }

    /// Runs a script that only reads, before and after a flush.
    pub async fn run_around_flush(&mut self, script: &str) {
        self.run(script).await;
        self.run("FLUSH DATABASE d").await;
        self.run(script).await;
    }

    /// The rows of a query, as a script writes them.
    pub async fn rows(&self, sql: &str) -> Vec<String> {
        self.try_rows(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    async fn check(&self, line: &str) -> Result<(), String> {
        let Some((sql, expected)) = line.split_once(" => ") else {
            return self.try_rows(line).await.map(drop).map_err(|error| error.to_string());
        };
        if let Some(count) = expected.strip_prefix("affected ") {
            let result = self.connection.sql(sql).await.map_err(|error| error.to_string())?;
            let found = result.affected_rows().to_string();
            return if found == count { Ok(()) } else { Err(found) };
        }
        let mut rows = match self.try_rows(sql).await {
            Ok(rows) => rows,
            Err(error) => {
                let code = format!("error 0x{:04X}", error.code().number());
                let text = expected.strip_prefix(&code).map(str::trim);
                let is_expected = text.is_some_and(|text| error.to_string().contains(text));
                return if is_expected { Ok(()) } else { Err(format!("{code} {error}")) };
            }
        };
        let any_order = expected.strip_prefix("in any order ");
        let mut wanted =
            Vec::from_iter(any_order.unwrap_or(expected).split("; ").filter(|row| *row != "none"));
        if any_order.is_some() {
            rows.sort();
            wanted.sort_unstable();
        }
        if rows == wanted { Ok(()) } else { Err(rows.join("; ")) }
    }

    async fn try_rows(&self, sql: &str) -> Result<Vec<String>, Error> {
        let rows = self.connection.sql(sql).await?.rows().await?;
        Ok(rows.iter().map(|row| Vec::from_iter(row.values().map(|v| self.cell(&v))).join(",")).collect())
    }

    fn cell(&self, value: &Value) -> String {
        match value {
            Value::Text(text) => format!("'{text}'"),
            Value::Double(number) => {
                format!("{number:.9}").trim_end_matches('0').trim_end_matches('.').to_owned()
            }
            Value::Timestamp(ms) => {
                let time = DateTime::from_timestamp_millis(*ms).expect("a time in milliseconds");
                let text = time.format("%Y-%m-%d %H:%M:%S%.f").to_string();
                text.strip_prefix(&self.date).unwrap_or(&text).to_owned()
            }
            other => other.to_string(),
        }
    }

    async fn set_zone(&mut self, zone: &str) {
        let mut options = ConnectionSettings::new(self.server.address());
        options.database = self.connection.database();
        options.zone = zone.into();
        self.connection = Connection::open(options).await.expect("the server answers");
    }

    async fn insert_series(&self, arguments: &str) {
        let [table, first, step_s, count] = Vec::from_iter(arguments.split(' '))[..] else {
            panic!("series needs four arguments: {arguments}")
        };
        let first_ms = DateTime::parse_from_rfc3339(first).unwrap().timestamp_millis();
        let [step_s, count] = [step_s, count].map(|number| number.parse::<i64>().unwrap());
        let rows = (0..count).map(|at| format!("({}, {})", first_ms + at * step_s * 1000, at + 1));
        let sql = format!("INSERT INTO {table} (ts, v) VALUES {}", Vec::from_iter(rows).join(" "));
        query(&self.connection, &sql).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_expectations_are_detected() {
    let session = Session::start().await;
    for line in [
        "SELEC 1",
        "SELECT 1 => 2",
        "SELECT 1 => none",
        "SELECT 1 => in any order 1; 1",
        "SELECT 1 => error 0x2600",
        "SELEC 1 => error 0x2601",
        "SELEC 1 => error 0x2600 another message",
        "USE d => affected 1",
    ] {
        assert!(session.check(line).await.is_err(), "{line}");
    }
}
