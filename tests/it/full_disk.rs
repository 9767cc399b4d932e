//! A disk without room, as a file-size limit shows it: writes fail one by one, what was acknowledged stays, and with room
//! again writes are taken again, without a restart where the log can go on in another file.

use std::assert_matches;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use client::{Code, Connection};

use crate::support::{ByHand, PATIENCE, Server, SmallDisk, connect, consumer, query, tidemark};

/// 1 MiB, in 512-byte blocks.
const LIMIT_BLOCKS: u32 = 2_048;
/// Text of one row: a few hundred rows fill the limit.
const TEXT_BYTES: usize = 8_000;

async fn count(connection: &Connection) -> i64 {
    query(connection, "SELECT COUNT(*) FROM d.n").await.iter().next().expect("a row").get(0).expect("a count")
}

async fn insert(connection: &Connection, n: i64) -> client::Result<()> {
    let text = "x".repeat(TEXT_BYTES);
    let sql = format!("INSERT INTO d.n VALUES ({}, {n}, '{text}')", 1_700_000_000_000 + n);
    connection.sql(&sql).await?.rows().await.map(|_| ())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_fails_writes_one_by_one() {
    let mut server = Server::start();
    {
        let connection = connect(&server).await;
        query(&connection, "CREATE DATABASE d VGROUPS 1").await;
        query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT, s VARCHAR(9000))").await;
    }
    server.terminate();
    server.limit_files(Some(LIMIT_BLOCKS));
    server.start_again();
    let connection = connect(&server).await;
    let mut acknowledged = Vec::new();
    let mut refused = 0;
    for n in 0..400 {
        match insert(&connection, n).await {
            Ok(()) => acknowledged.push(n),
            Err(error) => {
                refused += 1;
                assert_matches!(error.code(), Code::NoDiskSpace | Code::Io, "{error}");
                assert!(error.may_retry(), "{error}");
                assert_eq!(query(&connection, "SELECT SERVER_STATUS()").await.len(), 1, "the server goes on");
            }
        }
    }
    assert!(refused > 0, "three times the limit was written and nothing was refused");
    let stored = count(&connection).await;
    assert!(stored >= i64::try_from(acknowledged.len()).expect("few"), "{stored} of {}", acknowledged.len());

    server.kill();
    server.limit_files(None);
    server.start_again();
    let connection = connect(&server).await;
    let rows = query(&connection, "SELECT v FROM d.n").await;
    let stored: Vec<i64> = rows.iter().map(|row| row.get(0).expect("v")).collect();
    assert!(acknowledged.iter().all(|n| stored.contains(n)), "an acknowledged row is gone");
    insert(&connection, 1_000).await.expect("there is room again");
}

/// SIGKILL, then a start on a disk that takes no byte: everything that was acknowledged can be read, every change is
/// refused with an error that may be retried, and with room again all goes on, without a restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_starts_on_a_full_disk() {
    for flushes in [false, true] {
        let mut server = Server::start();
        {
            let connection = connect(&server).await;
            query(&connection, "CREATE DATABASE d VGROUPS 1").await;
            query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT, s VARCHAR(9000))").await;
            query(&connection, "CREATE TOPIC t AS DATABASE d").await;
            for n in 0..10 {
                if n == 5 && flushes {
                    query(&connection, "FLUSH DATABASE d").await;
                }
                insert(&connection, n).await.expect("written");
            }
        }
        server.kill();
        server.limit_files(Some(0));
        server.start_again();
        let connection = connect(&server).await;
        assert_eq!(count(&connection).await, 10, "flushes={flushes}");
        assert_eq!(query(&connection, "SHOW TOPICS").await.len(), 1);
        for sql in [
            "INSERT INTO d.n VALUES (1700000000100, 1, '')",
            "CREATE TABLE d.m (ts TIMESTAMP, v INT)",
            "DELETE FROM d.n WHERE ts > 0",
            "FLUSH DATABASE d",
            "CREATE DATABASE e VGROUPS 1",
            "ALTER DATABASE d WAL_RETENTION_PERIOD 7200",
            "CREATE TOPIC u AS DATABASE d",
            "DROP TOPIC t",
        ] {
            let refused = connection.sql(sql).await.map(drop).expect_err(sql);
            assert_matches!(refused.code(), Code::NoDiskSpace | Code::Io, "{sql}: {refused}");
            assert!(refused.may_retry(), "{sql}: {refused}");
            assert_eq!(count(&connection).await, 10, "after {sql}");
        }
        server.lift_file_limit();
        insert(&connection, 10).await.expect("there is room again");
        query(&connection, "FLUSH DATABASE d").await;
        query(&connection, "CREATE DATABASE e VGROUPS 1").await;
        query(&connection, "DROP TOPIC t").await;
        server.kill();
        server.start_again();
        let connection = connect(&server).await;
        assert_eq!(count(&connection).await, 11, "flushes={flushes}");
        assert_eq!(query(&connection, "SHOW TOPICS").await.len(), 0);
    }
}

const CHILDREN: i64 = 20;

/// A row of each child: some for either vgroup.
fn rows_of_all(at: i64) -> String {
    let rows = (0..CHILDREN).map(|n| format!("d.c{n} USING d.s TAGS ({n}) VALUES ({at}, {n}) "));
    format!("INSERT INTO {}", rows.collect::<String>())
}

/// A hand-over is under way at the crash, and on the full disk no shard takes its new owner. From the first record that they
/// take they are off-line to nobody: on this clock no check of theirs would come.
#[tokio::test(flavor = "multi_thread")]
async fn a_vgroup_with_room_again_is_off_line_to_nobody() {
    let mut server = Server::start_on_held_clock();
    let connection = connect(&server).await;
    query(&connection, "CREATE DATABASE d VGROUPS 2").await;
    query(&connection, "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (n INT)").await;
    query(&connection, "CREATE TOPIC t AS STABLE d.s").await;
    query(&connection, &rows_of_all(1_700_000_000_000)).await;
    let mut first = ByHand::log_in(&server, 1, "g").await;
    first.subscribe(&["t"]).await.expect("subscribed");
    first.assigned(2).await;
    let mut watch = first.watch().await;
    first.beside(2, "g").subscribe(&["t"]).await.expect("subscribed");
    while watch.message().await.expect("watched").expect("an assignment").topics[0].hand_over.is_none() {}

    server.kill();
    server.limit_files(Some(0));
    server.start_again();
    let connection = connect(&server).await;
    for _ in 0..10 {
        connection.sql(&rows_of_all(1_700_000_000_001)).await.map(drop).expect_err("no room");
    }
    server.lift_file_limit();
    query(&connection, &rows_of_all(1_700_000_000_002)).await;
    let new = consumer(&connection, "new", &[("auto.offset.reset", "earliest")]);
    new.subscribe(["t"]).await.expect("subscribed");
    assert!(new.offline().is_empty(), "{:?}", new.offline());
    let mut rows = 0;
    while rows < 2 * CHILDREN as usize {
        rows += new.poll(PATIENCE).await.expect("poll").expect("rows of both vgroups").rows_len();
    }
    let mut first = ByHand::log_in(&server, 1, "g").await;
    first.assigned(1).await;
    first.beside(2, "g").assigned(1).await;
}

#[test]
fn a_log_file_on_a_full_disk_does_not_stop_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = tidemark()
        .args(["serve", "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir"])
        .arg(dir.path())
        .stdout(Stdio::piped())
        .stderr(File::options().write(true).open("/dev/full").unwrap())
        .spawn()
        .unwrap();
    let mut ready = String::new();
    let _ = BufReader::new(server.stdout.as_mut().unwrap()).read_line(&mut ready);
    let created = ready.split(' ').find_map(|word| word.strip_prefix("grpc=")).map(|address| {
        tidemark()
            .args(["sql", "-h", address, "-s", "CREATE DATABASE d"])
            .output()
            .map(|done| done.status.success())
    });
    server.kill().unwrap();
    server.wait().unwrap();
    assert_matches!(created, Some(Ok(true)), "{ready:?} {created:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_read_and_emptied_also_after_a_restart() {
    let mut server = Server::start();
    server.terminate();
    let _disk = SmallDisk::mount(&server);
    server.start_again();
    for takes_last_byte in [false, true] {
        let rows = SmallDisk::fill(&connect(&server).await, 1).await;
        server.await_log("the disk is full");
        server.kill();
        let other = server.data_dir().join("other");
        if takes_last_byte {
            std::fs::write(&other, vec![1_u8; 32 << 20]).unwrap_err();
        }
        server.start_again();
        let connection = connect(&server).await;
        assert_eq!(count(&connection).await, rows);
        query(&connection, "CREATE TOPIC t AS DATABASE d").await;
        let reader = consumer(&connection, "g", &[("auto.offset.reset", "earliest")]);
        reader.subscribe(["t"]).await.expect("subscribed");
        reader.poll(PATIENCE).await.expect("poll").expect("rows");
        reader.unsubscribe().await.expect("unsubscribed");
        query(&connection, "DROP TOPIC t").await;
        query(&connection, "ALTER DATABASE d WAL_RETENTION_PERIOD 7200").await;
        query(&connection, "DROP DATABASE d").await;
    }
    SmallDisk::fill(&connect(&server).await, 1).await;
}
