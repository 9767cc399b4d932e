//! The SDK with several addresses, against nodes that stop, freeze and die.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use client::{AutoOffsetReset, Connection, ConsumerSettings, Value, Writer};
use tokio::task::JoinHandle;

use crate::support::{Cluster, ClusterOptions, SECRET, number, query, wait_for};

const START_MS: i64 = 1_700_000_000_000;
const TABLES: i64 = 8;

/// Repeats a request until it is stopped. A failed request fails the test.
struct Loop {
    done: Arc<AtomicI64>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Loop {
    fn start<F: Future<Output = client::Result<()>> + Send>(
        request: impl Fn(i64) -> F + Send + 'static,
    ) -> Self {
        let (done, stop) = (Arc::<AtomicI64>::default(), Arc::<AtomicBool>::default());
        let (count, stopped) = (Arc::clone(&done), Arc::clone(&stop));
        let task = tokio::spawn(async move {
            while !stopped.load(Ordering::Relaxed) {
                request(count.load(Ordering::Relaxed)).await.unwrap();
                count.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        Self { done, stop, task }
    }

    async fn progresses(&self) {
        let wanted = self.done.load(Ordering::Relaxed) + 3;
        wait_for("requests succeed", || async {
            assert!(!self.task.is_finished(), "a request failed");
            self.done.load(Ordering::Relaxed) >= wanted
        })
        .await;
    }

    /// Returns the number of requests.
    async fn stop(self) -> i64 {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap();
        self.done.load(Ordering::Relaxed)
    }
}

async fn database(cluster: &Cluster) -> Connection {
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 3 REPLICA 3").await;
    query(&connection, "CREATE STABLE d.s (ts TIMESTAMP, v BIGINT) TAGS (g INT)").await;
    query(&connection, "CREATE TOPIC t AS SELECT ts, tbname, v FROM d.s").await;
    connection
}

/// Turn `n` adds a row to each table, and overwrites its first row with `n`.
async fn write_turn(writer: Arc<Writer>, n: i64) -> client::Result<()> {
    let mut batch = writer.batch()?;
    for table in 0..TABLES {
        let table = batch.child(&format!("c{table}"), &[Value::Int(table)])?;
        for ts in [START_MS, START_MS + 1 + n] {
            batch.push(table, &[Value::Timestamp(ts), Value::Int(n)])?;
        }
    }
    writer.write(batch).await?;
    writer.flush().await.map(drop)
}

async fn writes(connection: &Connection) -> Loop {
    let writer = Arc::new(connection.writer("d", "s").await.unwrap());
    Loop::start(move |n| write_turn(Arc::clone(&writer), n))
}

async fn assert_stored(connection: &Connection, turns: i64) {
    assert_eq!(number(connection, "SELECT COUNT(*) FROM d.s").await, (turns + 1) * TABLES);
    let oldest = format!("SELECT MIN(v) FROM d.s WHERE ts = {START_MS}");
    assert_eq!(number(connection, &oldest).await, turns - 1, "an older write replaced a newer one");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_fails_no_kind_of_request() {
    // A proxy would accept connections that a stopping node already refuses.
    let mut cluster =
        Cluster::start_with(ClusterOptions { proxies: false, ..ClusterOptions::default() }).await;
    let connection = database(&cluster).await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    let statements = |sql: fn(i64) -> String| {
        let connection = connection.clone();
        Loop::start(move |n| {
            let connection = connection.clone();
            async move { connection.sql(&sql(n)).await?.rows().await.map(drop) }
        })
    };
    let inserts = statements(|n| format!("INSERT INTO d.n VALUES ({}, 1)", START_MS + n));
    let queries = statements(|_| "SELECT COUNT(*) FROM d.s".to_owned());
    let writes = writes(&connection).await;
    let mut config = ConsumerSettings::new("g");
    config.auto_offset_reset = AutoOffsetReset::Earliest;
    let consumer = Arc::new(connection.consumer_with(config).unwrap());
    consumer.subscribe(["t"]).await.unwrap();
    let delivered = Arc::new(parking_lot::Mutex::new(BTreeSet::new()));
    let rows = Arc::clone(&delivered);
    let polls = Loop::start(move |_| {
        let (consumer, rows) = (Arc::clone(&consumer), Arc::clone(&rows));
        async move {
            while let Some(message) = consumer.poll(Duration::ZERO).await? {
                let key = |row: client::Row<'_>| (row.get::<i64>(0).unwrap(), row.get::<String>(1).unwrap());
                rows.lock().extend(message.rows().map(key));
            }
            consumer.commit_all_sync().await
        }
    });

    for id in cluster.up() {
        cluster.terminate(id);
        for requests in [&inserts, &queries, &writes, &polls] {
            requests.progresses().await;
        }
        cluster.restart(id);
        cluster.await_healthy().await;
    }

    queries.stop().await;
    let (inserted, turns) = (inserts.stop().await, writes.stop().await);
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.n").await, inserted);
    assert_stored(&connection, turns).await;
    wait_for("all rows arrive", || async { delivered.lock().len() as i64 == (turns + 1) * TABLES }).await;
    polls.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_node_does_not_apply_the_writes_that_it_finds_when_it_resumes() {
    let mut cluster = Cluster::start().await;
    let connection = database(&cluster).await;
    let writes = writes(&connection).await;
    writes.progresses().await;
    cluster.pause(1);
    writes.progresses().await;
    let turns = writes.stop().await;
    cluster.resume(1);
    cluster.await_healthy().await;
    assert_stored(&cluster.connect_to(1).await, turns).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_from_before_and_after_a_split_reach_the_same_tables() {
    let cluster = Cluster::start().await;
    let connection = database(&cluster).await;
    let before = writes(&connection).await;
    before.progresses().await;
    query(&connection, "SPLIT VGROUP 2").await;
    before.progresses().await;
    let turns = before.stop().await;
    write_turn(Arc::new(connection.writer("d", "s").await.unwrap()), turns).await.unwrap();
    assert_stored(&connection, turns + 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_fails_over_with_tls() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(ClusterOptions::with_tls(dir.path())).await;
    // A connection with several addresses uses the first.
    let connection = database(&cluster).await;
    let writes = writes(&connection).await;
    writes.progresses().await;
    cluster.kill(1);
    writes.progresses().await;
    let turns = writes.stop().await;
    assert_stored(&connection, turns).await;

    // The peers' calls also reach a wiped node over TLS.
    cluster.wipe(1);
    cluster.try_restart_joining(1, "", Some(SECRET)).unwrap();
    assert_stored(&cluster.connect_to(1).await, turns).await;
}
