//! Recent samples of the ingest rate, resource use and consumer lag. Each node samples the whole cluster for itself.

mod lags;
mod rates;
mod timeline;

use std::collections::BTreeMap;
use std::time::Duration;

use engine::Engine;
use model::cold::ColdCollect as _;
use model::{Clock as _, DatabaseId, DnodeId};
use parking_lot::Mutex;
use routing::DnodeLoad;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::lags::Lags;
use self::rates::RateMeter;
use self::timeline::Timeline;
pub(super) use self::timeline::WINDOW_MS;

/// The time between samples while a page reads them.
const WATCHED_PERIOD: Duration = Duration::from_secs(2);
const IDLE_PERIOD: Duration = Duration::from_secs(30);
/// How long the short period lasts after a read.
const WATCH_TIMEOUT: Duration = Duration::from_secs(15);

/// The samples that this node has taken. They cover all users, so a page must filter them.
#[derive(Debug, Default)]
pub(crate) struct History {
    last_read: watch::Sender<Option<Instant>>,
    meter: Mutex<RateMeter>,
    loads: Mutex<Timeline<LoadSample>>,
    lags: Mutex<Lags>,
}

/// The nodes that answered at one time.
#[derive(Clone, Debug, Default)]
pub(super) struct LoadSample {
    /// Rows per second since the previous sample, for the databases that had any. `None` in the first sample.
    pub rates: Option<BTreeMap<DatabaseId, f64>>,
    pub nodes: BTreeMap<DnodeId, Usage>,
}

/// The resources that one node uses.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub data_bytes: u64,
    pub wal_bytes: u64,
    /// What counts against the budget.
    pub memory_bytes: u64,
    /// What the whole process holds, or `memory_bytes` where that is unknown.
    pub process_bytes: u64,
}

impl Usage {
    pub fn of(load: &DnodeLoad) -> Self {
        let memory_bytes = load.memory.storage_bytes.saturating_add(load.memory.query_bytes);
        Self {
            data_bytes: load.replicas.iter().map(|replica| replica.data_bytes).sum(),
            wal_bytes: load.replicas.iter().map(|replica| replica.wal_bytes).sum(),
            memory_bytes,
            process_bytes: load.process_bytes.unwrap_or(memory_bytes),
        }
    }
}

impl History {
    /// Takes samples, forever.
    pub async fn record(&self, engine: &Engine) {
        // Two loops, so that a slow mnode does not delay the ingest rate.
        tokio::join!(
            self.repeat(|| Box::pin(self.sample_loads(engine))),
            self.repeat(|| Box::pin(self.sample_lags(engine)))
        );
    }

    /// Takes a sample now if sampling is idle, and keeps the short period for a while. Every read does this.
    pub(super) fn watch(&self) {
        self.last_read.send_replace(Some(Instant::now()));
    }

    /// A group's lag in versions by Unix milliseconds, or NaN while a vgroup does not answer. The caller checks that
    /// the user may see the topic.
    pub(super) fn lag(&self, topic: &str, group: &str) -> Vec<(i64, f64)> {
        self.watch();
        self.lags.lock().points(topic, group)
    }

    /// Oldest first, by Unix milliseconds.
    pub(super) fn loads(&self) -> Vec<(i64, LoadSample)> {
        self.watch();
        self.loads.lock().to_vec()
    }

    async fn repeat<F: Future<Output = ()>>(&self, sample: impl Fn() -> F) {
        let (mut reads, start) = (self.last_read.subscribe(), Instant::now());
        loop {
            let last_read = *reads.borrow_and_update();
            if last_read.is_none_or(|time| time.elapsed() > WATCH_TIMEOUT) {
                // The period grows with the uptime, so that the charts of a new server have enough points.
                let wait = (start.elapsed() / 10).clamp(WATCHED_PERIOD, IDLE_PERIOD - WATCHED_PERIOD);
                let _ = timeout(wait, reads.changed()).await;
            }
            let started = Instant::now();
            sample().await;
            // Sampling takes at most half of the time, however many groups there are.
            let spent = started.elapsed();
            sleep(WATCHED_PERIOD.saturating_sub(spent).max(spent)).await;
        }
    }

    async fn sample_loads(&self, engine: &Engine) {
        let now_ms = now_ms(engine);
        let loads = engine.cluster().loads().await;
        let metadata = engine.metadata();
        let rates = self.meter.lock().update(&loads, |vgroup| {
            let database = &metadata.placement(vgroup)?.database;
            is_ingest(&database.name).then_some(database.id)
        });
        let nodes = loads.iter().map(|load| (load.dnode, Usage::of(load))).cold_collect();
        self.loads.lock().push(now_ms, LoadSample { rates, nodes });
    }

    async fn sample_lags(&self, engine: &Engine) {
        let now_ms = now_ms(engine);
        match engine.group_backlogs(None).await {
            Ok(groups) => self.lags.lock().record(now_ms, groups),
            Err(_) => self.lags.lock().record_unknown(now_ms),
        }
    }
}

/// The server's own events and the messages of queues must not look like arriving data. MQTT messages are data.
fn is_ingest(database: &str) -> bool {
    database == model::mqtt::DATABASE || !model::is_server_database(database)
}

fn now_ms(engine: &Engine) -> i64 {
    engine.clock().now_ns() / 1_000_000
}
