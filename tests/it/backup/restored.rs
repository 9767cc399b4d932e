//! Takes backups of a server and starts servers on their restores.

use std::path::Path;
use std::process::Output;
use std::time::{SystemTime, UNIX_EPOCH};

use client::{Connection, Consumer};
use model::{Precision, Zone, format_timestamp};
use tempfile::TempDir;

use crate::support::{Server, consumer, query, read_to_the_end, tidemark};

/// A directory of backups.
pub(super) struct Backups(TempDir);

impl Backups {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(super) fn try_take(&self, server: &Server) -> Output {
        server.run("backup", &[self.0.path().join("backups").to_str().unwrap()])
    }

    pub(super) fn take(&self, server: &Server) {
        succeeded(&self.try_take(server));
    }

    fn run_restore(&self, dir: &Path, until: Option<&str>) -> Output {
        let mut command = tidemark();
        command.arg("restore").arg(self.0.path().join("backups")).arg("--data-dir").arg(dir);
        command.args(until.into_iter().flat_map(|time| ["--until", time])).output().unwrap()
    }

    /// Restores, verifies the directory and starts a server on it. Also returns what the restore printed.
    pub(super) fn restore(&self, until: Option<&str>) -> (Server, String) {
        let (mut server, report) = self.restore_stopped(until);
        server.start_again();
        (server, report)
    }

    /// Like [`restore`](Self::restore), but the server has not run on the restored directory yet.
    pub(super) fn restore_stopped(&self, until: Option<&str>) -> (Server, String) {
        let mut server = Server::start();
        server.kill();
        std::fs::remove_dir_all(server.data_dir()).unwrap();
        let report = succeeded(&self.run_restore(&server.data_dir(), until));
        succeeded(&tidemark().arg("verify").arg(server.data_dir()).output().unwrap());
        (server, report)
    }

    /// Starts a server on a backup that lacks a vgroup, after checking that this takes a flag.
    pub(super) fn restore_partial(&self) -> Server {
        let mut server = Server::start();
        server.kill();
        std::fs::remove_dir_all(server.data_dir()).unwrap();
        let refused = self.run_restore(&server.data_dir(), None);
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && error.contains("--allow-partial"), "{error}");
        let mut command = tidemark();
        command.arg("restore").arg(self.0.path().join("backups")).arg("--data-dir").arg(server.data_dir());
        succeeded(&command.arg("--allow-partial").output().unwrap());
        server.start_again();
        server
    }

    /// The error of a restore that must fail and leave nothing behind.
    pub(super) fn refusal(&self, until: &str) -> String {
        let dir = self.0.path().join("refused");
        let output = self.run_restore(&dir, Some(until));
        assert!(!output.status.success() && !dir.exists(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }
}

fn succeeded(output: &Output) -> String {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

/// The time for `--until`.
pub(super) fn now() -> String {
    let ns = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as i64;
    format_timestamp(ns, Precision::Ns, Zone::Fixed(0))
}

/// Creates the database `d` with these options, the super table `d.m`, and the topic `t` on it.
pub(super) fn prepare(server: &Server, options: &str) {
    server.sql(&format!(
        "CREATE DATABASE d {options}; CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT); \
         CREATE TOPIC t AS SELECT v FROM d.m"
    ));
}

/// Writes one row for each value, spread over eight tables.
pub(super) async fn write(connection: &Connection, values: std::ops::Range<i64>) {
    let row = |v| format!(" d.t{0} USING d.m TAGS ({0}) VALUES ({1}, {v})", v % 8, 1_700_000_000_000_i64 + v);
    query(connection, &format!("INSERT INTO{}", String::from_iter(values.map(row)))).await;
}

/// All values in `d.m`, in ascending order.
pub(super) async fn stored(connection: &Connection) -> Vec<i64> {
    query(connection, "SELECT v FROM d.m ORDER BY v").await.iter().map(|row| row.get(0).unwrap()).collect()
}

/// Joins the group `g` on the topic `t`. Returns the consumer and the values that it has read, in ascending order.
pub(super) async fn consume(connection: &Connection) -> (Consumer, Vec<i64>) {
    let settings = [
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
        ("session.timeout.ms", "600000"),
    ];
    let consumer = consumer(connection, "g", &settings);
    consumer.subscribe(["t"]).await.unwrap();
    let messages = read_to_the_end(&consumer).await.unwrap();
    assert!(messages.iter().all(|message| message.skipped().is_none() && message.lag() < 1 << 20));
    let mut values =
        Vec::from_iter(messages.iter().flat_map(|m| m.rows().map(|row| row.get::<i64>(0).unwrap())));
    values.sort_unstable();
    (consumer, values)
}
