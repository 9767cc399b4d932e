//! Writes that one vgroup takes and another cannot.

use client::{Connection, ConnectionSettings, Error, RetryPolicy, TimeUnit, Value};

use crate::support::{Server, number, query};

const CHILDREN: i64 = 20;
const AT_MS: i64 = 1_700_000_000_000;

fn for_children(part: impl Fn(i64) -> String) -> String {
    (0..CHILDREN).map(part).collect()
}

fn insert(time: &str) -> String {
    format!("INSERT INTO {}", for_children(|n| format!("c{n} USING s TAGS ('{n}') VALUES ({time}, 1) ")))
}

/// Two vgroups with a row for each child. The WAL segment of one is past the file size limit, so its next append fails.
async fn one_vgroup_full() -> (Server, Connection) {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 2 KEEP 36500; CREATE STABLE d.s (ts TIMESTAMP, v DOUBLE) TAGS (n NCHAR(8));
         CREATE TABLE d.ballast (ts TIMESTAMP, v VARCHAR(60000))",
    );
    let (host, database) = (server.address().to_owned(), "d".to_owned());
    let mut options = ConnectionSettings::new(host);
    options.database = database;
    options.retry = RetryPolicy::never();
    let connection = Connection::open(options).await.unwrap();
    query(&connection, &insert("1600000000000")).await;
    let ballast: String = (0..10).map(|n| format!("({}, '{}')", AT_MS + n, "x".repeat(60_000))).collect();
    query(&connection, &format!("INSERT INTO ballast VALUES {ballast}")).await;
    server.limit_file_bytes_now(Some(500_000));
    (server, connection)
}

fn assert_partial(error: &Error, advice: &str) {
    let names = |(applied, failed)| {
        error.message().contains(&format!("partial write: applied_vgroups={applied} failed_vgroups={failed}"))
    };
    assert!([(2, 3), (3, 2)].into_iter().any(names) && error.help().contains(advice), "{error}");
    assert!(error.may_retry(), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_statement_says_so_and_a_retry_completes_it() {
    let (rows, tables) = (
        "SELECT COUNT(*) FROM s",
        "SELECT COUNT(*) FROM information_schema.ins_tables WHERE stable_name = 's'",
    );
    let create =
        format!("CREATE TABLE {}", for_children(|n| format!("IF NOT EXISTS e{n} USING s TAGS ('e') ")));
    let drop = format!("DROP TABLE {} IF EXISTS other", for_children(|n| format!("IF EXISTS c{n},")));
    for (sql, advice, count, complete) in [
        (insert(&AT_MS.to_string()), "retrying is safe: rows", rows, 2 * CHILDREN),
        ("DELETE FROM s".to_owned(), "retrying is safe: it deletes", rows, 0),
        (create, "safe with IF NOT EXISTS", tables, 2 * CHILDREN),
        (drop, "safe with IF EXISTS", tables, 0),
    ] {
        let (mut server, connection) = one_vgroup_full().await;
        assert_partial(&connection.sql(&sql).await.unwrap_err(), advice);
        assert!(![CHILDREN, complete].contains(&number(&connection, count).await), "{sql}");
        server.lift_file_limit();
        query(&connection, &sql).await;
        assert_eq!(number(&connection, count).await, complete, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_insert_with_now_warns_of_duplicates() {
    let (_server, connection) = one_vgroup_full().await;
    assert_partial(&connection.sql(&insert("NOW() + 1s")).await.unwrap_err(), "may be stored twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_lines_say_whether_a_retry_is_safe() {
    for (time, advice) in [("1700000000000", "retrying is safe: rows"), ("", "may be stored twice")] {
        let (_server, connection) = one_vgroup_full().await;
        let lines = for_children(|n| format!("s,n={n} v=1 {time}\n"));
        assert_partial(&connection.write_lines(&lines, TimeUnit::Millisecond).await.unwrap_err(), advice);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_columnar_write_says_so() {
    let (_server, connection) = one_vgroup_full().await;
    let writer = connection.writer("d", "s").await.unwrap();
    let mut batch = writer.batch().unwrap();
    for n in 0..CHILDREN {
        let table = batch.table(&format!("c{n}")).unwrap();
        batch.push(table, &[Value::Timestamp(AT_MS), Value::Double(1.0)]).unwrap();
    }
    writer.write(batch).await.unwrap();
    assert_partial(&writer.flush().await.unwrap_err(), "topics deliver them again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_prepared_insert_says_so() {
    let (_server, connection) = one_vgroup_full().await;
    let mut insert = connection.prepare("INSERT INTO ? USING s TAGS ('p') VALUES (?, ?)").await.unwrap();
    for n in 0..CHILDREN {
        insert.bind(&[Value::Text(format!("c{n}")), Value::Timestamp(AT_MS), Value::Double(1.0)]).unwrap();
    }
    assert_partial(&insert.execute().await.unwrap_err(), "retrying is safe: rows");
}
