//! BLOB columns through DDL, storage, topics, replication and the SDK.

use client::{Code, Connection, Row, Value};
use model::BLOB_BYTES_MAX;

use crate::support::{
    Server, connect, consumer, number, query, read_to_the_end, sql_refusal, tidemark, wait_for,
};

const T: i64 = 1_700_000_000_000;
const LARGEST: usize = BLOB_BYTES_MAX as usize;

fn start(args: &[&str]) -> Server {
    let server = Server::start_with(args);
    server.sql(
        "CREATE DATABASE d VGROUPS 1 KEEP 36500 CACHEMODEL 'both'; \
         CREATE STABLE d.s (ts TIMESTAMP, v INT, b BLOB) TAGS (g INT); \
         CREATE TABLE d.t USING d.s TAGS (1) d.u USING d.s TAGS (2)",
    );
    server
}

/// Bytes that are not UTF-8, and differ for each `seed`.
fn bytes(seed: u8, length: usize) -> Value {
    let mut bytes = [0xFF, seed, 0].repeat(length.div_ceil(3));
    bytes.truncate(length);
    Value::Bytes(bytes)
}

/// Writes one batch. A row is its table, its number for `ts` and `v`, and its BLOB.
async fn write(connection: &Connection, rows: &[(&str, i64, Value)]) {
    let writer = connection.writer("d", "s").await.unwrap();
    let mut batch = writer.batch().unwrap();
    for (table, number, value) in rows {
        let table = batch.table(table).unwrap();
        batch.push(table, &[Value::Timestamp(T + number), Value::Int(*number), value.clone()]).unwrap();
    }
    writer.write(batch).await.unwrap();
    writer.flush().await.unwrap();
}

fn last_value(row: Row<'_>) -> Value {
    row.values().last().unwrap()
}

/// Compares the last column without printing megabytes.
async fn assert_values(connection: &Connection, sql: &str, expected: &[Value]) {
    let found: Vec<_> = query(connection, sql).await.iter().map(last_value).collect();
    assert!(found == expected, "{sql}: {} rows", found.len());
}

async fn wait_for_compaction(connection: &Connection) {
    let is_done = |row: Row<'_>| row.values().any(|value| value.to_string().contains("done"));
    wait_for("compaction", || async { query(connection, "SHOW COMPACTS").await.iter().all(is_done) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_are_shown_and_misuse_is_refused() {
    let server = start(&[]);
    let connection = connect(&server).await;
    let described = server.sql("DESCRIBE d.s");
    assert!(described.contains("b,BLOB,4194304,"), "{described}");
    assert!(server.sql("SHOW CREATE STABLE d.s").contains("`b` BLOB"));
    server.sql("CREATE TABLE d.n (ts TIMESTAMP, v INT, b MEDIUMBLOB)");
    for (sql, code) in [
        ("ALTER STABLE d.s ADD COLUMN c BLOB", Code::WrongValueType),
        ("ALTER TABLE d.n ADD COLUMN c BLOB", Code::WrongValueType),
        ("ALTER STABLE d.s ADD TAG c BLOB", Code::WrongValueType),
        ("ALTER STABLE d.s MODIFY COLUMN b VARBINARY(10)", Code::AlterLength),
    ] {
        assert_eq!(sql_refusal(&connection, sql).await, Some(code), "{sql}");
    }
    server.sql(&format!(r"INSERT INTO d.t VALUES ({T}, 1, '\x00ff'); INSERT INTO d.n SELECT * FROM d.t"));
    assert!(server.sql("SELECT b FROM d.n").contains(r"\x00FF"));
    server.sql("FLUSH DATABASE d; ALTER STABLE d.s DROP COLUMN b; ALTER STABLE d.s ADD COLUMN b BLOB");
    assert_values(&connection, "SELECT b FROM d.t", &[Value::Null]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_value_survives_recovery_flush_and_compaction() {
    let mut server = start(&[]);
    let connection = connect(&server).await;
    let values = [Value::Null, bytes(1, 0), bytes(2, LARGEST), bytes(3, 70_000)];
    write(&connection, &[("t", 0, values[0].clone()), ("t", 2, values[2].clone())]).await;
    server.sql("FLUSH DATABASE d");
    write(&connection, &[("u", 1, values[1].clone()), ("u", 3, values[3].clone())]).await;
    // A write of other columns keeps the value.
    server.sql(&format!("INSERT INTO d.t (ts, v) VALUES ({}, 20)", T + 2));

    let mut insert = connection.prepare("INSERT INTO d.t (ts, b) VALUES (?, ?)").await.unwrap();
    let refusal = insert.bind(&[Value::Timestamp(T + 2), bytes(9, LARGEST + 1)]).unwrap_err();
    assert_eq!(refusal.code(), Code::ValueTooLong);
    server.sql("ALTER ALL DNODES 'maxSQLLength' '8388608'");
    let sql = format!("INSERT INTO d.t (ts, b) VALUES ({T}, 'x') ({T} + 2a, '{}')", "x".repeat(LARGEST + 1));
    assert_eq!(sql_refusal(&connection, &sql).await, Some(Code::ValueTooLong));

    for step in ["write", "restart", "FLUSH DATABASE d", "COMPACT DATABASE d", "restart"] {
        match step {
            "write" => {}
            "restart" => {
                server.kill();
                server.start_again();
            }
            sql => drop(server.sql(sql)),
        }
        let connection = connect(&server).await;
        wait_for_compaction(&connection).await;
        assert_values(&connection, "SELECT tbname, g, b FROM d.s ORDER BY ts", &values).await;
        // The first query loads the last cache, which must not answer the second.
        assert_values(&connection, "SELECT LAST(v) FROM d.t", &[Value::Int(20)]).await;
        assert_values(&connection, "SELECT LAST_ROW(*) FROM d.t", &values[2..3]).await;
        assert_values(&connection, "SELECT LAST(b) FROM d.s", &values[3..]).await;
        assert_values(&connection, "SELECT LAST(v), b FROM d.s", &values[3..]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_and_replication_deliver_the_largest_value() {
    let (server, copy) = (start(&[]), Server::start());
    server.sql(
        "CREATE TOPIC db WITH META AS DATABASE d; CREATE TOPIC st AS STABLE d.s; \
         CREATE TOPIC q AS SELECT ts, b FROM d.s WHERE LENGTH(b) > 0; \
         CREATE TABLE d.n (ts TIMESTAMP, v INT); ALTER TABLE d.n ADD COLUMN c BLOB",
    );
    let connection = connect(&server).await;
    let values = [bytes(1, LARGEST), Value::Null];
    write(&connection, &[("t", 0, values[0].clone()), ("t", 1, values[1].clone())]).await;
    let mut events = String::new();
    for (topic, expected) in [("db", &values[..]), ("st", &values[..]), ("q", &values[..1])] {
        let consumer = consumer(&connection, topic, &[("auto.offset.reset", "earliest")]);
        consumer.subscribe([topic]).await.unwrap();
        let messages = read_to_the_end(&consumer).await.unwrap();
        let rows = messages.iter().flat_map(|message| message.blocks()).flat_map(|block| block.rows());
        assert!(rows.map(last_value).collect::<Vec<_>>() == expected, "{topic}");
        events.extend(messages.iter().filter_map(|message| message.json()));
        consumer.close().await.unwrap();
    }
    assert!(events.contains(r#""name":"b","type":18,"length":4194304,"#), "{events}");
    assert!(events.contains(r#""colType":18,"colLength":4194304"#), "{events}");

    let mut command = tidemark();
    command.args(["replicate", "--from", server.address(), "--to", copy.address()]);
    let output = command.args(["--topic", "db", "--until-end"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_values(&connect(&copy).await, "SELECT b FROM d.t", &values).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_bytes_than_the_memory_budget_are_written_and_read() {
    const LARGE_ROWS: i64 = 150;
    let server = start(&["--memory-bytes", "100663296"]);
    let connection = connect(&server).await;
    // Equal values compress to almost nothing, and the small rows hide them in any average.
    let large = bytes(1, 1_000_000);
    let small = (0..3_000).map(|number| ("t", number, bytes(2, 1)));
    let rows: Vec<_> =
        small.chain((0..LARGE_ROWS).map(|number| ("t", 5_000 + number, large.clone()))).collect();
    write(&connection, &rows).await;
    server.sql("FLUSH DATABASE d; COMPACT DATABASE d");
    wait_for_compaction(&connection).await;
    assert_eq!(number(&connection, "SELECT SUM(LENGTH(b)) FROM d.s").await, 3_000 + LARGE_ROWS * 1_000_000);
    let large = [large];
    assert_values(&connection, "SELECT LAST(b) FROM d.s", &large).await;
    assert_values(&connection, &format!("SELECT b FROM d.t WHERE ts = {}", T + 5_100), &large).await;
    let filtered = query(&connection, "SELECT b FROM d.s WHERE v % 2 = 0 AND v >= 5000").await;
    assert_eq!(filtered.iter().filter(|row| last_value(*row) == large[0]).count() as i64, LARGE_ROWS / 2);
}
