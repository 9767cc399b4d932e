//! Integrations that forward topics and MQTT messages to sinks on loopback.

mod answers;
mod cli;
mod dead_letters;
mod definition;
mod delivery;
#[cfg(target_os = "linux")]
mod email_sink;
pub(crate) mod executors;
#[cfg(target_os = "linux")]
pub(crate) mod kafka_sink;
mod lifecycle;
#[cfg(target_os = "linux")]
mod mqtt_sink;
mod mqtt_source;
#[cfg(target_os = "linux")]
mod postgresql_sink;
#[cfg(target_os = "linux")]
mod rabbitmq_sink;
pub(crate) mod receiver;
#[cfg(target_os = "linux")]
mod redis_sink;
pub(crate) mod rest;
#[cfg(target_os = "linux")]
mod secret_change;
mod secrets;
mod source_api;
mod sources;
mod split;
mod unread;

use std::ops::{Deref, Range};

use client::{Connection, Error, FromValue};
use tempfile::NamedTempFile;

use self::receiver::{Answer, OK, Receiver};
use crate::support::{Server, connect, query, wait_for};

/// The row with the value `v` belongs to the table `d.t{v % TABLES}`.
pub(crate) const TABLES: i64 = 10;
/// Delivery keys that retry without a limit.
const RETRY_FOR_EVER: &str = "'ackStrategy' = 'RETRY_ALL', 'retries' = 0";

/// A server with the topic `readings` of [`Session::prepare`].
pub(crate) struct Fixture {
    pub(crate) server: Server,
    pub(crate) session: Session,
    _config: NamedTempFile,
}

impl Fixture {
    pub(crate) async fn start() -> Self {
        Self::start_with("").await
    }

    /// `settings` are lines of the `[executor]` table.
    pub(crate) async fn start_with(settings: &str) -> Self {
        Self::start_process(settings, &[], None).await
    }

    pub(crate) async fn start_process(settings: &str, args: &[&str], secret: Option<&str>) -> Self {
        let config = config_file(settings);
        let args = [&["--config", config.path().to_str().unwrap()], args].concat();
        let server = Server::try_start(&args, secret).unwrap();
        let session = Session(connect(&server).await);
        session.prepare("VGROUPS 2").await;
        Self { server, session, _config: config }
    }
}

impl Deref for Fixture {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.session
    }
}

pub(crate) fn config_file(settings: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("[executor]\n{settings}\n")).unwrap();
    file
}

/// The statements that the tests share.
pub(crate) struct Session(pub(crate) Connection);

impl Session {
    /// Creates the database `d` with these options, the super table `d.m`, and the topic `readings` on it.
    pub(crate) async fn prepare(&self, options: &str) {
        self.run(&format!("CREATE DATABASE d {options}")).await;
        self.run("CREATE STABLE d.m (ts TIMESTAMP, v INT, site VARCHAR(32)) TAGS (g INT)").await;
        let tables = String::from_iter((0..TABLES).map(|n| format!(" d.t{n} USING d.m TAGS ({n})")));
        self.run(&format!("CREATE TABLE{tables}")).await;
        self.run("CREATE TOPIC readings AS STABLE d.m").await;
    }

    pub(crate) async fn run(&self, sql: &str) {
        query(&self.0, sql).await;
    }

    /// The error of a statement that must fail.
    pub(crate) async fn error(&self, sql: &str) -> Error {
        self.0.sql(sql).await.err().unwrap_or_else(|| panic!("{sql} should fail"))
    }

    pub(crate) async fn column<T: FromValue>(&self, sql: &str, name: &str) -> Vec<T> {
        query(&self.0, sql).await.iter().map(|row| row.by_name(name).unwrap()).collect()
    }

    /// Writes one row for each value, in one statement.
    pub(crate) async fn write(&self, values: Range<i64>) {
        let row = |v| format!(" d.t{} VALUES ({}, {v}, 'north')", v % TABLES, 1_700_000_000_000 + v);
        self.run(&format!("INSERT INTO{}", String::from_iter(values.map(row)))).await;
    }

    /// Writes the values `0..400`. Returns when the receiver has accepted the first ones; it never answers the last.
    async fn stall_halfway(&self, receiver: &Receiver) {
        receiver.answer(|request| if request.value() < 250 { OK } else { Answer::Hang });
        for start in (0..400).step_by(20) {
            self.write(start..start + 20).await;
        }
        receiver.await_values(0..150).await;
    }

    /// Creates an integration from `readings` to `receiver` with further `keys`, and waits until it is active.
    pub(crate) async fn create(&self, name: &str, receiver: &Receiver, keys: &str) {
        self.run(&create_statement(name, &receiver.url(), keys)).await;
        self.await_shown(name, "state", "Active").await;
    }

    /// A column of the integration's row in SHOW INTEGRATIONS.
    async fn shown<T: FromValue>(&self, name: &str, column: &str) -> Option<T> {
        self.column(&format!("SHOW INTEGRATIONS LIKE '{name}'"), column).await.pop().flatten()
    }

    async fn await_shown(&self, name: &str, column: &str, expected: &str) {
        wait_for(&format!("{column} of {name} is {expected}"), || async {
            self.shown::<String>(name, column).await.as_deref() == Some(expected)
        })
        .await;
    }

    async fn await_count(&self, name: &str, column: &str, expected: i64) {
        wait_for(&format!("{column} of {name} is {expected}"), || async {
            self.shown(name, column).await == Some(expected)
        })
        .await;
    }

    /// Waits for an event of `kind` with `text` in `column`.
    async fn await_event(&self, name: &str, kind: &str, column: &str, text: &str) {
        let sql = format!("SHOW INTEGRATION {name} EVENTS TYPE {kind}");
        wait_for(&format!("{name} has an event with {text}"), || async {
            self.column::<Option<String>>(&sql, column)
                .await
                .iter()
                .flatten()
                .any(|found| found.contains(text))
        })
        .await;
    }
}

fn create_statement(name: &str, url: &str, keys: &str) -> String {
    let comma = if keys.is_empty() { "" } else { ", " };
    format!(
        "CREATE INTEGRATION {name} TYPE HTTP FROM TOPIC readings WITH ('restEndpointUrl' = '{url}'{comma}{keys})"
    )
}

/// The keys that a sink of this type needs to read a topic, for this port of 127.0.0.1.
fn sink_keys(sink: &str, port: u16) -> String {
    let address = format!("'host' = '127.0.0.1', 'port' = {port}");
    let login = "'credentials.type' = 'basic', 'credentials.username' = 'u', 'credentials.password' = 'hush'";
    match sink {
        "HTTP" => format!("'restEndpointUrl' = 'http://127.0.0.1:{port}/'"),
        "MQTT" => format!("{address}, 'clientId' = 'c', 'useMsgTopicName' = false, 'topicName' = 'out'"),
        "KAFKA" => format!("'bootstrapServers' = '127.0.0.1:{port}', 'topic' = 'out'"),
        "REDIS" => format!("{address}, 'stream' = 'out', {login}"),
        "EMAIL" => {
            format!("{address}, 'sender' = 'a@plant.example', 'recipients' = 'b@plant.example', {login}")
        }
        "RABBITMQ" => format!("{address}, 'routingKey' = 'out', {login}"),
        _ => format!("{address}, 'database' = 'd', 'table' = 'out', {login}"),
    }
}
