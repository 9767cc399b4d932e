//! The task of one database. It runs the queries one after another in order of creation, because one may read what an
//! earlier one writes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use change_tasks::{Restart, Signal, wait_until};
use engine::Engine;
use mnode::{ContinuousQuery, ContinuousStatus, ContinuousStatuses};
use model::{Backoff, Clock as _, Code, DatabaseId, Error, Result};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::progress::{Now, Progress, Step, note_error};
use super::statuses::Statuses;
use super::stored;
use super::timing::Timing;
use crate::context::Context;
use crate::into;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The least time between the starts of two rounds, as in InfluxDB.
const ROUND_NS: i64 = 1_000_000_000;
/// How long a round may go on at shutdown.
const FINISH_MAX: Duration = Duration::from_secs(1);
/// The runs of many databases are due at the same time, and would exhaust the query memory together.
const SLOTS: usize = 4;
/// A run that takes longer gives up its slot, so that slow queries cannot starve other databases.
const SLOT_MAX: Duration = Duration::from_secs(2);

/// What the tasks of all databases share while this node leads.
pub(super) struct Shared {
    pub engine: Arc<Engine>,
    pub statuses: Statuses,
    slots: Semaphore,
}

impl Shared {
    pub fn new(engine: &Arc<Engine>) -> Arc<Self> {
        Arc::new(Self {
            engine: Arc::clone(engine),
            statuses: Statuses::default(),
            slots: Semaphore::new(SLOTS),
        })
    }
}

/// Returns only after its signal has told it to.
pub(super) async fn run(shared: Arc<Shared>, database: DatabaseId, signal: Signal) {
    let mut restart = Restart::new(Backoff::new(BACKOFF_MIN..=BACKOFF_MAX, database.0.into()), BACKOFF_MAX);
    let attempt = || async { Runner::open(&shared, database).await?.run(&signal).await };
    while let Some(error) = restart.attempt(&signal, Box::pin(attempt())).await {
        tracing::debug!(%error, "the continuous queries of a database start again");
    }
}

struct Runner<'a> {
    shared: &'a Shared,
    database: DatabaseId,
    /// The stored statuses of the queries that are not loaded yet.
    stored: ContinuousStatuses,
    /// By id, which is the order of creation. `None` for a query that can never run.
    entries: BTreeMap<u64, Option<Entry>>,
    /// Where the clock's last jump has ended.
    jump_ns: Option<i64>,
}

struct Entry {
    query: Arc<ContinuousQuery>,
    progress: Progress,
    /// Whether it was created just now. Its first run then has that time, even if it waits for other queries.
    is_new: bool,
}

impl<'a> Runner<'a> {
    async fn open(shared: &'a Shared, database: DatabaseId) -> Result<Self> {
        let mnode = shared.engine.mnode();
        mnode.confirm_leadership().await?;
        let mut stored = mnode.continuous_statuses()?;
        let metadata = shared.engine.metadata();
        let own = metadata.continuous_queries().iter().filter(|query| query.database == database);
        let stored = own.filter_map(|query| stored.remove_entry(&query.id)).collect();
        Ok(Self { shared, database, stored, entries: BTreeMap::new(), jump_ns: None })
    }

    async fn run(mut self, signal: &Signal) -> Result<()> {
        let engine = &self.shared.engine;
        let (mut cache, mut pause) = (engine.cache().clone(), 0..0);
        while !signal.is_stopped() {
            cache.take_change();
            self.load().await?;
            let now = self.read_clock();
            let due = self.entries.values().flatten().map(|entry| entry.progress.due_ns(now.time_ns));
            let due_ns = due.min().unwrap_or(i64::MAX);
            let due_ns = if pause.contains(&now.time_ns) { due_ns.max(pause.end) } else { due_ns };
            if due_ns <= now.time_ns {
                pause = now.time_ns..now.time_ns.saturating_add(ROUND_NS);
                let finish_max = async {
                    signal.stopped().await;
                    sleep(FINISH_MAX).await;
                };
                tokio::select! {
                    biased;
                    () = finish_max => {}
                    result = self.round(now) => result?,
                }
                self.shared.statuses.request_store();
                continue;
            }
            tokio::select! {
                biased;
                () = signal.stopped() => {}
                Ok(()) = cache.changed() => {}
                () = wait_until(engine.clock(), due_ns) => {}
            }
        }
        Ok(())
    }

    /// Follows CREATE and DROP.
    async fn load(&mut self) -> Result<()> {
        let (shared, metadata) = (self.shared, self.shared.engine.metadata());
        let mut known = std::mem::take(&mut self.entries);
        for query in metadata.continuous_queries() {
            if query.database != self.database {
                continue;
            }
            let entry = match known.remove(&query.id) {
                Some(entry) => entry,
                None => Entry::load(shared, query, self.stored.remove(&query.id)).await?,
            };
            self.entries.insert(query.id, entry);
        }
        Ok(())
    }

    fn read_clock(&mut self) -> Now {
        let clock = self.shared.engine.clock();
        // Read first, so that the history has any jump before it.
        let mut time_ns = clock.now_ns();
        let jump_ns = clock.history().jumps.last().map(|jump| jump.to_ns);
        if std::mem::replace(&mut self.jump_ns, jump_ns) != jump_ns {
            time_ns = clock.now_ns();
            self.entries.values_mut().flatten().for_each(|entry| entry.progress.note_jump(time_ns));
        }
        Now { time_ns, is_trusted: clock.expiry_now_ns().is_some() }
    }

    /// Runs the queries that are due. All get the same time, so none reads an interval that an earlier one has yet to write.
    async fn round(&mut self, now: Now) -> Result<()> {
        // A leader that was frozen or cut off does not know yet that another node runs the queries.
        self.shared.engine.mnode().confirm_leadership().await?;
        for entry in self.entries.values_mut() {
            let Some(entry) = entry else { continue };
            if std::mem::take(&mut entry.is_new) {
                entry
                    .step(self.shared, Now { time_ns: entry.query.created_ns.min(now.time_ns), ..now })
                    .await;
            }
            entry.step(self.shared, now).await;
        }
        Ok(())
    }
}

impl Entry {
    async fn load(
        shared: &Shared,
        query: &Arc<ContinuousQuery>,
        status: Option<ContinuousStatus>,
    ) -> Result<Option<Self>> {
        let (engine, query) = (&shared.engine, Arc::clone(query));
        let text = query.text.clone();
        let timing = engine
            .on_query_thread(async move { Ok(stored::parse(&text).and_then(|parsed| Timing::of(&parsed))) });
        let is_new = status.is_none() && query.created_ns >= engine.started_ns();
        let mut status = status.unwrap_or_default();
        match timing.await? {
            Ok(timing) => {
                Ok(Some(Self { progress: Progress::new(timing, query.created_ns, status), query, is_new }))
            }
            Err(error) => {
                warn_of_failure(engine, &query, &error);
                note_error(&mut status, engine.clock().now_ns(), &error);
                shared.statuses.set(query.id, &status);
                shared.statuses.request_store();
                Ok(None)
            }
        }
    }

    async fn step(&mut self, shared: &Shared, now: Now) {
        let (engine, query, progress) = (&shared.engine, &self.query, &mut self.progress);
        let Some(step) = progress.step(now) else { return };
        let before = progress.status.clone();
        let error = match step {
            // It is due again in every round.
            Step::Fail(_) if before.is_failing && before.last_error_ns <= Some(now.time_ns) => return,
            Step::Fail(error) => {
                note_error(&mut progress.status, now.time_ns, &error);
                Some(error)
            }
            Step::Compute(range) => {
                let written =
                    if range.is_empty() { None } else { Some(compute(shared, query, &range).await) };
                progress.finish(now, &range, written.as_ref());
                written.and_then(Result::err)
            }
        };
        let status = &progress.status;
        let missed_until = |status: &ContinuousStatus| status.missed.last().map(|range| range.end_ns);
        match error {
            Some(error) if !before.is_failing => warn_of_failure(engine, query, &error),
            None if missed_until(status) > missed_until(&before) => tracing::warn!(
                database = database_name(engine, query),
                query = query.name,
                "a continuous query has missed intervals, see SHOW CONTINUOUS QUERIES STATUS"
            ),
            _ => {}
        }
        shared.statuses.set(query.id, status);
    }
}

async fn compute(shared: &Shared, query: &Arc<ContinuousQuery>, range: &Range<i64>) -> Result<u64> {
    let slot = shared.slots.acquire().await.map_err(Error::internal)?;
    let work = write(Arc::clone(&shared.engine), Arc::clone(query), range.clone());
    let mut work = pin!(shared.engine.on_query_thread(work));
    if let Ok(written) = timeout(SLOT_MAX, &mut work).await {
        return written;
    }
    drop(slot);
    work.await
}

/// Runs the statement as its owner, unless the query was dropped while it waited.
async fn write(engine: Arc<Engine>, query: Arc<ContinuousQuery>, range: Range<i64>) -> Result<u64> {
    engine.await_metadata().await?;
    let metadata = engine.metadata();
    if metadata.continuous_queries().binary_search_by_key(&query.id, |query| query.id).is_err() {
        return Ok(0);
    }
    let owner = metadata.user(&query.owner).ok_or_else(|| Error::with(Code::UserNotExist, &query.owner))?;
    if !owner.enable {
        return Err(Error::with(Code::UserDisabled, &query.owner));
    }
    let session = engine.owner_session(&query.owner, owner.credential_version);
    let statement = stored::parse(&query.text)?.into.between(range.start, range.end);
    let (queue, _receiver) = engine.result_queue();
    let mut cx = Context::new(engine, session, queue).await?;
    // If an interval is as long as the policy, its first points have just expired. InfluxDB still reads them.
    cx.reads_expired = true;
    cx.describe(format!("/* InfluxQL continuous query */ {statement}"));
    into::write(&cx, &statement).await
}

/// The text of an error can have values of points, so only its code is logged.
fn warn_of_failure(engine: &Engine, query: &ContinuousQuery, error: &Error) {
    tracing::warn!(
        database = database_name(engine, query),
        query = query.name,
        code = ?error.code(),
        "a continuous query is failing, see SHOW CONTINUOUS QUERIES STATUS"
    );
}

fn database_name(engine: &Engine, query: &ContinuousQuery) -> Option<String> {
    engine.metadata().catalog().database_by_id(query.database).map(|database| database.info.name.clone())
}
