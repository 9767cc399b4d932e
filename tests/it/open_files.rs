//! A server with more files, vgroups or connections than it may have descriptors.

use std::assert_matches;

use crate::support::{PATIENCE, Server, connect, consumer, number, query};

const START_MS: i64 = 1_600_000_000_000;
const DAY_MS: i64 = 86_400_000;
const MANY: i64 = 300;
/// Sets the hard limit too.
const LIMIT: &str = "-n 256";

fn limited() -> Server {
    let mut server = Server::start();
    server.restart_with_ulimit(LIMIT);
    server
}

/// Adds one data file for each day.
fn flush_days(server: &Server, offset_ms: i64) {
    let rows: String = (0..MANY).map(|day| format!("({}, 1)", START_MS + day * DAY_MS + offset_ms)).collect();
    server.sql(&format!(
        "CREATE DATABASE IF NOT EXISTS d VGROUPS 1 DURATION 1d KEEP 36500;
         CREATE TABLE IF NOT EXISTS d.t (ts TIMESTAMP, v INT); INSERT INTO d.t VALUES {rows}; FLUSH DATABASE d"
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_read_more_data_files_than_the_hard_limit() {
    let server = limited();
    for round in 1..=2 {
        flush_days(&server, round);
        assert!(std::fs::read_dir(server.data_dir().join("vnode/2/data")).unwrap().count() > 256);
        let connection = connect(&server).await;
        assert_eq!(number(&connection, "SELECT SUM(v) FROM d.t").await, round * MANY);
        let rows = query(&connection, "SELECT * FROM d.t ORDER BY ts DESC").await;
        assert_eq!(rows.len() as i64, round * MANY);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn more_vgroups_than_the_hard_limit_are_written_consumed_and_restarted() {
    const ROWS: i64 = 1_000;
    let mut server = limited();
    let rows: String = (0..ROWS).map(|n| format!("d.c{n} USING d.s TAGS ({n}) VALUES (now, 1) ")).collect();
    server.sql(&format!(
        "CREATE DATABASE d VGROUPS {MANY}; CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (n INT);
         CREATE TOPIC t AS STABLE d.s; INSERT INTO {rows}"
    ));
    let settings = [("auto.offset.reset", "earliest"), ("session.timeout.ms", "60000")];
    let reader = consumer(&connect(&server).await, "g", &settings);
    reader.subscribe(["t"]).await.unwrap();
    let mut consumed = 0;
    while consumed < ROWS {
        consumed += reader.poll(PATIENCE).await.unwrap().expect("a message").rows_len() as i64;
    }
    reader.close().await.unwrap();
    server.restart_with_ulimit(LIMIT);
    assert_eq!(number(&connect(&server).await, "SELECT SUM(v) FROM d.s").await, ROWS);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn the_server_recovers_after_connections_use_up_its_descriptors() {
    let server = limited();
    flush_days(&server, 0);
    let connection = connect(&server).await;
    let idle: Vec<_> = (0..MANY).map(|_| std::net::TcpStream::connect(server.address()).unwrap()).collect();
    let open = || std::fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap().count();
    crate::support::wait_for("the limit", || async { open() >= 256 }).await;
    let sum = "SELECT SUM(v) FROM d.t";
    let refusal = crate::support::sql_refusal(&connection, sum).await;
    assert_matches!(refusal, None | Some(client::Code::Io));
    drop(idle);
    assert_eq!(number(&connect(&server).await, sum).await, MANY);
    flush_days(&server, 1);
    assert_eq!(number(&connection, sum).await, 2 * MANY);
}

#[cfg(target_os = "linux")]
#[test]
fn the_soft_limit_is_raised_to_the_hard_limit() {
    let mut server = Server::start();
    server.restart_with_ulimit("-n 512 && ulimit -S -n 128");
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", server.pid())).unwrap();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
    assert_eq!(line.split_whitespace().collect::<Vec<_>>(), ["512", "512", "files"]);
}

#[cfg(target_os = "linux")]
#[test]
fn retention_frees_the_disk_space_of_the_first_segment() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1 WAL_RETENTION_PERIOD 0; CREATE TABLE d.t (ts TIMESTAMP, v INT);
         INSERT INTO d.t VALUES (now, 1); FLUSH DATABASE d",
    );
    let segment = "vnode/2/wal/00000000000000000000.log";
    assert!(!server.data_dir().join(segment).exists());
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap().flatten();
    let open: Vec<_> = descriptors.filter_map(|fd| std::fs::read_link(fd.path()).ok()).collect();
    assert!(!open.iter().any(|path| path.to_string_lossy().contains(segment)), "{open:?}");
}
