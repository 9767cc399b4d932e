//! The task that runs all alerts of one super or normal table. It passes each read to all of them, and waits for no I/O
//! itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use engine::Engine;
use mnode::Catalog;
use model::{Clock as _, Result, TopicId, Version, VgroupId};
use tokio::sync::{mpsc, watch};
use tokio::task::{Id, JoinError, JoinSet, yield_now};
use tokio::time::{Instant, timeout_at};

use super::attempt::Attempt;
use super::cover::Cover;
use super::definition::Definition;
use super::feed::{Chunk, Request};
use super::lanes::{Demand, Lane, Lanes};
use super::member::{Done, Member, Turn};
use super::task::{Shared, Task};
use super::topic_rows::Fault;
use super::uptime::Uptime;

/// The shortest time between two reads of new rows. Each other watched table adds a millisecond, because a write wakes
/// the tasks of all tables in its database.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// A read and its evaluation are followed by this many times as long a pause, in which writes gather for the next. That is
/// at most [`PAUSE_MIN`] and a millisecond for each alert.
const PAUSE_FACTOR: u32 = 19;
/// A turn visits every alert. So the next one waits a millisecond for each this many, unless a read ends.
const ALERTS_PER_REST_MS: usize = 8;
/// The pause while a vgroup cannot be read.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a waiting task looks at the clock and the layout.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long the task may hold a thread.
const SLICE: Duration = Duration::from_millis(5);
/// The rows of a read times the alerts that take them. It bounds how long a backlog delays the next read.
const EVALUATIONS_MAX: u64 = 1 << 20;
const ROWS_MAX: u64 = 1 << 16;

pub(super) struct TableRun {
    engine: Arc<Engine>,
    shared: Arc<Shared>,
    uptime: Arc<Uptime>,
    /// That of any alert of the table.
    definition: Arc<Definition>,
    members: BTreeMap<TopicId, Member>,
    vgroups: BTreeMap<VgroupId, Source>,
    /// Waits are not cancelled, because cancelling a call to another node resets its HTTP/2 stream.
    events: JoinSet<Event>,
    plan: Option<Plan>,
    /// The one that the members have been compared with.
    catalog: Option<Arc<Catalog>>,
    last_serial: u64,
    /// The earliest time of the next read of new rows.
    next_poll: Instant,
    /// Whether a vgroup has failed or come back since the last turn.
    has_news: bool,
    shortest_timer_ms: Arc<AtomicU64>,
}

#[derive(Default)]
struct Source {
    lanes: Lanes,
    offline: Option<Offline>,
}

struct Offline {
    since_ns: i64,
    error: String,
    retry: Instant,
}

/// A cover, and the sorted serials of the alerts that it is for.
#[derive(Clone)]
struct Plan {
    cover: Arc<Cover>,
    readers: Arc<[(TopicId, u64)]>,
}

enum Event {
    Job(TopicId, Result<Done>),
    Read(Box<Read>),
    Woken(VgroupId, Version),
}

struct Read {
    request: Request,
    lane: Lane,
    readers: Arc<[(TopicId, u64)]>,
    took: Duration,
    result: Result<Chunk, Fault>,
}

impl TableRun {
    /// `task` is any alert of the table, and is not started.
    pub fn new(task: &Task) -> Self {
        Self {
            engine: Arc::clone(&task.rules.engine),
            shared: Arc::clone(&task.shared),
            uptime: Arc::clone(&task.uptime),
            definition: Arc::clone(&task.definition),
            members: BTreeMap::new(),
            vgroups: BTreeMap::new(),
            events: JoinSet::new(),
            plan: None,
            catalog: None,
            last_serial: 0,
            next_poll: Instant::now(),
            has_news: false,
            shortest_timer_ms: task.uptime.register_timers(),
        }
    }

    /// Runs the alerts from `starts`. Returns once that is closed, or after a panic.
    pub async fn run(mut self, mut starts: mpsc::Receiver<Task>, mut signalled: watch::Receiver<()>) {
        let clock = Arc::clone(self.engine.clock());
        loop {
            let (wake, wake_ns) = self.turn();
            let rest = Duration::from_millis((self.members.len() / ALERTS_PER_REST_MS) as u64);
            let rest_end = Instant::now() + rest;
            let mut joined = tokio::select! {
                biased;
                task = starts.recv() => {
                    let Some(task) = task else { return };
                    self.start(task);
                    None
                }
                Ok(()) = signalled.changed() => {
                    self.members.retain(|_, member| member.follow_signal());
                    None
                }
                Some(joined) = self.events.join_next_with_id() => Some(joined),
                _ = timeout_at(wake, clock.sleep_until(wake_ns)) => None,
            };
            while !matches!(joined, Some(Ok((_, Event::Read(_))))) && Instant::now() < rest_end {
                if let Some(event) = joined.take()
                    && !self.handle_event(event).await
                {
                    return;
                }
                tokio::select! {
                    Some(event) = self.events.join_next_with_id() => joined = Some(event),
                    () = tokio::time::sleep_until(rest_end) => {}
                }
            }
            while let Ok(task) = starts.try_recv() {
                self.start(task);
            }
            while let Some(event) = joined.take().or_else(|| self.events.try_join_next_with_id()) {
                if !self.handle_event(event).await {
                    return;
                }
            }
        }
    }

    fn start(&mut self, task: Task) {
        let (topic, mut member) = (task.definition.topic.id, Member::new(task));
        self.members.extend(member.follow_signal().then_some((topic, member)));
        self.catalog = None;
    }

    /// Returns `false` after a panic.
    async fn handle_event(&mut self, joined: Result<(Id, Event), JoinError>) -> bool {
        match joined {
            Ok((id, Event::Job(topic, result))) => {
                self.last_serial += 1;
                if let Some(member) = self.members.get_mut(&topic) {
                    member.finish(id, result, self.last_serial);
                }
            }
            Ok((_, Event::Read(read))) => self.end_read(*read).await,
            Ok((_, Event::Woken(vgroup, at))) => self.vgroups.entry(vgroup).or_default().lanes.end_wait(at),
            Err(error) => return error.is_cancelled(),
        }
        true
    }

    /// Begins the jobs and reads that are due, and returns the latest time of the next turn by both clocks.
    fn turn(&mut self) -> (Instant, i64) {
        self.follow_catalog();
        let (now, now_ns) = (Instant::now(), self.engine.clock().now_ns());
        let (outages, layout) =
            (self.uptime.outages(), self.engine.cache().layout(self.definition.topic.database).ok());
        let mut turn = Turn { now, now_ns, outages, layout, wake: now + WAIT_MAX, wake_ns: i64::MAX };
        let mut demands = BTreeMap::<VgroupId, Demand>::new();
        for (&topic, member) in &mut self.members {
            if let Some(job) = member.next_job(&mut turn) {
                member.begin(self.events.spawn(async move { Event::Job(topic, job.await) }));
            }
            let Some((_, attempt)) = member.reader() else { continue };
            let due_ns = attempt.next_timer_ns().filter(|timer_ns| turn.has_reached_ns(*timer_ns));
            for (vgroup, cursor) in attempt.cursors.iter() {
                demands.entry(vgroup).or_default().add(cursor, due_ns);
            }
        }
        self.members.retain(|_, member| !member.has_ended());
        for (vgroup, demand) in &demands {
            self.begin_reads(*vgroup, demand, &mut turn);
        }
        self.report(now_ns);
        (turn.wake, turn.wake_ns)
    }

    fn follow_catalog(&mut self) {
        let catalog = self.engine.cache().catalog();
        if self.catalog.as_ref().is_none_or(|known| !Arc::ptr_eq(known, &catalog)) {
            self.members.values_mut().for_each(|member| member.follow_catalog(&catalog));
            self.catalog = Some(catalog);
        }
    }

    fn report(&mut self, now_ns: i64) {
        let (vgroups, has_news) = (&self.vgroups, std::mem::take(&mut self.has_news));
        let offline = |attempt: &Attempt| {
            let mut sources = attempt.cursors.iter().filter_map(|(vgroup, _)| vgroups.get(&vgroup));
            sources.find_map(|source| source.offline.as_ref()).map(|offline| offline.error.clone())
        };
        self.members.values_mut().for_each(|member| member.report(now_ns, has_news, &offline));
        let shortest_ms = self.members.values().filter_map(Member::running_timer_ms).min();
        self.shortest_timer_ms.store(shortest_ms.unwrap_or(0), Ordering::Relaxed);
    }

    fn begin_reads(&mut self, vgroup: VgroupId, demand: &Demand, turn: &mut Turn) {
        let (source, next_poll) = (self.vgroups.entry(vgroup).or_default(), self.next_poll);
        if let Some(offline) = &source.offline {
            if !turn.has_reached(offline.retry) {
                return;
            }
            source.lanes.probe(demand);
        }
        let lanes = source.lanes.begin(demand, &mut || turn.has_reached(next_poll));
        if let Some(at) = source.lanes.begin_wait(demand) {
            let wait = self.engine.vnode(vgroup).ok().map(|vnode| self.shared.waits.join(vgroup, vnode, at));
            self.events.spawn(async move {
                if let Some(wait) = wait {
                    wait.await;
                }
                Event::Woken(vgroup, at)
            });
        }
        for lane in lanes {
            let Plan { cover, readers } = self.current_plan();
            let rows_max = (EVALUATIONS_MAX / lane.alerts.max(1) as u64).min(ROWS_MAX);
            let (definition, started_ns) = (Arc::clone(&self.definition), turn.now_ns);
            let request = Request { definition, cover, vgroup, from: lane.from, rows_max, started_ns };
            let (engine, shared) = (Arc::clone(&self.engine), Arc::clone(&self.shared));
            self.events.spawn(async move {
                let started = Instant::now();
                let result = Box::pin(request.read(&engine, &shared.readers)).await;
                Event::Read(Box::new(Read { request, lane, readers, took: started.elapsed(), result }))
            });
        }
    }

    /// The plan for the alerts that take rows now.
    fn current_plan(&mut self) -> Plan {
        let readers = self.members.iter().filter_map(|(topic, member)| Some((*topic, member.reader()?.0)));
        let readers = Vec::from_iter(readers);
        if let Some(plan) = self.plan.as_ref().filter(|plan| *plan.readers == *readers) {
            return plan.clone();
        }
        let attempts = Vec::from_iter(self.members.values().filter_map(Member::reader).map(|(_, it)| it));
        let needs = Vec::from_iter(attempts.iter().map(|attempt| attempt.need()));
        let cover = Arc::new(Cover::new(needs, attempts.iter().any(|attempt| attempt.needs_tags())));
        self.plan.insert(Plan { cover, readers: readers.into() }).clone()
    }

    async fn end_read(&mut self, Read { request, lane, readers, took, result }: Read) {
        let (vgroup, now_ns, started) = (request.vgroup, self.engine.clock().now_ns(), Instant::now());
        let source = self.vgroups.entry(vgroup).or_default();
        source.lanes.end(lane);
        let offline = source.offline.take();
        let since_ns = offline.as_ref().map_or(request.started_ns, |offline| offline.since_ns);
        let mut was_offline = offline.is_some();
        match &result {
            Ok(chunk) => was_offline |= chunk.was_stalled,
            Err(Fault { topic: Some(topic), error }) => {
                self.members.get_mut(topic).into_iter().for_each(|member| member.suspend(error));
            }
            Err(Fault { topic: None, error }) => {
                let (error, retry) = (error.to_string(), started + RETRY_PAUSE);
                (source.offline, was_offline) = (Some(Offline { since_ns, error, retry }), true);
            }
        }
        if was_offline {
            self.uptime.note_offline(vgroup, since_ns..now_ns);
            self.has_news = true;
        }
        if let Ok(chunk) = result {
            self.feed(&chunk, &readers).await;
            if lane.is_head() {
                self.pause(took + started.elapsed());
            }
        }
    }

    async fn feed(&mut self, chunk: &Chunk, readers: &[(TopicId, u64)]) {
        // Rows that were written after a reload are for the new definition.
        self.follow_catalog();
        let (outages, mut slice_end) = (self.uptime.outages(), Instant::now() + SLICE);
        for (topic, serial) in readers {
            let Some(member) = self.members.get_mut(topic) else { continue };
            if member.reader().is_some_and(|(now, _)| now == *serial) {
                member.feed(chunk, &outages);
            }
            if Instant::now() >= slice_end {
                yield_now().await;
                slice_end = Instant::now() + SLICE;
            }
        }
    }

    /// Puts off the next read of new rows after one that took `work`.
    fn pause(&mut self, work: Duration) {
        let (now, millis) = (Instant::now(), |count: usize| Duration::from_millis(count as u64));
        let shortest = now + PAUSE_MIN + millis(self.shared.tables.load(Ordering::Relaxed).saturating_sub(1));
        let wanted = self.next_poll.max(now) + work.saturating_mul(PAUSE_FACTOR);
        self.next_poll = wanted.clamp(shortest, shortest + millis(self.members.len()));
    }
}
