//! A WAL that lost its end: consumers miss no later row, and `serve`, `verify` and `wal repair` agree.

use std::path::PathBuf;

use client::{Consumer, Message};

use crate::support::one_table::{reading, values, write};
use crate::support::{PATIENCE, Server, connect, query, tidemark, wait_for};

const SETUP: &str = "CREATE DATABASE d VGROUPS 1; CREATE TABLE d.n (ts TIMESTAMP, v BIGINT); \
                     CREATE TOPIC t AS SELECT ts, v FROM d.n";

/// The last segment of a log and the end of its records.
fn log_end(server: &Server, log: &str) -> (PathBuf, u64) {
    let disk: std::sync::Arc<dyn wal::Disk> = std::sync::Arc::new(wal::StdDisk);
    let last = wal::verify(&disk, &server.data_dir().join(log)).unwrap().pop().unwrap();
    (last.file, last.bytes)
}

fn restart_truncated(server: &mut Server, (file, bytes): &(PathBuf, u64)) {
    server.kill();
    std::fs::File::options().write(true).open(file).unwrap().set_len(*bytes).unwrap();
    server.kill_and_restart_on_the_same_port();
}

async fn poll_until(consumer: &Consumer, last: i64) -> Vec<Message> {
    let mut messages = Vec::new();
    while values(&messages).last() != Some(&last) {
        messages.push(consumer.poll(PATIENCE).await.unwrap().expect("a message"));
    }
    messages
}

fn tool(server: &Server, args: &[&str]) -> (bool, String) {
    let output = tidemark().args(args).arg(server.data_dir()).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Every checking command passes, or each one fails and says `fault`.
fn assert_checks(server: &Server, fault: Option<&str>) {
    for args in [&["verify"][..], &["wal", "verify"], &["wal", "repair", "--dry-run"]] {
        let (passed, text) = tool(server, args);
        assert!(passed == fault.is_none() && text.contains(fault.unwrap_or("ok")), "{args:?}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn surviving_consumer_gets_every_row_written_after_a_power_loss() {
    let mut server = Server::start_on_held_clock();
    server.sql(SETUP);
    let consumer = reading(&connect(&server).await, "g", "earliest").await;
    let synced = log_end(&server, "vnode/2");
    write(&connect(&server).await, 0..20).await;
    let before = poll_until(&consumer, 19).await;
    let last = before.last().unwrap();

    restart_truncated(&mut server, &synced);
    let connection = connect(&server).await;
    write(&connection, 100..130).await;
    let after = poll_until(&consumer, 129).await;
    assert_eq!(values(&after), (100..130).collect::<Vec<_>>());
    assert!(after[0].is_truncation() && after[1..].iter().all(|message| message.skipped().is_none()));
    assert_eq!(after[0].skipped(), Some(client::Skipped { from: last.next() - 20, to: last.next() }));
    let mut versions = after.iter().flat_map(Message::row_versions);
    assert!(
        versions.all(|version| version >= last.next()),
        "a sink that deduplicates by offset would drop rows"
    );
    let shown = query(&connection, "SHOW SUBSCRIPTIONS").await;
    assert_eq!(shown.iter().next().unwrap().by_name::<i64>("skipped").unwrap(), 20);

    // A late commit of a lost message must not make the next member skip new rows.
    consumer.commit_sync(last).await.unwrap();
    consumer.close().await.unwrap();
    let output = server.run("subscribe", &["t", "-g", "g", "--limit", "30"]);
    let lines: Vec<serde_json::Value> = String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!((lines.len(), &lines[0]["truncated"], &lines[1]["row"]["v"]), (31, &true.into(), &100.into()));
    assert!(String::from_utf8(output.stderr).unwrap().contains("truncated"));
}

#[tokio::test(flavor = "multi_thread")]
async fn vnode_that_lost_control_records_catches_up_with_the_catalog() {
    let mut server = Server::start_on_held_clock();
    server.sql(
        "CREATE DATABASE d VGROUPS 1; CREATE STABLE d.s (ts TIMESTAMP, v BIGINT) TAGS (k INT); \
         CREATE STABLE d.again (ts TIMESTAMP, v INT) TAGS (k INT); CREATE TABLE d.a USING d.again TAGS (1)",
    );
    let kept = log_end(&server, "vnode/2");
    server.sql(
        "ALTER STABLE d.s ADD COLUMN w INT; ALTER STABLE d.s RENAME TAG k site; DROP STABLE d.again; \
         CREATE STABLE d.again (ts TIMESTAMP, text VARCHAR(4)) TAGS (k INT); \
         CREATE TOPIC t AS SELECT ts, v FROM d.s; CREATE TOPIC events ONLY META AS STABLE d.s",
    );
    let consumer = reading(&connect(&server).await, "g", "earliest").await;

    restart_truncated(&mut server, &kept);
    server.sql(
        "INSERT INTO d.c USING d.s TAGS (1) VALUES (now, 7, 8) d.a USING d.again TAGS (1) VALUES (now, 'x')",
    );
    assert_eq!(server.sql("SELECT w, site FROM d.s"), "w,site\r\n8,1\r\n");
    assert_eq!(values(&poll_until(&consumer, 7).await), [7]);
    let args = ["events", "-g", "e", "--from", "earliest", "--with-meta", "--timeout", "1s"];
    let events = String::from_utf8(server.run("subscribe", &args).stdout).unwrap();
    assert!(events.contains(r#""colName":"w""#) && events.contains(r#""colNewName":"site""#), "{events}");
}

#[test]
fn missing_last_segment_takes_the_vgroup_offline_until_repaired() {
    let mut server = Server::start();
    server.sql(SETUP);
    server.sql("INSERT INTO d.n VALUES (now - 1m, 1); FLUSH DATABASE d; INSERT INTO d.n VALUES (now, 2)");
    server.kill();
    let (file, _) = log_end(&server, "vnode/2");
    std::fs::remove_file(&file).unwrap();
    assert_checks(&server, Some("last segment is missing"));
    server.start_again();
    assert!(server.sql_error("SELECT v FROM d.n").contains(file.to_str().unwrap()));
    server.kill();

    assert!(tool(&server, &["wal", "repair"]).0);
    assert_checks(&server, None);
    server.start_again();
    assert_eq!(server.sql("SELECT v FROM d.n"), "v\r\n1\r\n");
}

#[test]
fn missing_last_segment_of_the_mnode_refuses_the_start() {
    let mut server = Server::start();
    server.terminate();
    server.start_again();
    server.sql("CREATE USER reader PASS 'A-better-1'");
    server.kill();
    std::fs::remove_file(log_end(&server, "mnode").0).unwrap();
    assert_checks(&server, Some("last segment is missing"));
    assert!(server.try_start_again().unwrap_err().contains("last segment is missing"));
}

#[test]
fn torn_first_insert_of_a_table_is_not_damage() {
    let mut server = Server::start();
    server.sql(SETUP);
    server.sql("INSERT INTO d.n VALUES (now - 1m, 1)");
    let (file, bytes) = log_end(&server, "vnode/2");
    restart_truncated(&mut server, &(file, bytes - 70));
    server.sql("INSERT INTO d.n VALUES (now, 2)");
    assert_eq!(server.sql("SELECT v FROM d.n"), "v\r\n2\r\n");
    server.kill();
    assert_checks(&server, None);
}

#[test]
fn verify_and_repair_fail_whenever_a_start_does() {
    let mut server = Server::start();
    server.sql(SETUP);
    server.sql("DROP TOPIC t; ALTER DATABASE d WAL_RETENTION_PERIOD 0; INSERT INTO d.n VALUES (now, 1); FLUSH DATABASE d");
    server.terminate();
    for name in ["FORMAT", "vnode/2/checkpoint.redb", "vnode/2/wal"] {
        let (path, aside) = (server.data_dir().join(name), server.scratch().join("aside"));
        std::fs::rename(&path, &aside).unwrap();
        for args in [&["verify"][..], &["wal", "repair"]] {
            let (passed, text) = tool(&server, args);
            assert!(!passed && text.contains(name), "{args:?} without {name}: {text}");
        }
        let refusal = server.try_start_again().err().unwrap_or_else(|| server.sql_error("SELECT * FROM d.n"));
        assert!(refusal.contains(name), "{refusal}");
        server.kill();
        std::fs::rename(&aside, &path).unwrap();
        assert_checks(&server, None);
    }
}

#[tokio::test]
async fn repeated_create_database_keeps_a_vgroup_that_does_not_open() {
    let mut server = Server::start();
    server.sql("CREATE DATABASE kept VGROUPS 1; CREATE TABLE kept.n (ts TIMESTAMP, v INT); INSERT INTO kept.n VALUES (now, 1)");
    let vote = server.data_dir().join("vnode/2/vote");
    std::fs::write(&vote, "").unwrap();
    let (file, bytes) = log_end(&server, "mnode");
    restart_truncated(&mut server, &(file, bytes - 70));
    wait_for("the statement to end", || async {
        !vote.exists() || server.sql("SHOW DATABASES").contains("kept")
    })
    .await;
    server.kill();
    std::fs::remove_file(&vote).expect("the vgroup is still there");
    server.start_again();
    assert_eq!(server.sql("SELECT v FROM kept.n"), "v\r\n1\r\n");
}

#[test]
fn ids_that_the_mnode_has_lost_are_not_assigned_again() {
    for statement in [
        "ALTER STABLE d.s ADD COLUMN NAME INT",
        "CREATE STABLE d.NAME (ts TIMESTAMP, v INT) TAGS (k INT)",
        "CREATE TOPIC NAME AS SELECT ts FROM d.s",
    ] {
        let mut server = Server::start();
        server.sql("CREATE DATABASE d VGROUPS 1; CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (k INT)");
        let kept = log_end(&server, "mnode");
        server.sql(&statement.replace("NAME", "lost"));
        restart_truncated(&mut server, &kept);
        assert!(
            server.sql_error(&statement.replace("NAME", "other")).contains("lost definitions"),
            "{statement}"
        );
        server.sql("INSERT INTO d.c USING d.s TAGS (1) VALUES (now, 7)");
        assert_eq!(server.sql("SELECT v FROM d.s"), "v\r\n7\r\n");
    }
}
