//! Kafka members on a filtered, mostly quiet topic whose hidden rows expire. They use `latest`, and commit "last message + 1"
//! after each message, so a lost position or a lost membership skips a row.
//!
//! The database alternates between two states, and a fault follows each change:
//!
//! - Retention is long. Matching rows are written, and then hidden ones.
//! - The members have committed those rows. Retention is one second, and the hidden rows expire.
//!
//! No unread row can expire, however slow the members are, so every matching row must arrive.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use client::Connection;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

use super::{column, kafka, repeat};
use crate::support::{PATIENCE, query, sql_refusal, wait_for};

const TOPIC: &str = "hot";
const START_MS: i64 = 1_700_000_000_000;
const LONG_RETENTION_S: u32 = 86_400;
const POLL_PERIOD: Duration = Duration::from_millis(50);
const SETTINGS: [(&str, &str); 5] = [
    ("auto.offset.reset", "latest"),
    ("enable.partition.eof", "true"),
    ("fetch.wait.max.ms", "100"),
    // A member whose session has timed out applies `latest` again, also with Kafka.
    ("session.timeout.ms", "1800000"),
    ("max.poll.interval.ms", "1800000"),
];

pub struct QuietTopic {
    servers: String,
    rounds: u32,
    /// The number of the last matching row.
    last: i64,
    /// Is restarted in each round, and so resumes at a commit whose row has expired.
    returning: Member,
    /// `None` while retention is short.
    unread: Option<Unread>,
}

struct Unread {
    /// Has not committed, and is too busy to poll until the fault is over. It must not apply `latest` again.
    newcomer: Member,
    /// The number of the first matching row that the returning member has to get.
    first: i64,
    /// The version after the hidden rows.
    wal_end: i64,
}

impl QuietTopic {
    /// Creates the database, and a group with a commit.
    pub async fn start(connection: &Connection, servers: String) -> Self {
        let options =
            format!("REPLICA 3 KEEP 36500 WAL_RETENTION_PERIOD {LONG_RETENTION_S} WAL_UNREAD_PERIOD 0");
        query(connection, &format!("CREATE DATABASE quiet VGROUPS 1 {options}")).await;
        query(connection, "CREATE TABLE quiet.t (ts TIMESTAMP, n BIGINT, v INT)").await;
        query(connection, &format!("CREATE TOPIC {TOPIC} AS SELECT n FROM quiet.t WHERE v = 3")).await;
        let returning = Member::returning(&servers);
        returning.await_position().await;
        insert(connection, 0, &[3]).await;
        returning.await_commit(0..=0).await;
        Self { servers, rounds: 0, last: 0, returning, unread: None }
    }

    /// Changes to the other state. The cluster must be healthy.
    pub async fn alternate(&mut self, connection: &Connection) {
        match self.unread.take() {
            None => self.write(connection).await,
            Some(unread) => self.expire(connection, unread).await,
        }
    }

    /// Leaves a matching row for [`verify`](Self::verify).
    pub async fn leave_unread(&mut self, connection: &Connection) {
        if self.unread.is_none() {
            self.write(connection).await;
        }
    }

    /// Waits until the last row has arrived, and stops the members.
    pub async fn verify(mut self) {
        let mut unread = self.unread.take().expect("an unread row");
        self.catch_up(&mut unread).await;
        self.returning.stop().await;
    }

    async fn write(&mut self, connection: &Connection) {
        self.rounds += 1;
        let first = self.last + 1;
        tokio::join!(set_retention(connection, LONG_RETENTION_S), self.returning.stop());
        // The newcomer starts in a partition with an older message, or without one.
        if self.rounds % 2 == 1 {
            self.last += 1;
            insert(connection, self.last, &[3]).await;
        }
        let newcomer = Member::newcomer(&self.servers, self.rounds);
        newcomer.await_position().await;
        self.last += 1;
        // The commit points into the middle of a write, or to its end.
        insert(connection, self.last, if self.rounds % 4 == 2 { &[5, 7, 3] } else { &[3, 5, 7] }).await;
        insert(connection, self.last, &[9; 20]).await;
        let wal_end = wal_position(connection, "wal_end").await;
        self.returning = Member::returning(&self.servers);
        // The segment ages during the fault.
        repeat(connection, "FLUSH DATABASE quiet").await;
        self.unread = Some(Unread { newcomer, first, wal_end });
    }

    /// The leader deletes now, because records that a fault keeps it from checking would count as a gap. The followers
    /// delete during the next fault.
    async fn expire(&self, connection: &Connection, mut unread: Unread) {
        self.catch_up(&mut unread).await;
        set_retention(connection, 1).await;
        wait_for("the hidden rows expire", || async {
            repeat(connection, "TRIM DATABASE quiet WAL").await;
            let has_expired = wal_position(connection, "wal_first").await >= unread.wal_end;
            if !has_expired {
                // A new leader may have them in its open segment.
                repeat(connection, "FLUSH DATABASE quiet").await;
            }
            has_expired
        })
        .await;
    }

    async fn catch_up(&self, unread: &mut Unread) {
        let newcomer = &mut unread.newcomer;
        newcomer.progress.lock().is_busy = false;
        self.returning.await_commit(unread.first..=self.last).await;
        newcomer.await_commit(self.last..=self.last).await;
        newcomer.stop().await;
    }
}

/// Writes a row with the number `n` for each value of `v`, in one statement.
async fn insert(connection: &Connection, n: i64, values: &[i32]) {
    let rows = values.iter().zip(START_MS + 100 * n..).map(|(v, time)| format!(" ({time}, {n}, {v})"));
    repeat(connection, &format!("INSERT INTO quiet.t VALUES{}", String::from_iter(rows))).await;
}

async fn set_retention(connection: &Connection, seconds: u32) {
    let alter = format!("ALTER DATABASE quiet WAL_RETENTION_PERIOD {seconds}");
    let current = "SELECT `wal_retention_period` FROM information_schema.ins_databases WHERE name = 'quiet'";
    // An ALTER that changes nothing may fail.
    wait_for(&alter, || async {
        sql_refusal(connection, &alter).await.is_none()
            || column::<i64>(connection, current).await == [i64::from(seconds)]
    })
    .await;
}

/// `wal_first` or `wal_end` of the leader. Both are NULL during an election.
async fn wal_position(connection: &Connection, name: &str) -> i64 {
    let sql = format!("SELECT {name} FROM information_schema.ins_vgroups WHERE db_name = 'quiet'");
    let started = Instant::now();
    loop {
        if let [Some(version)] = column::<Option<i64>>(connection, &sql).await[..] {
            return version;
        }
        assert!(started.elapsed() < PATIENCE, "the quiet database has no leader");
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// The only member of its group. Dropping it tells it to close.
struct Member {
    group: String,
    progress: Arc<Mutex<Progress>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Progress {
    numbers: BTreeSet<i64>,
    /// Whether it has reached the partition's end since its last message.
    is_at_end: bool,
    has_uncommitted: bool,
    last_error: String,
    /// A busy member stops polling once it is at the end.
    is_busy: bool,
    should_stop: bool,
}

impl Member {
    /// It is static, so that it never waits for the session of its predecessor.
    fn returning(servers: &str) -> Self {
        let mut config = kafka::config(servers);
        config.set("group.instance.id", "only");
        Self::start(config, "returning".to_owned(), Progress::default())
    }

    fn newcomer(servers: &str, round: u32) -> Self {
        let progress = Progress { is_busy: true, ..Progress::default() };
        Self::start(kafka::config(servers), format!("newcomer{round}"), progress)
    }

    fn start(mut config: ClientConfig, group: String, progress: Progress) -> Self {
        for (name, value) in SETTINGS.into_iter().chain([("group.id", group.as_str())]) {
            config.set(name, value);
        }
        let consumer: BaseConsumer = config.create().unwrap();
        let progress = Arc::new(Mutex::new(progress));
        let shared = Arc::clone(&progress);
        Self { group, progress, thread: Some(std::thread::spawn(move || consume(&consumer, &shared))) }
    }

    /// A client applies `latest` a moment after its assignment.
    async fn await_position(&self) {
        self.wait("a position", |progress| progress.is_at_end).await;
    }

    /// Waits for the end too, because a repeated write can arrive twice.
    async fn await_commit(&self, numbers: RangeInclusive<i64>) {
        self.wait(&format!("the rows {numbers:?}"), |progress| {
            numbers.clone().all(|n| progress.numbers.contains(&n))
                && progress.is_at_end
                && !progress.has_uncommitted
        })
        .await;
    }

    async fn stop(&mut self) {
        self.progress.lock().should_stop = true;
        let Some(thread) = self.thread.take() else { return };
        self.wait("an end", |_| thread.is_finished()).await;
        thread.join().expect("a member does not panic");
    }

    async fn wait(&self, what: &str, done: impl Fn(&Progress) -> bool) {
        let started = Instant::now();
        while !done(&self.progress.lock()) {
            let group = &self.group;
            assert!(started.elapsed() < PATIENCE, "{group} has not got {what}: {:?}", self.progress.lock());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.progress.lock().should_stop = true;
    }
}

fn consume(consumer: &BaseConsumer, progress: &Mutex<Progress>) {
    consumer.subscribe(&[TOPIC]).unwrap();
    let mut next_offset = None;
    while !progress.lock().should_stop {
        if matches!(*progress.lock(), Progress { is_busy: true, is_at_end: true, .. }) {
            std::thread::sleep(POLL_PERIOD);
            continue;
        }
        match consumer.poll(POLL_PERIOD) {
            Some(Ok(message)) => {
                let value: serde_json::Value = serde_json::from_slice(message.payload().unwrap()).unwrap();
                next_offset = Some(message.offset() + 1);
                let mut progress = progress.lock();
                progress.numbers.insert(value["n"].as_i64().unwrap());
                (progress.is_at_end, progress.has_uncommitted) = (false, true);
            }
            Some(Err(KafkaError::PartitionEOF(_))) => progress.lock().is_at_end = true,
            Some(Err(error)) => progress.lock().last_error = error.to_string(),
            None => {}
        }
        let due = next_offset.filter(|_| progress.lock().has_uncommitted);
        match due.map(|offset| commit(consumer, offset)) {
            Some(Ok(())) => progress.lock().has_uncommitted = false,
            Some(Err(error)) => progress.lock().last_error = error.to_string(),
            None => {}
        }
    }
    // Applications commit the same number again when they close.
    if let Some(Err(error)) = next_offset.map(|offset| commit(consumer, offset)) {
        progress.lock().last_error = error.to_string();
    }
}

fn commit(consumer: &BaseConsumer, offset: i64) -> KafkaResult<()> {
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(TOPIC, 0, Offset::Offset(offset))?;
    consumer.commit(&offsets, CommitMode::Sync)
}
