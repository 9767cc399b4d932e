//! The owner of the sessions in one vgroup. It acts while this node leads that vgroup.
//!
//! One task loads the ledger, applies batches in order and writes their rows. Its writes are bound to its Raft term, so a
//! former leader cannot change what the next one has loaded. Reads and watches use the ledger beside that task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use engine::service::CheckedStable;
use futures::future::join_all;
use metrics::counter;
use mnode::{MqttSession, MqttSessionId, MqttSessions};
use model::{Clock as _, Code, Error, Result, TableUid, VgroupId};
use parking_lot::Mutex;
use rand::RngExt as _;
use routing::PendingWrite;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use vnode::{Ack, ChangeAttempt, WriteId};

use super::format::{PayloadCopies, PayloadId};
use super::ledger::{Counts, Ledger, Now};
use super::node::Node;
use super::payload_table;
use super::protocol::{
    Answers, Batch, Blob, Closed, News, Page, Publication, Read, SessionStatus, Since, WATCH_TIMEOUT, Watch,
};
use super::queue::{Limits, Reading};
use super::spans::FinishedRows;
use super::table::{self, Stored, locate, vgroup_of};

/// The requests that can wait, which is also the most in one round. Further callers wait for room.
const JOBS_MAX: usize = 64;
const SCANS_MAX: usize = 4;
/// The most sessions that expire, or whose tables are dropped, in one step.
const ENDS_MAX: usize = 4_096;
/// Each connect is a write of one row, which takes more than a KiB of the memtable. So the vnode is flushed after this
/// many new sessions, long before its buffer is full.
const OPENED_PER_FLUSH: u64 = 1_024;
const LOAD_PAUSE_MAX: Duration = Duration::from_secs(1);
const LOG_PERIOD: Duration = Duration::from_mins(1);

/// Its task ends when it is dropped.
pub(super) struct Owner {
    shared: Arc<Shared>,
    jobs: mpsc::Sender<Job>,
    scans: Semaphore,
}

struct Shared {
    node: Arc<Node>,
    vgroup: VgroupId,
    /// Only the task sets and clears it.
    loaded: Mutex<Option<Loaded>>,
    /// Notified when there may be news for a watch.
    news: Notify,
    opened_since_flush: AtomicU64,
}

struct Loaded {
    /// Counts the task's loads. After a failed write, it loads again under the same [`Leadership`].
    number: u64,
    leadership: Leadership,
    table: CheckedStable,
    /// The snapshot that the ledger has followed.
    catalog: Arc<MqttSessions>,
    ledger: Ledger,
}

/// A ledger is valid for as long as this stays the same.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Leadership {
    stable: TableUid,
    term: u64,
}

type Change = (ChangeAttempt, Batch, Ack);

struct Job {
    /// Without a change, the round only confirms that this node leads.
    change: Option<Change>,
    answer: oneshot::Sender<Result<Answers>>,
}

impl Owner {
    pub fn start(node: Arc<Node>, vgroup: VgroupId) -> Self {
        let (loaded, news, opened_since_flush) = Default::default();
        let shared = Arc::new(Shared { node, vgroup, loaded, news, opened_since_flush });
        let (jobs, receiver) = mpsc::channel(JOBS_MAX);
        let last_write = WriteId { producer: rand::rng().random(), sequence: 0 };
        tokio::spawn(
            Task {
                shared: Arc::clone(&shared),
                last_write,
                loads: 0,
                next_load: Instant::now(),
                full_queue_log: model::LogLimit::new(1, LOG_PERIOD),
            }
            .run(receiver),
        );
        Self { shared, jobs, scans: Semaphore::new(SCANS_MAX) }
    }

    /// Applies a batch once, however often it is sent, and answers when it is written.
    pub async fn change(&self, attempt: ChangeAttempt, batch: Batch, ack: Ack) -> Result<Answers> {
        self.shared.node.engine.cache().await_mqtt_sessions(batch.catalog).await?;
        if batch.publications.iter().any(Publication::is_worth_sharing) {
            // The sender may just have created `_mqtt.payloads`.
            Box::pin(self.shared.node.engine.cache().admit()).await?;
        }
        self.submit(Some((attempt, batch, ack))).await
    }

    pub async fn read(&self, read: &Read) -> Result<Result<Page, Closed>> {
        let begin = |loaded: &mut Loaded| {
            let reading = loaded.ledger.read(read)?;
            Ok::<_, Closed>((reading, loaded.leadership, Arc::clone(&loaded.table.stable)))
        };
        let (reading, leadership, stable) = match self.shared.with(begin) {
            Ok(Ok(begun)) => begun,
            // A ledger may be out of date, so only a confirmed one refuses.
            _ => match self.confirm().await.and_then(|()| self.shared.with(begin))? {
                Ok(begun) => begun,
                Err(closed) => return Ok(Err(closed)),
            },
        };
        let scan = match reading {
            Reading::Ready(page) => return Ok(Ok(page)),
            Reading::Scan(scan) => scan,
        };
        let _permit = self.scans.acquire().await.map_err(Error::internal)?;
        let (engine, vgroup) = (&self.shared.node.engine, self.shared.vgroup);
        let rows = table::read(engine, &stable, vgroup, read.session, scan.clone()).await?;
        let finish = |loaded: &mut Loaded| {
            (loaded.leadership == leadership).then(|| loaded.ledger.finish_scan(read, &scan, rows))
        };
        self.shared.with(finish)?.ok_or_else(|| Error::not_leader(vgroup.0, None))
    }

    pub async fn read_payload(&self, id: PayloadId) -> Result<Option<Blob>> {
        let _permit = self.scans.acquire().await.map_err(Error::internal)?;
        Ok(payload_table::read(&self.shared.node.engine, self.shared.vgroup, id).await?.map(Blob))
    }

    /// Those of the payloads that no session of this vgroup will ever need again.
    pub async fn keep_unneeded(&self, mut payloads: Vec<PayloadCopies>) -> Result<Vec<PayloadCopies>> {
        self.confirm().await?;
        let number = self.shared.with(|loaded| {
            payloads.retain(|listed| !loaded.ledger.needs(listed));
            loaded.number
        })?;
        self.confirm_written(number, payloads).await
    }

    /// Rows that no session will ever need again. The caller deletes them, and calls [`Self::note_deleted`].
    pub async fn finished_rows(
        &self,
        bytes_min: u64,
        count_max: usize,
    ) -> Result<Vec<(MqttSessionId, FinishedRows)>> {
        let (number, rows) =
            self.shared.with(|loaded| (loaded.number, loaded.ledger.finished_rows(bytes_min, count_max)))?;
        self.confirm_written(number, rows).await
    }

    pub fn note_deleted(&self, id: MqttSessionId, rows: &FinishedRows) -> Result<()> {
        self.shared.with(|loaded| loaded.ledger.note_deleted(id, rows))
    }

    pub async fn watch(&self, Watch { process, since }: Watch) -> Result<News> {
        let shared = &self.shared;
        let cursor = match since {
            Since::Cursor(cursor) => cursor,
            Since::Start(roster) => {
                self.confirm().await?;
                let now_ns = shared.node.engine.clock().now_ns();
                let cursor = shared.with(|loaded| loaded.ledger.start_watch(process, &roster, now_ns))?;
                shared.news.notify_waiters();
                cursor
            }
        };
        let wait = async {
            loop {
                let notified = shared.news.notified();
                let news = shared.with(|loaded| loaded.ledger.take_news(process, cursor));
                if let Some(news) = news.unwrap_or(Some(News::Restart)) {
                    return news;
                }
                notified.await;
            }
        };
        tokio::select! {
            news = timeout(WATCH_TIMEOUT, wait) => match news {
                Ok(news) => Ok(news),
                Err(_) => self.confirm().await.map(|()| News::Events { cursor, events: Vec::new() }),
            },
            () = shared.node.engine.shutting_down() => Err(Error::of(Code::ShuttingDown)),
        }
    }

    pub async fn describe(&self) -> Result<Vec<(MqttSessionId, SessionStatus)>> {
        self.confirm().await?;
        self.shared.with(|loaded| loaded.ledger.describe())
    }

    /// Whether this node leads the vgroup, as far as it knows.
    pub fn is_led(&self) -> bool {
        let engine = &self.shared.node.engine;
        engine.cluster().leader(self.shared.vgroup.0) == Some(engine.cluster().id())
    }

    /// Lets one [tick](super::watchers::TICK) pass. Returns the number of queued messages.
    pub fn tick(&self, table: &CheckedStable) -> u64 {
        let engine = &self.shared.node.engine;
        let is_led = self.is_led();
        let ticked = self.shared.with(|loaded| {
            loaded.ledger.tick(engine.clock().now_ns());
            let is_current = is_led && loaded.leadership.stable == table.stable.uid;
            (loaded.ledger.pending(), !is_current || loaded.ledger.has_work())
        });
        let (pending, needs_round) = ticked.unwrap_or((0, is_led));
        if needs_round {
            self.wake();
        }
        pending
    }

    /// Notices the sessions that have begun or ended.
    pub fn follow_catalog(&self) {
        let (catalog, vgroup) = (self.shared.node.engine.cache().mqtt_sessions(), self.shared.vgroup);
        let follow = |loaded: &mut Loaded| {
            loaded.follow(catalog, vgroup);
            !loaded.ledger.ended.is_empty()
        };
        if self.shared.with(follow).unwrap_or(false) {
            self.wake();
        }
    }

    /// Some sessions that have expired. They no longer resume. The caller ends them, and calls [`Self::remove`].
    pub async fn expired(&self, now_ns: i64) -> Result<Vec<MqttSessionId>> {
        let expire = |loaded: &mut Loaded| (loaded.leadership, loaded.ledger.expire(now_ns, ENDS_MAX));
        let (leadership, ids) = self.shared.with(expire)?;
        if ids.is_empty() {
            return Ok(ids);
        }
        // They may have resumed under another leader.
        self.confirm().await?;
        self.shared.with(|loaded| if loaded.leadership == leadership { ids } else { Vec::new() })
    }

    /// Forgets sessions and drops their tables. After a restore, the catalog may never have had them.
    pub fn remove(&self, ids: &[MqttSessionId]) {
        if self.shared.with(|loaded| ids.iter().for_each(|id| loaded.ledger.remove(*id))).is_ok() {
            self.wake();
        }
    }

    /// Whether the vnode should be flushed now.
    pub fn take_flush(&self) -> bool {
        let reset = |opened: u64| (opened >= OPENED_PER_FLUSH).then_some(0);
        self.shared.opened_since_flush.try_update(Ordering::Relaxed, Ordering::Relaxed, reset).is_ok()
    }

    /// Makes the task run a round.
    pub fn wake(&self) {
        // If the queue is full, a round follows anyway.
        let _ = self.jobs.try_send(Job { change: None, answer: oneshot::channel().0 });
    }

    /// Checks that this node leads, and loads the ledger unless it is current.
    async fn confirm(&self) -> Result<()> {
        self.submit(None).await.map(drop)
    }

    /// Returns `found` once the ledger's changes are written, or nothing if the ledger of load `number` was replaced. That
    /// ledger may have been stale, or ahead of a write that failed.
    async fn confirm_written<T>(&self, number: u64, found: Vec<T>) -> Result<Vec<T>> {
        if found.is_empty() {
            return Ok(found);
        }
        self.confirm().await?;
        self.shared.with(|loaded| if loaded.number == number { found } else { Vec::new() })
    }

    async fn submit(&self, change: Option<Change>) -> Result<Answers> {
        let (answer, answered) = oneshot::channel();
        self.jobs.send(Job { change, answer }).await.map_err(|_| Error::of(Code::ShuttingDown))?;
        answered.await.map_err(|_| Error::of(Code::ShuttingDown))?
    }
}

impl Shared {
    fn with<T>(&self, work: impl FnOnce(&mut Loaded) -> T) -> Result<T> {
        self.loaded.lock().as_mut().map(work).ok_or_else(|| Error::not_leader(self.vgroup.0, None))
    }

    fn replace(&self, loaded: Option<Loaded>) {
        let previous = std::mem::replace(&mut *self.loaded.lock(), loaded);
        self.news.notify_waiters();
        drop(previous);
    }
}

impl Loaded {
    fn follow(&mut self, catalog: Arc<MqttSessions>, vgroup: VgroupId) {
        if catalog.version() <= self.catalog.version() {
            return;
        }
        let (ledger, layout) = (&mut self.ledger, &self.table.database);
        let is_here =
            |session: &MqttSession| vgroup_of(layout, session.id).is_ok_and(|found| found == vgroup);
        catalog.diff(&self.catalog, &mut |before, after| match (before, after) {
            (None, Some(session)) if is_here(session) => ledger.add(session.id, session.created_ms),
            (Some(session), None) => ledger.remove(session.id),
            _ => {}
        });
        self.catalog = catalog;
    }
}

struct Task {
    shared: Arc<Shared>,
    /// The last id for writes that belong to no batch.
    last_write: WriteId,
    loads: u64,
    /// While every write fails, as on a full disk, loading takes at most a fifth of the time.
    next_load: Instant,
    full_queue_log: model::LogLimit,
}

impl Task {
    async fn run(mut self, mut receiver: mpsc::Receiver<Job>) {
        let mut jobs = Vec::new();
        while receiver.recv_many(&mut jobs, JOBS_MAX).await > 0 {
            let (changes, senders): (Vec<_>, Vec<_>) =
                jobs.drain(..).map(|job| (job.change, job.answer)).unzip();
            let answers = Box::pin(self.round(changes)).await.unwrap_or_else(|error| {
                // Memory may differ from the tables.
                self.shared.replace(None);
                Vec::from_iter(senders.iter().map(|_| Err(error.clone())))
            });
            senders.into_iter().zip(answers).for_each(|(sender, answer)| drop(sender.send(answer)));
            self.shared.news.notify_waiters();
            Box::pin(self.drop_tables()).await;
        }
    }

    async fn round(&mut self, changes: Vec<Option<Change>>) -> Result<Vec<Result<Answers>>> {
        let (term, mut writes) = (self.load().await?, Vec::new());
        let answers = self.apply_all(term, changes, &mut writes).await;
        // Also after a failure, so that the next load finds no write in flight.
        join_all(writes).await.into_iter().try_for_each(|outcome| outcome.map(drop))?;
        let answers = answers?;
        let counts = self.shared.with(|loaded| {
            loaded.ledger.commit();
            std::mem::take(&mut loaded.ledger.counts)
        })?;
        self.report(counts);
        Ok(answers)
    }

    /// Confirms that this node leads, and loads the ledger unless it is still valid. Returns the term.
    async fn load(&mut self) -> Result<u64> {
        let (node, vgroup) = (&self.shared.node, self.shared.vgroup);
        let (term, table) = (node.leaders.confirm(vgroup).await?, locate(&node.engine)?);
        let (leadership, catalog) =
            (Leadership { stable: table.stable.uid, term }, node.engine.cache().mqtt_sessions());
        if self.shared.with(|loaded| loaded.leadership == leadership).unwrap_or(false) {
            return self.shared.with(|loaded| loaded.follow(catalog, vgroup)).map(|()| term);
        }
        sleep_until(self.next_load).await;
        let started = Instant::now();
        let Stored { mut tables, mut states } = table::load(&node.engine, &table.stable, vgroup).await?;
        tables.retain(|id| catalog.has_ended(*id));
        states.retain(|(id, _)| !catalog.has_ended(*id));
        let mut ledger = Ledger::new(states, rand::rng().random());
        ledger.ended = tables;
        if !node.engine.is_clustered() {
            ledger.keep_only(node.process, node.engine.clock().now_ns());
        }
        self.loads += 1;
        let mut loaded = Loaded { number: self.loads, leadership, table, catalog: Arc::default(), ledger };
        loaded.follow(catalog, vgroup);
        self.shared.replace(Some(loaded));
        self.next_load = Instant::now() + (4 * started.elapsed()).min(LOAD_PAUSE_MAX);
        Ok(term)
    }

    /// An inner error refuses one batch, and has changed nothing.
    async fn apply_all(
        &mut self,
        term: u64,
        changes: Vec<Option<Change>>,
        writes: &mut Vec<PendingWrite>,
    ) -> Result<Vec<Result<Answers>>> {
        let mut answers = Vec::with_capacity(changes.len());
        for change in changes {
            let Some((attempt, batch, ack)) = change else {
                answers.push(Ok(Vec::new()));
                continue;
            };
            let (engine, vgroup) = (&self.shared.node.engine, self.shared.vgroup);
            let admitted = self.admit(attempt).await.and_then(|is_written| {
                payload_table::assign_ids(engine, vgroup, &batch.publications).map(|ids| (is_written, ids))
            });
            let (is_written, shared) = match admitted {
                Ok(admitted) => admitted,
                Err(error) => {
                    answers.push(Err(error));
                    continue;
                }
            };
            answers.push(Ok(self.apply(&batch, &shared, is_written)?));
            writes.extend(self.write(term, (!is_written).then_some(attempt.id), ack).await?);
        }
        writes.extend(self.write(term, None, self.shared.node.earliest_ack()?).await?);
        Ok(answers)
    }

    /// Whether an earlier attempt has written the batch. The vnode remembers that through failovers and splits.
    async fn admit(&self, attempt: ChangeAttempt) -> Result<bool> {
        let written = self.shared.node.leaders.admit(self.shared.vgroup, attempt).await?;
        if written.iter().any(|sequence| *sequence != attempt.id.sequence) {
            return Err(Error::text(Code::OutcomeUnknown, "a change of MQTT sessions arrived out of order"));
        }
        Ok(!written.is_empty())
    }

    fn apply(&self, batch: &Batch, shared: &BTreeMap<usize, PayloadId>, is_written: bool) -> Result<Answers> {
        let clock = self.shared.node.engine.clock();
        // Deletion runs late after a short downtime, but a session that has expired during it must not resume.
        let hiding_ns = clock.hiding_now_ns();
        let now = Now { ns: clock.now_ns(), expiry_ns: clock.expiry_now_ns().and(Some(hiding_ns)) };
        self.shared.with(|Loaded { ledger, .. }| -> Result<Answers> {
            let answers =
                Vec::from_iter(batch.operations.iter().map(|operation| ledger.apply(operation, now)));
            if !is_written {
                let limits = Limits { messages: batch.queue_max, bytes: batch.queue_bytes_max };
                ledger.publish(&batch.publications, shared, limits, now.ns)?;
            }
            Ok(answers)
        })?
    }

    /// Queues all that has changed as one write.
    async fn write(&mut self, term: u64, id: Option<WriteId>, ack: Ack) -> Result<Option<PendingWrite>> {
        let (changes, stable, catalog) = self.shared.with(|loaded| {
            (loaded.ledger.take_changes(), Arc::clone(&loaded.table.stable), Arc::clone(&loaded.catalog))
        })?;
        let now_ns = self.shared.node.engine.clock().now_ns();
        let Some(mut request) = table::write_of(&stable, &catalog, &changes, now_ns)? else {
            return Ok(None);
        };
        request.ack = ack;
        if !changes.payloads.is_empty() {
            request.blocks.extend(payload_table::blocks_of(&self.shared.node.engine, &changes.payloads)?);
        }
        self.last_write.sequence += 1;
        let (id, Shared { node, vgroup, .. }) = (id.unwrap_or(self.last_write), &*self.shared);
        node.leaders.begin_write_in(*vgroup, term, id, &request).await.map(Some)
    }

    /// Runs between rounds, so that no write can create a table again.
    async fn drop_tables(&self) {
        let ids = self.shared.with(|loaded| {
            let ended = &mut loaded.ledger.ended;
            ended.split_off(ended.len().saturating_sub(ENDS_MAX))
        });
        let Some(ids) = ids.ok().filter(|ids| !ids.is_empty()) else { return };
        let (vgroup, names) =
            (self.shared.vgroup, Vec::from_iter(ids.iter().copied().map(table::table_name)));
        if let Err(error) = table::drop_tables(&self.shared.node.engine, vgroup, names).await {
            tracing::debug!(%vgroup, %error, "cannot drop the tables of ended MQTT sessions, will retry");
            let _ = self.shared.with(|loaded| loaded.ledger.ended.extend(ids));
        }
    }

    fn report(&mut self, Counts { opened, queued, dropped, last_full, missing }: Counts) {
        self.shared.opened_since_flush.fetch_add(opened, Ordering::Relaxed);
        if queued > 0 {
            counter!("tidemark_mqtt_session_messages_total").increment(queued);
        }
        if missing > 0 {
            counter!("tidemark_mqtt_dropped_total", "reason" => "expired").increment(missing);
        }
        let Some(id) = last_full else { return };
        counter!("tidemark_mqtt_dropped_total", "reason" => "session_queue_full").increment(dropped);
        if self.full_queue_log.allows(Instant::now().into_std()) {
            let catalog = self.shared.node.engine.cache().mqtt_sessions();
            let client = catalog.get(id).map_or("", |session| &*session.key.client_id);
            tracing::warn!(
                client,
                dropped,
                "MQTT session is at session_queue_max or session_queue_bytes_max, dropping its oldest messages"
            );
        }
    }
}
