//! Four writers and two consumer groups on the database `d`, which record a [`History`]. A cluster with Kafka
//! listeners also gets a Kafka group, and one with MQTT listeners gets persistent sessions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::{Code, Connection, Error, Value, Writer};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::checker;
use super::history::{Contents, Event, History, Partition, Row};
use super::kafka::{self, KafkaGroup};
use super::sessions::Sessions;
use crate::support::{Cluster, PATIENCE, consumer, query};

pub const TOPIC: &str = "rows_of_s";
const WRITERS: u32 = 4;
const TABLES_PER_WRITER: u32 = 4;
const ROWS_PER_TABLE_AND_WRITE: u32 = 2;
/// The group of each consumer.
const MEMBERS: [&str; 3] = ["pair", "pair", "single"];
/// Bounds the load.
const WRITE_PAUSE: Duration = Duration::from_millis(150);
const OFFSET_READ_PAUSE: Duration = Duration::from_millis(500);
const START_MS: i64 = 1_700_000_000_000;

pub struct Workload {
    shared: Arc<Shared>,
    writers: JoinSet<()>,
    readers: JoinSet<()>,
    kafka: Option<KafkaGroup>,
    sessions: Option<Sessions>,
}

#[derive(Default)]
pub struct Shared {
    record: Mutex<Record>,
    writers_stop: AtomicBool,
    readers_stop: AtomicBool,
    consumers_hold: AtomicBool,
}

#[derive(Default)]
struct Record {
    history: History,
    /// Acknowledged writes of each writer.
    writes: [u32; WRITERS as usize],
    /// The number after the highest that a group has got of a table.
    delivered: BTreeMap<(&'static str, u32), u32>,
    failures: Vec<String>,
}

impl Workload {
    /// Creates the database with these options, and starts the clients.
    pub async fn start(cluster: &Cluster, options: &str) -> Self {
        let connection = cluster.connect().await;
        query(&connection, &format!("CREATE DATABASE d KEEP 36500 WAL_RETENTION_PERIOD 86400 {options}"))
            .await;
        query(&connection, "CREATE STABLE d.s (ts TIMESTAMP, t INT, n INT) TAGS (g INT)").await;
        query(&connection, &format!("CREATE TOPIC {TOPIC} AS SELECT t, n FROM d.s")).await;
        let shared = Arc::new(Shared::default());
        shared.record.lock().history.groups.extend(MEMBERS.map(str::to_owned));
        let sessions = match cluster.mqtt_addresses() {
            Some(addresses) => Some(Sessions::start(&connection, addresses, &shared).await),
            None => None,
        };
        let (mut writers, mut readers) = (JoinSet::new(), JoinSet::new());
        for writer in 0..WRITERS {
            let connection = cluster.connect().await;
            let sink = match writer % 2 {
                0 => Sink::Columns(connection.writer("d", "s").await.expect("a writer")),
                _ => Sink::Sql(connection),
            };
            writers.spawn(write(Arc::clone(&shared), writer, sink));
        }
        for group in MEMBERS {
            readers.spawn(consume(Arc::clone(&shared), cluster.connect().await, group));
        }
        readers.spawn(read_offsets(Arc::clone(&shared), connection));
        let kafka = cluster.kafka_servers().map(|servers| KafkaGroup::start(&servers, &shared));
        shared.record.lock().history.has_kafka_group = kafka.is_some();
        let workload = Self { shared, writers, readers, kafka, sessions };
        workload.await_delivery().await;
        workload
    }

    pub fn record(&self, event: Event) {
        self.shared.push(event);
    }

    /// While consumers are held, they stay members but do not poll, so a backlog builds up.
    pub fn hold_consumers(&self, hold: bool) {
        self.shared.consumers_hold.store(hold, Ordering::Relaxed);
    }

    /// The writes, polls and subscriptions that have failed so far.
    pub fn failures(&self) -> Vec<String> {
        self.shared.record.lock().failures.clone()
    }

    /// Waits until each writer has begun a write that is acknowledged.
    pub async fn await_writes(&self) {
        let before = self.shared.record.lock().writes;
        self.wait("writes", |record| {
            record.writes.iter().zip(before).all(|(&now, before)| now >= before + 2)
        })
        .await;
    }

    /// Waits for new writes, and until each group has got them.
    pub async fn await_delivery(&self) {
        self.await_writes().await;
        self.await_caught_up().await;
    }

    /// The rows of the writes that have been acknowledged.
    pub fn acknowledged(&self) -> Vec<Row> {
        let writes = self.shared.record.lock().writes;
        let count = |table: u32| writes[(table / TABLES_PER_WRITER) as usize] * ROWS_PER_TABLE_AND_WRITE;
        (0..WRITERS * TABLES_PER_WRITER)
            .flat_map(|table| (0..count(table)).map(move |n| (table, n)))
            .collect()
    }

    /// Waits until the Kafka group, if there is one, has got these rows.
    pub async fn await_fetched(&self, rows: Vec<Row>) {
        if let Some(kafka) = &self.kafka {
            kafka.await_rows(rows).await;
        }
    }

    async fn await_caught_up(&self) {
        let writes = self.shared.record.lock().writes;
        let has_all = |record: &Record, group, table: u32| {
            let written = writes[(table / TABLES_PER_WRITER) as usize] * ROWS_PER_TABLE_AND_WRITE;
            record.delivered.get(&(group, table)).is_some_and(|&next| next >= written)
        };
        let tables = 0..WRITERS * TABLES_PER_WRITER;
        self.wait("delivery", |record| {
            MEMBERS.iter().all(|group| tables.clone().all(|t| has_all(record, group, t)))
        })
        .await;
    }

    async fn wait(&self, what: &str, done: impl Fn(&Record) -> bool) {
        let started = Instant::now();
        while !done(&self.shared.record.lock()) {
            if started.elapsed() > PATIENCE {
                let Record { writes, delivered, failures, .. } = &*self.shared.record.lock();
                let failures = &failures[failures.len().saturating_sub(8)..];
                panic!("no {what}: writes={writes:?} delivered={delivered:?} last failures={failures:#?}");
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Stops the writers, lets the groups catch up, and returns the history without final contents.
    pub async fn stop(mut self) -> History {
        self.hold_consumers(false);
        self.await_writes().await;
        self.shared.writers_stop.store(true, Ordering::Relaxed);
        join(&mut self.writers).await;
        if let Some(sessions) = self.sessions.take() {
            sessions.stop().await;
        }
        self.await_caught_up().await;
        self.await_fetched(self.acknowledged()).await;
        self.shared.readers_stop.store(true, Ordering::Relaxed);
        if let Some(kafka) = self.kafka.take() {
            kafka.stop().await;
        }
        join(&mut self.readers).await;
        std::mem::take(&mut self.shared.record.lock().history)
    }

    /// Stops the clients and checks their history against what the cluster holds.
    pub async fn verify(self, cluster: &Cluster) {
        let mut history = self.stop().await;
        let id = cluster.up()[0];
        history.contents.insert(id, contents(&cluster.connect_to(id).await).await);
        assert_eq!(checker::check(&history), Ok(()));
    }
}

async fn join(tasks: &mut JoinSet<()>) {
    while let Some(ended) = tokio::time::timeout(PATIENCE, tasks.join_next()).await.expect("a client stops") {
        ended.expect("a client does not panic");
    }
}

impl Shared {
    pub fn push(&self, event: Event) {
        self.record.lock().history.events.push(event);
    }

    pub fn event_count(&self) -> usize {
        self.record.lock().history.events.len()
    }

    async fn fail(&self, what: &str, error: &Error) {
        self.record.lock().failures.push(format!("{what}: {error}"));
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}

enum Sink {
    Columns(Writer),
    Sql(Connection),
}

impl Sink {
    async fn write(&self, rows: &[Row]) -> client::Result<()> {
        match self {
            Self::Columns(writer) => {
                let mut batch = writer.batch()?;
                for &(table, number) in rows {
                    let (t, n) = (i64::from(table), i64::from(number));
                    let child = batch.child(&format!("c{t}"), &[Value::Int(t)])?;
                    batch.push(child, &[Value::Timestamp(START_MS + n), Value::Int(t), Value::Int(n)])?;
                }
                let queued = writer.write(batch).await;
                writer.flush().await.and(queued)
            }
            Self::Sql(connection) => {
                let clause = |&(t, n): &Row| {
                    format!(" d.c{t} USING d.s TAGS ({t}) VALUES ({}, {t}, {n})", START_MS + i64::from(n))
                };
                let sql = format!("INSERT INTO{}", String::from_iter(rows.iter().map(clause)));
                connection.sql(&sql).await?.rows().await.map(drop)
            }
        }
    }
}

async fn write(shared: Arc<Shared>, writer: u32, sink: Sink) {
    while !shared.writers_stop.load(Ordering::Relaxed) {
        let first = shared.record.lock().writes[writer as usize] * ROWS_PER_TABLE_AND_WRITE;
        let tables = writer * TABLES_PER_WRITER..(writer + 1) * TABLES_PER_WRITER;
        let rows = Vec::from_iter(
            tables.flat_map(|t| (first..first + ROWS_PER_TABLE_AND_WRITE).map(move |n| (t, n))),
        );
        shared.push(Event::Sent { writer, rows: rows.clone() });
        if let Err(error) = sink.write(&rows).await {
            shared.fail(&format!("writer {writer}"), &error).await;
            continue;
        }
        shared.push(Event::Acknowledged { writer });
        shared.record.lock().writes[writer as usize] += 1;
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}

async fn consume(shared: Arc<Shared>, connection: Connection, group: &'static str) {
    let consumer =
        consumer(&connection, group, &[("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")]);
    let mut is_member = false;
    while !shared.readers_stop.load(Ordering::Relaxed) {
        if shared.consumers_hold.load(Ordering::Relaxed) {
            tokio::time::sleep(WRITE_PAUSE).await;
            continue;
        }
        if !is_member {
            match consumer.subscribe([TOPIC]).await {
                Ok(()) => is_member = true,
                Err(error) => shared.fail(&format!("subscribe of {group}"), &error).await,
            }
            continue;
        }
        let message = match consumer.poll(Duration::from_millis(200)).await {
            Ok(Some(message)) => message,
            Ok(None) => continue,
            Err(error) => {
                is_member = error.code() != Code::ConsumerNotExist;
                shared.fail(&format!("poll of {group}"), &error).await;
                continue;
            }
        };
        let rows: Vec<Row> = message.rows().map(|row| (row.get(0).unwrap(), row.get(1).unwrap())).collect();
        shared.push(Event::Delivered { group: group.to_owned(), rows: rows.clone() });
        for (table, number) in rows {
            let mut record = shared.record.lock();
            let next = record.delivered.entry((group, table)).or_default();
            *next = (*next).max(number + 1);
        }
        // A rebalance may refuse the commit. Then the next owner repeats the message.
        if consumer.commit_sync(&message).await.is_ok() {
            shared.push(Event::Committed {
                partition: (group.to_owned(), message.vgroup()),
                offset: message.next(),
            });
        }
    }
    consumer.close().await.expect("a consumer leaves a working cluster");
}

async fn read_offsets(shared: Arc<Shared>, connection: Connection) {
    while !shared.readers_stop.load(Ordering::Relaxed) {
        let began = shared.event_count();
        for (partition, offset) in offsets(&connection).await.unwrap_or_default() {
            shared.push(Event::OffsetRead { partition, offset, began });
        }
        tokio::time::sleep(OFFSET_READ_PAUSE).await;
    }
}

/// The committed offsets of the native groups in the vgroups that answer. It is -1 where there is a position but no commit.
async fn offsets(connection: &Connection) -> client::Result<BTreeMap<Partition, i64>> {
    let mut offsets = BTreeMap::new();
    for row in &connection.sql(&format!("SHOW SUBSCRIPTIONS LIKE '{TOPIC}'")).await?.rows().await? {
        let has_answered = row.by_name::<Option<i64>>("skipped")?.is_some();
        let committed = row.by_name::<Option<String>>("committed")?;
        let offset = committed.map_or(-1, |text| text.strip_prefix("wal:").unwrap().parse().unwrap());
        let group: String = row.by_name("consumer_group")?;
        if has_answered && group != kafka::GROUP {
            offsets.insert((group, row.by_name("vgroup_id")?), offset);
        }
    }
    Ok(offsets)
}

/// What the current leaders hold.
pub async fn contents(connection: &Connection) -> Contents {
    let rows = query(connection, "SELECT t, n FROM d.s ORDER BY t, n").await;
    let rows = rows.iter().map(|row| (row.get(0).unwrap(), row.get(1).unwrap())).collect();
    Contents { rows, offsets: offsets(connection).await.expect("SHOW SUBSCRIPTIONS") }
}
