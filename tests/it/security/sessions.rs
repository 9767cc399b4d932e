//! What the SDK does when its session ends.

use std::time::Duration;

use client::{Code, Connection, ConnectionSettings, RetryPolicy, TimeUnit, Value, Writer};

use crate::support::one_table::{START_MS, reading, values, write};
use crate::support::{Server, connect, next_message, number, query, read_to_the_end, refusal, sql_refusal};

fn start() -> (Server, ConnectionSettings) {
    let server = Server::start_with(&["--held-clock", "--session-idle-timeout-ms", "60000"]);
    server.sql(
        "CREATE DATABASE d VGROUPS 1 KEEP 36500; CREATE TABLE d.n (ts TIMESTAMP, v INT);
         CREATE TOPIC t AS SELECT ts, v FROM d.n; CREATE USER ann PASS 'Secret-1';
         GRANT ALL ON d.* TO ann; GRANT SUBSCRIBE ON t TO ann",
    );
    let mut options = ConnectionSettings::new(server.address());
    options.user = "ann".into();
    options.password = "Secret-1".into();
    options.database = "d".into();
    options.connect_timeout = Duration::from_mins(1);
    options.retry = RetryPolicy::never();
    (server, options)
}

async fn push(writer: &Writer, v: i64) {
    let mut batch = writer.batch().unwrap();
    let table = batch.table("n").unwrap();
    batch.push(table, &[Value::Timestamp(START_MS + v), Value::Int(v)]).unwrap();
    writer.write(batch).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_path_logs_in_again_after_the_idle_timeout() {
    let (server, options) = start();
    let expire = || server.advance(Duration::from_secs(61));
    let [sql, writing, consuming] = [(); 3].map(|()| Connection::open(options.clone()));
    let (sql, writing, consuming) = tokio::try_join!(sql, writing, consuming).unwrap();
    let writer = writing.writer("d", "n").await.unwrap();
    expire();
    write(&sql, 0..1).await;
    push(&writer, 1).await;
    assert_eq!(writer.flush().await.unwrap(), 1);
    expire();
    assert_eq!(sql.write_lines("m v=1", TimeUnit::from_letter('s').unwrap()).await.unwrap(), 1);
    let consumer = reading(&consuming, "g", "earliest").await;
    assert_eq!(values(&read_to_the_end(&consumer).await.unwrap()), [0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn logouts_under_load_neither_lose_nor_repeat_rows() {
    const ROWS: i64 = 2_000;
    let (_server, options) = start();
    let ann = Connection::open(options).await.unwrap();
    let writer = ann.writer("d", "n").await.unwrap();
    for v in 0..ROWS {
        push(&writer, v).await;
        if v % 200 == 199 {
            ann.log_out().await.unwrap();
        }
    }
    assert_eq!(writer.flush().await.unwrap(), ROWS as u64);
    let consumer = reading(&ann, "g", "earliest").await;
    let mut messages = vec![next_message(&consumer).await];
    ann.log_out().await.unwrap();
    write(&ann, ROWS..ROWS + 1).await;
    while values(&messages).last() != Some(&ROWS) {
        messages.push(next_message(&consumer).await);
    }
    assert_eq!(values(&messages), Vec::from_iter(0..=ROWS));
    consumer.commit_all_sync().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_credentials_stop_open_writers_and_consumers() {
    for (revoke, code) in [
        ("ALTER USER ann PASS 'Secret-2'", Code::AuthFailure),
        ("ALTER USER ann ENABLE 0", Code::UserDisabled),
        ("DROP USER ann", Code::AuthFailure),
        ("DROP TOKEN k", Code::AuthFailure),
    ] {
        let (server, mut options) = start();
        if revoke.contains("TOKEN") {
            options.token = Some(server.sql("CREATE TOKEN k FROM USER ann").lines().nth(1).unwrap().into());
        }
        let (root, ann) = (connect(&server).await, Connection::open(options).await.unwrap());
        let (writer, consumer) = (ann.writer("d", "n").await.unwrap(), reading(&ann, "g", "earliest").await);
        push(&writer, 0).await;
        writer.flush().await.unwrap();
        let message = next_message(&consumer).await;

        query(&root, revoke).await;
        write(&root, 1..2).await;
        push(&writer, 2).await;
        assert!(consumer.commit_sync(&message).await.is_err(), "{revoke}");
        assert_eq!(writer.flush().await.unwrap_err().code(), code, "{revoke}");
        assert_eq!(sql_refusal(&ann, "SELECT 1").await, Some(code), "{revoke}");
        let error = refusal(&consumer).await;
        assert!([code, Code::NoPrivilege].contains(&error.code()), "{revoke}: {error}");
        assert_eq!(number(&root, "SELECT COUNT(*) FROM d.n").await, 2);
    }
}
