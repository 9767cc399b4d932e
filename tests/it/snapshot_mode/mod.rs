//! Snapshot mode: a new group reads what is stored, and then the WAL.

mod contents;
mod positions;
mod recovery;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

use client::{Connection, Consumer, Message};

use crate::support::{PATIENCE, POLL_INTERVAL, consumer, next_message, number, query};

/// Rows in each table of [`create`].
const ROWS: i64 = 300;
const TABLES: i64 = 6;

/// Values by table, timestamp and key.
type Contents = BTreeMap<(String, i64, i64), i64>;

/// Creates the super table `d.m` with a composite key and the topic `t`, and leaves the rows only in data files.
async fn create(connection: &Connection, options: &str) {
    query(connection, &format!("CREATE DATABASE d KEEP 36500 {options}")).await;
    query(connection, "CREATE STABLE d.m (ts TIMESTAMP, k INT PRIMARY KEY, v INT) TAGS (g INT)").await;
    query(connection, "CREATE TOPIC t AS STABLE d.m").await;
    for table in 0..TABLES {
        write(connection, table, 0..ROWS, 0).await;
    }
    trim(connection).await;
}

/// Seven rows share each timestamp, so that messages end between them.
async fn write(connection: &Connection, table: i64, rows: Range<i64>, value: i64) {
    let rows: String = rows.map(|row| format!("({}, {}, {value})", row / 7, row % 7 - 3)).collect();
    query(connection, &format!("INSERT INTO d.c{table} USING d.m TAGS ({table}) VALUES {rows}")).await;
}

async fn trim(connection: &Connection) {
    query(connection, "FLUSH DATABASE d").await;
    query(connection, "TRIM DATABASE d WAL").await;
}

async fn split(connection: &Connection) {
    let live = "FROM information_schema.ins_vgroups WHERE db_name = 'd' AND `state` <> 'retired'";
    let vgroup = number(connection, &format!("SELECT min(vgroup_id) {live}")).await;
    query(connection, &format!("SPLIT VGROUP {vgroup}")).await;
}

/// A consumer in snapshot mode that gets ten rows in each message and commits by hand.
async fn subscribe(connection: &Connection, group: &str, topic: &str) -> Consumer {
    let settings = [
        ("experimental.snapshot.enable", "true"),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
        ("min.poll.rows", "10"),
        ("session.timeout.ms", "60000"),
    ];
    let consumer = consumer(connection, group, &settings);
    consumer.subscribe([topic]).await.unwrap();
    consumer
}

/// The sum over all vgroups.
async fn lag(connection: &Connection) -> i64 {
    let rows = query(connection, "SHOW SUBSCRIPTIONS").await;
    rows.iter().filter_map(|row| row.by_name::<Option<i64>>("lag").unwrap()).sum()
}

/// A consumer's upserted copy of `d.m`.
#[derive(Default)]
struct Mirror {
    contents: Contents,
    /// Rows that arrived with the value that the copy had already.
    repeats: usize,
    /// Rows that arrived with a lower value than the copy had.
    stale: usize,
    gaps: usize,
}

impl Mirror {
    fn apply(&mut self, message: &Message) {
        self.gaps += usize::from(message.skipped().is_some());
        for block in message.blocks() {
            for row in block.rows() {
                let key = (block.table().unwrap().to_owned(), row.get(0).unwrap(), row.get(1).unwrap());
                let value = row.get(2).unwrap();
                let old = self.contents.insert(key, value);
                self.repeats += usize::from(old == Some(value));
                self.stale += usize::from(old > Some(value));
            }
        }
    }

    /// Applies and commits this many snapshot messages.
    async fn take(&mut self, consumer: &Consumer, messages: usize) {
        for _ in 0..messages {
            let message = next_message(consumer).await;
            assert!(message.is_snapshot(), "{message:?}");
            self.apply(&message);
        }
        consumer.commit_all_sync().await.unwrap();
    }

    /// Applies messages until the copy equals the table and the consumer is idle.
    async fn converge(&mut self, connection: &Connection, consumer: &Consumer) {
        let rows = query(connection, "SELECT tbname, ts, k, v FROM d.m").await;
        let entry = |row: client::Row<'_>| {
            ((row.get(0).unwrap(), row.get(1).unwrap(), row.get(2).unwrap()), row.get(3).unwrap())
        };
        let (expected, started): (Contents, _) = (rows.iter().map(entry).collect(), Instant::now());
        loop {
            match consumer.poll(POLL_INTERVAL).await.unwrap() {
                Some(message) => self.apply(&message),
                None if !consumer.is_reading() && self.contents == expected => return,
                None => {
                    let wrong = expected.iter().filter(|(key, value)| self.contents.get(key) != Some(value));
                    assert!(started.elapsed() < PATIENCE, "missing: {:?}", Vec::from_iter(wrong.take(5)));
                }
            }
        }
    }
}
