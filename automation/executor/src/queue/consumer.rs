//! The managed consumer of one revision of a queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures::channel::oneshot;
use model::rules::POST_TELEMETRY;
use model::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::calls::Calls;
use super::messages::{Entry, Source, entries_of};
use super::runner::{Part, Runner};
use crate::events::dead_letter;
use crate::item::Splitter;
use crate::lifecycle::every;
use crate::managed::{Handler, Limits, Managed, Options, on_workers, start_versions};
use crate::pack::{GivenUp, Settled};
use crate::stop::Stop;
use crate::work::{Items, PartitionId, Work as _};

const LIMITS: Limits = Limits { pack_items_max: 8_192, pack_bytes_max: 16 << 20, is_whole_records: false };
/// The partitions that share one pack.
const PARTS_MAX: usize = 1_024;
/// The pause after the server has refused the subscription.
const RESTART_PAUSE: Duration = Duration::from_secs(2);

/// Consumes until stopped. Returns within `destroy_forced_ms` of the request.
pub(super) async fn run(runner: Arc<Runner>, stop: Stop) {
    let (shared, monitor) = (&runner.shared, &runner.monitor);
    let (settings, name) = (&shared.context.settings, &runner.queue.name);
    let consume_until_stopped = async {
        while let Err(error) = consume(&runner, &stop).await {
            tracing::warn!(queue = name, %error, "queue failed");
            monitor.set_problem(None, Some(error));
            if timeout(RESTART_PAUSE, stop.requested()).await.is_ok() {
                break;
            }
        }
    };
    let forced = async {
        stop.requested().await;
        sleep(Duration::from_millis(settings.integrations.destroy_forced_ms)).await;
    };
    let log = || monitor.log_counters(shared.active.get().as_ref().map(|version| &version.chains));
    tokio::select! {
        () = consume_until_stopped => {}
        () = forced => tracing::warn!(queue = name, "queue did not stop in time and was aborted"),
        () = every(settings.stats.print_interval_ms, log) => {}
    }
}

async fn consume(runner: &Arc<Runner>, stop: &Stop) -> Result<()> {
    let (shared, queue) = (&runner.shared, &runner.queue);
    let options = Options {
        group: queue.group(),
        client_id: shared.context.settings.service_id.clone(),
        session_timeout_ms: shared.context.settings.session_timeout_ms,
        topics: queue.topics(),
        start: start_versions(&queue.start),
        limits: LIMITS,
        burst_gap: Duration::ZERO,
        excluded_mark: if queue.settings.excludes_own { queue.mark } else { 0 },
    };
    let (parts, waiting) = mpsc::channel(PARTS_MAX);
    let handler = Processor {
        runner: Arc::clone(runner),
        log: queue.log(),
        splitter: Splitter::new(Vec::new(), false),
        calls: Mutex::default(),
        shared_pack: (!queue.settings.is_consumer_per_partition).then_some(parts),
    };
    let is_shared = handler.shared_pack.is_some();
    let managed = Arc::new(Managed { handler, options, workers: shared.workers.clone(), stop: stop.clone() });
    let shared_packs = run_shared_packs(Arc::clone(runner), waiting, stop.clone());
    tokio::select! {
        ended = managed.run(&*shared.context.host) => ended,
        Err(error) = on_workers(&shared.workers, shared_packs), if is_shared => Err(error),
    }
}

/// Runs one pack at a time, with the messages of all partitions that are waiting.
async fn run_shared_packs(runner: Arc<Runner>, mut waiting: mpsc::Receiver<Part>, stop: Stop) {
    let (calls, mut parts) = (Calls::new(Arc::clone(&runner.shared)), Vec::new());
    while waiting.recv_many(&mut parts, PARTS_MAX).await > 0 {
        let settled = runner.run(&parts, &calls, &stop).await;
        for (reply, settled) in parts.drain(..).filter_map(|part| part.reply).zip(settled) {
            // An error means that the partition has moved.
            let _ = reply.send(settled);
        }
    }
}

struct Processor {
    runner: Arc<Runner>,
    /// The topic of the queue's log.
    log: String,
    splitter: Splitter,
    /// Each partition has its own, so that an unavailable vgroup delays only those that write to it.
    calls: Mutex<BTreeMap<PartitionId, Calls>>,
    /// Set unless the queue has a consumer for each partition.
    shared_pack: Option<mpsc::Sender<Part>>,
}

#[async_trait]
impl Handler for Processor {
    type Item = Entry;

    fn items(&self, message: &client::Message) -> Items<Entry> {
        let source = if message.topic() == self.log {
            Source::Log
        } else {
            let binding = self.runner.queue.bindings.iter().find(|binding| binding.topic == message.topic());
            Source::Topic(binding.map_or(POST_TELEMETRY, |binding| &binding.kind).into())
        };
        entries_of(&self.splitter, message, &source)
    }

    async fn settle(&self, partition: &PartitionId, entries: &Arc<Vec<Entry>>, stop: &Stop) -> Settled {
        let part = Part { id: partition.clone(), entries: Arc::clone(entries), reply: None };
        let settled = if let Some(shared_pack) = &self.shared_pack {
            let (reply, replied) = oneshot::channel();
            // An error drops `reply`.
            let _ = shared_pack.send(Part { reply: Some(reply), ..part }).await;
            replied.await.ok()
        } else {
            let new = || Calls::new(Arc::clone(&self.runner.shared));
            let calls = self.calls.lock().entry(partition.clone()).or_insert_with(new).clone();
            self.runner.run(&[part], &calls, stop).await.pop()
        };
        settled.unwrap_or(Settled {
            given_up: Vec::new(),
            first_unsettled: Some(0),
            delivered_later: Vec::new(),
            problem: None,
        })
    }

    async fn dead_letters(&self, partition: &PartitionId, letters: &[(Entry, GivenUp)]) -> Result<()> {
        let event = |(entry, given_up): &(Entry, GivenUp)| {
            let body = entry.for_retry(given_up).and_then(|queued| queued.encode_up_to(usize::MAX)).ok();
            dead_letter(partition, entry.version(), given_up, entry.describe(), body)
        };
        let Runner { shared, monitor, .. } = &*self.runner;
        let recorded =
            shared.context.record(monitor.event_owner(), letters.iter().map(event).collect()).await;
        recorded.map_err(|error| error.about("recording dead letters"))
    }

    fn partition_started(&self) {
        self.runner.shared.assignment_epoch.fetch_add(1, Ordering::Relaxed);
    }

    fn set_assigned(&self, partitions: &mut dyn Iterator<Item = &PartitionId>) {
        self.runner.monitor.set_assigned(partitions);
    }

    fn backlog_lost(&self, error: Error) {
        self.runner.monitor.backlog_lost(error);
    }

    fn set_problem(&self, partition: Option<&PartitionId>, problem: Option<Error>) {
        self.runner.monitor.set_problem(partition, problem);
    }
}
