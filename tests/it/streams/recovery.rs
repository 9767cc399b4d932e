//! Streams across restarts, pauses, retention, splits and errors.

use client::{Connection, ConnectionSettings};

use super::{caught_up, sorted_rows};
use crate::support::{Server, connect, consumer, number, query, read_to_the_end, wait_for};

const START_MS: i64 = 1_750_000_020_000;
const OPTIONS: &str = "TRIGGER AT_ONCE IGNORE EXPIRED 0 IGNORE UPDATE 0";
const ROLLUP: &str = "SELECT _wstart AS w, tbname AS part, count(*) AS n, sum(v) AS total FROM d.m \
                      PARTITION BY tbname INTERVAL(10s)";
pub(super) const RESULTS: &str = "SELECT w, part, n, total FROM results.r";

pub(super) async fn create_databases(connection: &Connection, replicas: u32) {
    query(connection, &format!("CREATE DATABASE d VGROUPS 2 REPLICA {replicas}")).await;
    query(connection, &format!("CREATE DATABASE results VGROUPS 1 REPLICA {replicas}")).await;
    query(connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;
}

pub(super) async fn create_rollup(connection: &Connection) {
    query(connection, &format!("CREATE STREAM s {OPTIONS} INTO results.r AS {ROLLUP}")).await;
}

async fn start() -> (Server, Connection) {
    let server = Server::start();
    let connection = connect(&server).await;
    create_databases(&connection, 1).await;
    create_rollup(&connection).await;
    (server, connection)
}

/// Writes `value` to eight tables, with one statement for each second.
pub(super) async fn insert(connection: &Connection, seconds: impl IntoIterator<Item = i64>, value: i32) {
    for second in seconds {
        let time = START_MS + second * 1_000;
        let rows =
            (0..8).map(|table| format!(" d.t{table} USING d.m TAGS ({table}) VALUES ({time}, {value})"));
        query(connection, &format!("INSERT INTO{}", String::from_iter(rows))).await;
    }
}

pub(super) async fn delete(connection: &Connection, seconds: std::ops::Range<i64>) {
    let (first, end) = (START_MS + seconds.start * 1_000, START_MS + seconds.end * 1_000);
    query(connection, &format!("DELETE FROM d.m WHERE ts >= {first} AND ts < {end}")).await;
}

/// Waits for lag 0, and compares the target with the query.
pub(super) async fn assert_up_to_date(connection: &Connection) {
    caught_up(connection).await;
    let expected = sorted_rows(connection, ROLLUP).await;
    assert!(!expected.is_empty());
    assert_eq!(sorted_rows(connection, RESULTS).await, expected);
}

pub(super) async fn split_first_vgroup(connection: &Connection, database: &str) {
    let live =
        format!("FROM information_schema.ins_vgroups WHERE db_name = '{database}' AND `state` <> 'retired'");
    let vgroup = number(connection, &format!("SELECT min(vgroup_id) {live}")).await;
    query(connection, &format!("SPLIT VGROUP {vgroup}")).await;
}

pub(super) fn has_recomputed(server: &Server) -> bool {
    server.log().contains("recomputing the stream")
}

async fn lag(connection: &Connection) -> i64 {
    query(connection, "SHOW STREAMS").await.iter().next().unwrap().by_name("lag").unwrap()
}

async fn last_error(connection: &Connection) -> Option<String> {
    query(connection, "SHOW STREAMS").await.iter().next().unwrap().by_name("last_error").unwrap()
}

#[tokio::test]
async fn a_stream_continues_after_kill_9() {
    let (mut server, mut connection) = start().await;
    for round in 0..3 {
        insert(&connection, (round * 20..round * 20 + 20).step_by(4), 1).await;
        insert(&connection, [4], 10 + round as i32).await;
        delete(&connection, round * 20 + 10..round * 20 + 20).await;
        server.kill();
        server.start_again();
        connection = connect(&server).await;
    }
    assert_up_to_date(&connection).await;
    assert!(!has_recomputed(&server));
}

#[tokio::test]
async fn shutdown_stores_a_last_checkpoint() {
    let (mut server, connection) = start().await;
    insert(&connection, [0], 1).await;
    assert_up_to_date(&connection).await;
    insert(&connection, [1], 1).await;
    wait_for("the result", || async { number(&connection, "SELECT min(n) FROM results.r").await == 2 }).await;
    drop(connection);
    assert!(server.terminate().success());
    assert!(!server.log().contains("without a last checkpoint"), "{}", server.log());

    server.start_again();
    let connection = connect(&server).await;
    insert(&connection, [2], 1).await;
    assert_up_to_date(&connection).await;
}

#[tokio::test]
async fn a_paused_stream_writes_nothing_and_resumes_where_it_stopped() {
    let (mut server, connection) = start().await;
    insert(&connection, 0..15, 1).await;
    query(&connection, "PAUSE STREAM s").await;
    let at_pause = sorted_rows(&connection, RESULTS).await;
    insert(&connection, [3, 25], 7).await;
    server.kill();
    server.start_again();
    let connection = connect(&server).await;
    assert!(lag(&connection).await >= 4);
    assert_eq!(sorted_rows(&connection, RESULTS).await, at_pause);

    for sql in ["RESUME STREAM s", "PAUSE STREAM s", "RESUME STREAM s"] {
        query(&connection, sql).await;
    }
    assert_up_to_date(&connection).await;

    query(&connection, "PAUSE STREAM s").await;
    insert(&connection, [35], 100).await;
    query(&connection, "RESUME STREAM IGNORE UNTREATED s").await;
    insert(&connection, [45], 200).await;
    caught_up(&connection).await;
    assert_eq!(
        sorted_rows(&connection, "SELECT DISTINCT total FROM results.r WHERE total >= 100").await,
        ["200"]
    );
    assert_eq!(last_error(&connection).await, None);
}

#[tokio::test]
async fn a_stream_overtaken_by_retention_recomputes_from_storage() {
    let (server, connection) = start().await;
    insert(&connection, [0, 10, 20], 1).await;
    assert_up_to_date(&connection).await;
    query(&connection, "PAUSE STREAM s").await;
    insert(&connection, [1, 30], 2).await;
    delete(&connection, 10..20).await;
    for sql in ["ALTER DATABASE d WAL_RETENTION_PERIOD 0", "FLUSH DATABASE d", "TRIM DATABASE d WAL"] {
        query(&connection, sql).await;
    }
    assert!(lag(&connection).await > 0);
    query(&connection, "RESUME STREAM s").await;
    assert_up_to_date(&connection).await;
    wait_for("the warning", || async { has_recomputed(&server) }).await;
}

#[tokio::test]
async fn a_stream_reads_the_target_of_another() {
    let (_server, connection) = start().await;
    let totals = "SELECT _wstart AS minute_start, sum(total) AS overall FROM results.r INTERVAL(1m)";
    query(&connection, &format!("CREATE STREAM second {OPTIONS} INTO results.totals AS {totals}")).await;
    insert(&connection, [0, 30, 70, 130], 1).await;
    caught_up(&connection).await;
    insert(&connection, [30], 5).await;
    delete(&connection, 60..120).await;
    caught_up(&connection).await;
    caught_up(&connection).await;
    let expected = [format!("{START_MS},48"), format!("{},8", START_MS + 120_000)];
    assert_eq!(sorted_rows(&connection, "SELECT minute_start, overall FROM results.totals").await, expected);
}

#[tokio::test]
async fn a_topic_on_a_target_delivers_each_result_once() {
    let (mut server, connection) = start().await;
    query(&connection, &format!("CREATE TOPIC t AS {RESULTS}")).await;
    insert(&connection, [0], 1).await;
    wait_for("the results", || async { sorted_rows(&connection, RESULTS).await.len() == 8 }).await;
    // Work that is repeated after the kill, and a write of equal values, change no result.
    server.kill();
    server.start_again();
    let connection = connect(&server).await;
    insert(&connection, [0], 1).await;
    insert(&connection, [10], 2).await;
    assert_up_to_date(&connection).await;

    let consumer = consumer(&connection, "g", &[("auto.offset.reset", "earliest")]);
    consumer.subscribe(["t"]).await.unwrap();
    let messages = read_to_the_end(&consumer).await.unwrap();
    let totals =
        messages.iter().flat_map(|message| message.rows()).map(|row| row.by_name::<i64>("total").unwrap());
    assert_eq!(Vec::from_iter(totals), [[1; 8], [2; 8]].concat());
}

#[tokio::test]
async fn an_error_is_shown_until_its_cause_is_removed() {
    let server = Server::start();
    let root = connect(&server).await;
    create_databases(&root, 1).await;
    let password = "Correct-horse-9";
    query(&root, &format!("CREATE USER ann PASS '{password}'")).await;
    query(&root, "GRANT READ ON d.* TO ann").await;
    query(&root, "GRANT ALL ON results.* TO ann").await;
    let mut settings = ConnectionSettings::new(server.address());
    settings.user = "ann".into();
    settings.password = password.into();
    let ann = Connection::open(settings).await;
    create_rollup(&ann.unwrap()).await;

    for (second, cause, code, remedy) in [
        (0, "REVOKE WRITE ON results.* FROM ann", "0x2644", "GRANT WRITE ON results.* TO ann"),
        (10, "REVOKE READ ON d.* FROM ann", "0x2644", "GRANT READ ON d.* TO ann"),
        (20, "ALTER USER ann ENABLE 0", "0x0315", "ALTER USER ann ENABLE 1"),
    ] {
        query(&root, cause).await;
        insert(&root, [second], 1).await;
        wait_for(cause, || async { last_error(&root).await.is_some() }).await;
        let error = last_error(&root).await.unwrap();
        assert!(error.contains(code), "{cause}: {error}");
        assert!(lag(&root).await > 0);
        query(&root, remedy).await;
        assert_up_to_date(&root).await;
        assert_eq!(last_error(&root).await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_follows_splits_of_its_source_and_target() {
    let (server, connection) = start().await;
    let splits = async {
        split_first_vgroup(&connection, "d").await;
        split_first_vgroup(&connection, "results").await;
    };
    insert(&connection, 0..5, 1).await;
    tokio::join!(insert(&connection, 5..40, 1), splits);
    insert(&connection, [3], 2).await;
    assert_up_to_date(&connection).await;

    // A parent stays for as long as a stream has yet to read it, and so does a child that is split too.
    query(&connection, "PAUSE STREAM s").await;
    for second in [41, 51, 61] {
        insert(&connection, [second], 3).await;
        split_first_vgroup(&connection, "d").await;
    }
    delete(&connection, 10..20).await;
    split_first_vgroup(&connection, "results").await;
    let retired = |database: &str| {
        let sql = format!(
            "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = '{database}' AND `state` = 'retired'"
        );
        let connection = &connection;
        async move { sorted_rows(connection, &sql).await.len() }
    };
    wait_for("the target's parents are dropped", || async { retired("results").await == 0 }).await;
    assert!(retired("d").await >= 2);
    query(&connection, "RESUME STREAM s").await;
    assert_up_to_date(&connection).await;
    wait_for("the source's parents are dropped", || async { retired("d").await == 0 }).await;
    assert!(!has_recomputed(&server));
}
