//! DECIMAL columns through DDL, storage, topics, the SDK and the command line.

use std::sync::Arc;

use arrow_array::{ArrayRef, Decimal128Array, TimestampMillisecondArray};
use client::{Code, Connection, Decimal, Row, Value};

use crate::support::{Server, connect, consumer, query, read_to_the_end, sql_refusal, tidemark, wait_for};

const T: i64 = 1_700_000_000_000;
const LONG: &str = "-1234567890123456789012345678.0123456789";

fn start() -> Server {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1 KEEP 36500 CACHEMODEL 'both'; \
         CREATE STABLE d.s (ts TIMESTAMP, a DECIMAL(9,2), b DECIMAL(38,10)) TAGS (g INT); \
         CREATE TABLE d.t USING d.s TAGS (1)",
    );
    server
}

fn line(row: Row<'_>) -> String {
    row.values().map(|value| value.to_string()).collect::<Vec<_>>().join(" ")
}

async fn lines(connection: &Connection, sql: &str) -> Vec<String> {
    query(connection, sql).await.iter().map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_are_shown_and_misuse_is_refused() {
    let server = start();
    let connection = connect(&server).await;
    assert_eq!(
        lines(&connection, "DESCRIBE d.s").await[1..3],
        ["a DECIMAL(9,2) 8  disabled zstd medium", "b DECIMAL(38,10) 16  disabled zstd medium"]
    );
    assert!(server.sql("SHOW CREATE STABLE d.s").contains("`b` DECIMAL(38,10)"));
    for (sql, code) in [
        ("ALTER STABLE d.s ADD COLUMN c DECIMAL", Code::IncompleteSql),
        ("ALTER STABLE d.s ADD COLUMN c DECIMAL(0)", Code::InvalidParameters),
        ("ALTER STABLE d.s ADD COLUMN c DECIMAL(39)", Code::InvalidParameters),
        ("ALTER STABLE d.s ADD COLUMN c DECIMAL(2,3)", Code::InvalidParameters),
        ("ALTER STABLE d.s ADD TAG c DECIMAL(2)", Code::WrongValueType),
        ("ALTER STABLE d.s MODIFY COLUMN a DECIMAL(20,2)", Code::AlterLength),
        ("CREATE STABLE d.x (ts TIMESTAMP, v INT) TAGS (c DECIMAL(2))", Code::WrongValueType),
        ("CREATE TABLE d.x (ts TIMESTAMP, k DECIMAL(2) PRIMARY KEY, v INT)", Code::KeyType),
        ("INSERT INTO d.t VALUES (now, 1, 1) (now + 1s, 9999999.995, 1)", Code::DecimalOverflow),
        ("INSERT INTO d.t VALUES (now, '1x', 1)", Code::InsertSyntax),
        ("INSERT INTO d.t VALUES (now, '', 1)", Code::InsertSyntax),
        ("INSERT INTO d.t VALUES (now, true, 1)", Code::InsertSyntax),
    ] {
        assert_eq!(sql_refusal(&connection, sql).await, Some(code), "{sql}");
    }
    assert_eq!(lines(&connection, "SELECT COUNT(*) FROM d.t").await, ["0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn values_survive_partial_writes_recovery_flush_and_compaction() {
    let mut server = start();
    let rows: String = (1..=1_000).map(|n| format!("({}, {n}e-2, -{n}.0000000001)", T + n)).collect();
    let last = T + 1_000;
    server.sql(&format!(
        "INSERT INTO d.t VALUES {rows}; FLUSH DATABASE d; ALTER STABLE d.s ADD COLUMN c DECIMAL(18); \
         INSERT INTO d.t (ts, b) VALUES ({last}, 0) d.t (ts, b, c) VALUES ({last}, {LONG}, 0x1F)"
    ));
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
        wait_for("compaction", || async {
            lines(&connection, "SHOW COMPACTS").await.iter().all(|line| line.contains("done"))
        })
        .await;
        for (sql, expected) in [
            ("SELECT LAST_ROW(a, b, c) FROM d.t", format!("10.00 {LONG} 31")),
            ("SELECT LAST(a), LAST(b) FROM d.s", format!("10.00 {LONG}")),
            (
                "SELECT SUM(a), AVG(a), MIN(b), COUNT(c) FROM d.s GROUP BY tbname",
                format!("5005.00 5.005000 {LONG} 1"),
            ),
            ("SELECT SUM(b) FROM d.s WHERE a < 9.999", "-499500.0000000999".into()),
            ("SELECT * FROM d.t WHERE a = 0.07", format!("{} 0.07 -7.0000000001 NULL", T + 7)),
        ] {
            assert_eq!(lines(&connection, sql).await, [expected], "after {step}: {sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_deliver_values_and_types() {
    let mut server = start();
    server.sql(&format!(
        "CREATE TOPIC db WITH META AS DATABASE d; CREATE TOPIC st AS STABLE d.s; \
         CREATE TOPIC q AS SELECT a * 2, b FROM d.s WHERE b = {LONG}; \
         INSERT INTO d.t VALUES ({T}, 1.25, {LONG}) ({T} + 1a, NULL, 1); \
         ALTER STABLE d.s ADD COLUMN c DECIMAL(20,3)"
    ));
    server.kill();
    server.start_again();
    let connection = connect(&server).await;
    let all = vec![format!("{T} 1.25 {LONG}"), format!("{} NULL 1.0000000000", T + 1)];
    let mut events = String::new();
    for (topic, expected) in [("db", &all), ("st", &all), ("q", &vec![format!("2.50 {LONG}")])] {
        let consumer = consumer(&connection, topic, &[("auto.offset.reset", "earliest")]);
        consumer.subscribe([topic]).await.unwrap();
        let messages = read_to_the_end(&consumer).await.unwrap();
        let rows = messages.iter().flat_map(|message| message.blocks()).flat_map(|block| block.rows());
        assert_eq!(&rows.map(line).collect::<Vec<_>>(), expected, "{topic}");
        events.extend(messages.iter().filter_map(|message| message.json()));
        consumer.close().await.unwrap();
    }
    assert!(events.contains(&format!(r#""name":"a","type":21,"length":{},"#, 0x0800_0902)), "{events}");
    assert!(events.contains(&format!(r#""colType":17,"colLength":{}"#, 0x1000_1403)), "{events}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sdk_writes_values_and_arrays() {
    let server = start();
    let connection = connect(&server).await;
    let mut insert = connection.prepare("INSERT INTO d.t (ts, a) VALUES (?, ?)").await.unwrap();
    let text = |text: &str| Value::Text(text.into());
    for (value, code) in [
        (text("1e7"), Code::DecimalOverflow),
        (text("x"), Code::WrongValueType),
        (Value::Double(f64::NAN), Code::WrongValueType),
    ] {
        assert_eq!(insert.bind(&[Value::Timestamp(T), value]).unwrap_err().code(), code);
    }
    for (ts, value) in (T..).zip([text("-1.005"), Value::Int(2), Value::Float(1.005), Value::Null]) {
        insert.bind(&[Value::Timestamp(ts), value]).unwrap();
        assert_eq!(insert.execute().await.unwrap(), 1);
    }
    let arrays = |unscaled| -> [ArrayRef; 2] {
        let values = Decimal128Array::from_value(unscaled, 1).with_precision_and_scale(9, 2).unwrap();
        [Arc::new(TimestampMillisecondArray::from(vec![T + 4])), Arc::new(values)]
    };
    assert_eq!(insert.bind_columns(&arrays(1_000_000_000)).unwrap_err().code(), Code::DecimalOverflow);
    insert.bind_columns(&arrays(999_999_999)).unwrap();
    insert.execute().await.unwrap();

    let writer = connection.writer("d", "s").await.unwrap();
    let mut batch = writer.batch_of(&["ts", "a"]).unwrap();
    let table = batch.table("t").unwrap();
    for (ts, scale) in [(T + 6, 3), (T + 5, 2)] {
        batch.columns()[0].append_i64(ts).unwrap();
        batch.columns()[1].append_decimal(Decimal { unscaled: 125, scale }).unwrap();
    }
    batch.rows_of(table, 2);
    writer.write(batch).await.unwrap();
    writer.flush().await.unwrap();

    let rows = query(&connection, "SELECT a FROM d.t").await;
    let read: Vec<Option<Decimal>> = rows.iter().map(|row| row.get(0).unwrap()).collect();
    let cents = [Some(-101), Some(200), Some(101), None, Some(999_999_999), Some(125), Some(13)];
    assert_eq!(read, cents.map(|value| value.map(|unscaled| Decimal { unscaled, scale: 2 })));
}

#[test]
fn command_line_prints_every_digit() {
    let mut server = start();
    server
        .sql(&format!("CREATE TOPIC q AS SELECT a, b FROM d.s; INSERT INTO d.t VALUES ({T}, -0.5, {LONG})"));
    assert_eq!(server.sql("SELECT a, b FROM d.t"), format!("a,b\r\n-0.50,{LONG}\r\n"));
    for (format, expected) in
        [("json", format!(r#""a":"-0.50","b":"{LONG}""#)), ("table", format!("  -0.50 |  {LONG}"))]
    {
        let output =
            server.run("subscribe", &["q", "-g", format, "--from", "earliest", "--limit", "1", "-o", format]);
        assert!(String::from_utf8_lossy(&output.stdout).contains(&expected), "{output:?}");
    }
    server.terminate();
    let dump = tidemark().args(["wal", "dump"]).arg(server.data_dir().join("vnode")).output().unwrap();
    assert!(
        dump.status.success() && String::from_utf8_lossy(&dump.stdout).contains(r#""rows":1"#),
        "{dump:?}"
    );
}
