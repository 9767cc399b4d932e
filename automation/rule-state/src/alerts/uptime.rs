//! Notices outages, and stores them for whichever node runs the alerts next.
//!
//! The stored record also has the last time at which the alerts ran. It is written at a start, after an outage and at a clean
//! stop, and regularly while an alert has a timer. The time from then until the next start is an outage.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::alert::name_of_topic;
use model::{Clock as _, ClockJump, Result, VgroupId};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::outages::Outages;
use crate::service::RuleState;

/// What takes this much longer than it should was frozen or offline.
pub(super) const STALL: Duration = Duration::from_secs(3);
const TICK: Duration = Duration::from_secs(1);
/// It makes the outages of consecutive ticks one.
const OVERLAP: Duration = Duration::from_millis(500);
const HEARTBEAT_MAX: Duration = Duration::from_mins(1);

/// The outages as the node that runs the alerts knows them.
pub(super) struct Uptime {
    rules: Arc<RuleState>,
    /// That of the alarms.
    vgroup: VgroupId,
    /// The term in which the record was loaded. It is locked while that is read or written.
    term: tokio::sync::Mutex<Option<u64>>,
    state: Mutex<State>,
    timers: Mutex<Vec<Weak<AtomicU64>>>,
}

struct State {
    outages: Arc<Outages>,
    is_saved: bool,
    /// When the process last ran.
    seen: Instant,
    last_jump: Option<ClockJump>,
}

impl Uptime {
    pub fn new(rules: &Arc<RuleState>, vgroup: VgroupId) -> Self {
        let last_jump = rules.engine.clock().history().jumps.last().copied();
        let state = State { outages: Arc::default(), is_saved: true, seen: Instant::now(), last_jump };
        let (rules, term) = (Arc::clone(rules), tokio::sync::Mutex::new(None));
        Self { rules, vgroup, term, state: Mutex::new(state), timers: Mutex::default() }
    }

    /// Checks that this node runs the alerts, and returns its term. The first call in a term ends an outage.
    pub async fn enter(&self) -> Result<u64> {
        let term = self.rules.leaders.confirm(self.vgroup).await?;
        let mut loaded = self.term.lock().await;
        if *loaded < Some(term) {
            let outages = Arc::new(self.load().await?);
            let mut state = self.state.lock();
            (state.outages, state.is_saved, *loaded) = (outages, false, Some(term));
        }
        Ok(term)
    }

    /// Includes a stall or a jump of the clock that has just happened. The pointer changes with the list.
    pub fn outages(&self) -> Arc<Outages> {
        let (clock, mut state) = (self.rules.engine.clock(), self.state.lock());
        let (now, now_ns, jumps) = (Instant::now(), clock.now_ns(), clock.history().jumps);
        let gap = now.duration_since(std::mem::replace(&mut state.seen, now));
        if gap > TICK + STALL {
            let gap_ns = i64::try_from(gap.as_nanos()).unwrap_or(i64::MAX);
            state.edit().add(None, now_ns.saturating_sub(gap_ns)..now_ns);
        }
        let known = std::mem::replace(&mut state.last_jump, jumps.last().copied());
        for jump in jumps.iter().rev().take_while(|jump| Some(**jump) != known) {
            let outages = state.edit();
            outages.add(None, jump.to_ns.saturating_sub(jump.by_ns)..jump.to_ns);
            outages.forget_after(clock.now_ns());
        }
        Arc::clone(&state.outages)
    }

    pub fn note_offline(&self, vgroup: VgroupId, time: Range<i64>) {
        self.state.lock().edit().add(Some(vgroup), time);
    }

    /// A place for the shortest duration, in milliseconds, of some alerts that have a timer. It is 0 while none has.
    pub fn register_timers(&self) -> Arc<AtomicU64> {
        let shortest_ms = Arc::new(AtomicU64::new(0));
        self.timers.lock().push(Arc::downgrade(&shortest_ms));
        shortest_ms
    }

    /// Never returns.
    pub async fn keep(&self) {
        let watch = async {
            let mut offline = BTreeSet::new();
            loop {
                let started = Instant::now();
                sleep(TICK).await;
                self.outages();
                // An idle alert reads nothing, and one cannot start while a vgroup is offline.
                let previous = std::mem::replace(&mut offline, self.offline_vgroups());
                let now_ns = self.rules.engine.clock().now_ns();
                let tick_ns = i64::try_from((started.elapsed() + OVERLAP).as_nanos()).unwrap_or(i64::MAX);
                for vgroup in offline.union(&previous) {
                    self.note_offline(*vgroup, now_ns.saturating_sub(tick_ns)..now_ns);
                }
            }
        };
        tokio::select! {
            () = watch => {}
            () = self.keep_saved() => {}
        }
    }

    /// Stores the record, with the present as the last time at which the alerts ran.
    pub async fn save(&self) -> Result<()> {
        self.enter().await?;
        let _writing = self.term.lock().await;
        let outages = self.outages();
        self.rules.save_outages(&outages, self.rules.engine.clock().now_ns()).await?;
        let mut state = self.state.lock();
        state.is_saved = Arc::ptr_eq(&state.outages, &outages);
        Ok(())
    }

    async fn keep_saved(&self) {
        let (started, mut saved) = (Instant::now(), None::<Instant>);
        loop {
            let period = self.shortest_timer().map(|shortest| heartbeat(shortest, started.elapsed()));
            let is_due = saved.is_none_or(|saved| period.is_some_and(|period| saved.elapsed() >= period));
            let is_saved = self.state.lock().is_saved;
            if is_due || !is_saved {
                match Box::pin(self.save()).await {
                    Ok(()) => saved = Some(Instant::now()),
                    Err(error) => tracing::debug!(%error, "cannot store the uptime of alerts, will retry"),
                }
            }
            sleep(TICK).await;
        }
    }

    /// Those of the alerts' databases that have no running replica.
    fn offline_vgroups(&self) -> BTreeSet<VgroupId> {
        let engine = &self.rules.engine;
        let catalog = engine.cache().catalog();
        let alerts = catalog.topics().filter(|topic| name_of_topic(&topic.name).is_some());
        let mut offline = BTreeSet::new();
        for database in BTreeSet::from_iter(alerts.map(|topic| topic.database)) {
            if let Ok(layout) = engine.cache().layout(database) {
                offline.extend(layout.vgroups.iter().copied().filter(|id| engine.vnode(*id).is_err()));
            }
        }
        offline
    }

    fn shortest_timer(&self) -> Option<Duration> {
        let mut timers = self.timers.lock();
        timers.retain(|timer| timer.strong_count() > 0);
        let durations = timers.iter().filter_map(Weak::upgrade).map(|ms| ms.load(Ordering::Relaxed));
        durations.filter(|ms| *ms > 0).min().map(Duration::from_millis)
    }

    async fn load(&self) -> Result<Outages> {
        let (engine, created_ns) = (&self.rules.engine, self.first_alert_ns());
        let stored = self.rules.load_outages().await?;
        let is_set_back = created_ns > engine.clock().now_ns();
        let (alive_ns, mut outages) =
            match stored.filter(|(alive_ns, _)| *alive_ns >= created_ns || is_set_back) {
                Some((alive_ns, outages)) => (Some(alive_ns), outages),
                None if created_ns >= engine.started_ns() => (None, Outages::default()),
                // Release 0.3.0 keeps no record.
                None => (self.last_checkpoint_ns().await?, Outages::default()),
            };
        let now_ns = engine.clock().now_ns();
        outages.forget_after(now_ns);
        outages.add(None, alive_ns.unwrap_or(now_ns)..now_ns);
        Ok(outages)
    }

    /// When the oldest alert was created.
    fn first_alert_ns(&self) -> i64 {
        let catalog = self.rules.engine.cache().catalog();
        let alerts = catalog.topics().filter(|topic| name_of_topic(&topic.name).is_some());
        alerts.map(|topic| topic.create_time_ns).min().unwrap_or(i64::MAX)
    }

    async fn last_checkpoint_ns(&self) -> Result<Option<i64>> {
        let mut saved_ns = None;
        self.rules
            .read_state_rows("SELECT MAX(saved_ns) FROM alert_state", Vec::new(), |mut cells| {
                saved_ns = cells.integer();
                Ok(())
            })
            .await?;
        Ok(saved_ns)
    }
}

impl State {
    fn edit(&mut self) -> &mut Outages {
        self.is_saved = false;
        Arc::make_mut(&mut self.outages)
    }
}

/// How much uptime a kill may turn into downtime. It is short after a start, so that time passes also for a server that
/// keeps crashing.
fn heartbeat(shortest: Duration, running: Duration) -> Duration {
    (shortest / 100).min(running / 8).min(HEARTBEAT_MAX)
}
