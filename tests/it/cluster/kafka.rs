//! A group of librdkafka consumers on the Kafka port, which reads the workload's topic into its history.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::message::BorrowedMessage;
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

use super::history::{Event, Row};
use super::workload::{Shared, TOPIC};
use crate::support::PATIENCE;

pub const GROUP: &str = "kafka";
const MEMBERS: usize = 2;
/// How long a member reads between two commits.
const COMMIT_PERIOD: Duration = Duration::from_millis(400);
const SETTINGS: [(&str, &str); 11] = [
    ("security.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism", "PLAIN"),
    ("sasl.username", "root"),
    ("sasl.password", "taosdata"),
    ("enable.auto.commit", "false"),
    ("check.crcs", "true"),
    // The rest shortens the waits after a fault or a split.
    ("heartbeat.interval.ms", "300"),
    ("socket.timeout.ms", "10000"),
    ("reconnect.backoff.max.ms", "500"),
    ("coordinator.query.interval.ms", "1000"),
    ("topic.metadata.refresh.interval.ms", "1000"),
];

/// The settings that all members in the chaos test share.
pub fn config(servers: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    for (name, value) in SETTINGS.into_iter().chain([("bootstrap.servers", servers)]) {
        config.set(name, value);
    }
    config
}

/// Dropping it tells the members to leave.
pub struct KafkaGroup {
    progress: Arc<Progress>,
    members: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Progress {
    rows: Mutex<BTreeSet<Row>>,
    last_error: Mutex<String>,
    stop: AtomicBool,
}

struct Member {
    consumer: BaseConsumer,
    shared: Arc<Shared>,
    progress: Arc<Progress>,
}

impl KafkaGroup {
    pub fn start(servers: &str, shared: &Arc<Shared>) -> Self {
        let mut config = config(servers);
        config.set("group.id", GROUP).set("auto.offset.reset", "earliest").set("session.timeout.ms", "6000");
        let progress = Arc::new(Progress::default());
        let members = Vec::from_iter((0..MEMBERS).map(|_| {
            let (shared, progress) = (Arc::clone(shared), Arc::clone(&progress));
            let member = Member { consumer: config.create().unwrap(), shared, progress };
            std::thread::spawn(move || member.run())
        }));
        Self { progress, members }
    }

    /// Waits until the group has got these rows.
    pub async fn await_rows(&self, mut rows: Vec<Row>) {
        let started = Instant::now();
        loop {
            rows.retain(|row| !self.progress.rows.lock().contains(row));
            let Some(first) = rows.first() else { return };
            assert!(
                started.elapsed() < PATIENCE,
                "the Kafka group lacks {} rows, such as {first:?}; last error: {}",
                rows.len(),
                self.progress.last_error.lock()
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub async fn stop(mut self) {
        let members = std::mem::take(&mut self.members);
        drop(self);
        let join = || members.into_iter().for_each(|member| member.join().expect("a member does not panic"));
        tokio::task::spawn_blocking(join).await.unwrap();
    }
}

impl Drop for KafkaGroup {
    fn drop(&mut self) {
        self.progress.stop.store(true, Ordering::Relaxed);
    }
}

impl Member {
    fn run(self) {
        self.consumer.subscribe(&[TOPIC]).unwrap();
        while !self.progress.stop.load(Ordering::Relaxed) {
            let started = Instant::now();
            while let Some(left) = COMMIT_PERIOD.checked_sub(started.elapsed()) {
                match self.consumer.poll(left) {
                    Some(Ok(message)) => self.record(&message),
                    Some(Err(error)) => *self.progress.last_error.lock() = error.to_string(),
                    None => {}
                }
            }
            self.read_offsets();
            self.commit();
        }
    }

    fn record(&self, message: &BorrowedMessage<'_>) {
        let value: serde_json::Value = serde_json::from_slice(message.payload().unwrap()).unwrap();
        let row = (value["t"].as_u64().unwrap() as u32, value["n"].as_u64().unwrap() as u32);
        self.shared.push(Event::Fetched { partition: message.partition(), offset: message.offset(), row });
        self.progress.rows.lock().insert(row);
    }

    fn read_offsets(&self) {
        let began = self.shared.event_count();
        let Ok(committed) = self.consumer.committed(COMMIT_PERIOD) else { return };
        for part in committed.elements().iter().filter(|part| part.error().is_ok()) {
            let offset = if let Offset::Offset(next) = part.offset() { next } else { -1 };
            let partition = (GROUP.to_owned(), part.partition() as u32);
            self.shared.push(Event::OffsetRead { partition, offset, began });
        }
    }

    /// One partition at a time, because a commit of several also succeeds if only some were stored.
    fn commit(&self) {
        for part in self.consumer.position().unwrap().elements() {
            let Offset::Offset(offset) = part.offset() else { continue };
            let mut one = TopicPartitionList::new();
            one.add_partition_offset(TOPIC, part.partition(), part.offset()).unwrap();
            if let Err(error) = self.consumer.commit(&one, CommitMode::Sync) {
                *self.progress.last_error.lock() = error.to_string();
                return;
            }
            self.shared
                .push(Event::Committed { partition: (GROUP.to_owned(), part.partition() as u32), offset });
        }
    }
}
