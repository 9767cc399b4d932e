//! The task of an alert on a query. If it cannot store a change, it starts again from its alarms and its checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use change_tasks::{Period, Restart, Schedule, wait_until};
use model::alert::{AlertQuery, Details, HoldKind};
use model::series::is_generated_name;
use model::{Backoff, Clock as _, Error, Result, Value};
use tokio::time::Instant;

use super::checkpoint;
use super::keys::{Change, Keys, Run, Waiting};
use super::rows::Returned;
use super::select::select;
use crate::alarms::NS_PER_MS;
use crate::alerts::publisher::Publisher;
use crate::alerts::task::Task;
use crate::alerts::transition::{Position, Transition};
use crate::service::AlertStatus;

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// A crash loses at most this much of the time that keys have waited.
const CHECKPOINT_PERIOD_MS: u64 = 10_000;

/// Returns only after its signal has told it to.
pub(in crate::alerts) async fn run(task: Task) {
    let backoff = Backoff::new(BACKOFF_MIN..=BACKOFF_MAX, task.definition.alert.id.cast_unsigned());
    let mut restart = Restart::new(backoff, BACKOFF_MAX);
    let attempt = || async { Attempt::open(&task).await?.run().await };
    while let Some(error) = restart.attempt(&task.signal, Box::pin(attempt())).await {
        report_failure(&task, &error);
    }
}

/// Logs only the first of several failures in a row. The text of an error can have values of rows.
fn report_failure(task: &Task, error: &Error) {
    let id = task.definition.alert.id;
    if task.rules.alert_statuses.lock().get(&id).is_none_or(|status| status.failure.is_none()) {
        tracing::warn!(alert = task.definition.name, code = ?error.code(), "alert failed, will retry");
    }
    task.report(AlertStatus { failure: Some(error.to_string()), ..AlertStatus::default() });
}

struct Attempt<'a> {
    task: &'a Task,
    query: &'a AlertQuery,
    /// The term in which this node leads the alarms.
    term: u64,
    schedule: Schedule<Period>,
    keys: Keys,
    publisher: Publisher,
    /// The count of foreign clears at which `keys` got the active alarms.
    foreign_clears: Option<u64>,
    /// What the last checkpoint has, and its time.
    saved: BTreeMap<String, Waiting>,
    saved_ms: i64,
}

impl<'a> Attempt<'a> {
    async fn open(task: &'a Task) -> Result<Self> {
        let (rules, alert) = (&task.rules, &task.definition.alert);
        let query = alert.query.as_ref().ok_or_else(|| Error::internal("the alert has no query"))?;
        let term = rules.leaders.confirm(task.vgroup).await?;
        rules.flush_alarm_changes().await?;
        let stored = rules.checkpoint_bytes(alert.id).await?;
        let saved = checkpoint::decode(query, &stored);
        let publisher = Publisher::open(rules, &task.definition).await?;
        Ok(Self {
            task,
            query,
            term,
            schedule: Schedule::new(Period::new(query.every_ms, alert.id)),
            keys: Keys::new(alert.duration_ms, saved.clone()),
            publisher,
            foreign_clears: None,
            saved,
            saved_ms: 0,
        })
    }

    async fn run(mut self) -> Result<()> {
        let task = self.task;
        let engine = &*task.rules.engine;
        loop {
            let now_ms = engine.now_ms();
            let due_ms = match task.definition.alert.hold_at(now_ms) {
                Some(hold) if hold.kind == HoldKind::Paused => hold.until_ms.unwrap_or(i64::MAX),
                _ => self.schedule.next_ns(now_ms.saturating_mul(NS_PER_MS)).div_euclid(NS_PER_MS),
            };
            let due_ns = due_ms.saturating_mul(NS_PER_MS);
            let wake_ns = self.publisher.next_timer_ns().map_or(due_ns, |timer_ns| timer_ns.min(due_ns));
            let is_due = due_ms <= now_ms;
            if is_due {
                self.follow_alarms().await?;
            }
            let (query, active) = (self.query, self.keys.active());
            let work = async {
                if is_due {
                    return Some(fetch(task, query, active).await);
                }
                wait_until(engine.clock(), wake_ns).await;
                None
            };
            let fetched = tokio::select! {
                biased;
                () = task.signal.stopped() => break,
                fetched = work => fetched,
            };
            match fetched {
                Some(Ok(fetched)) => self.apply(fetched).await?,
                Some(Err(error)) => {
                    // From now, so that a query that times out does not run without a break.
                    self.schedule.note_run(engine.now_ms().saturating_mul(NS_PER_MS), None);
                    report_failure(task, &error);
                }
                None => {}
            }
            self.publish().await?;
        }
        // The task must end, and the next one only waits a little longer without this.
        if let Err(error) = self.save().await {
            tracing::warn!(alert = task.definition.name, %error, "cannot store the state of an alert");
        }
        Ok(())
    }

    async fn apply(&mut self, Fetched { rows, time_ms, queued, took }: Fetched) -> Result<()> {
        self.follow_alarms().await?;
        let took_ns = i64::try_from(took.as_nanos()).unwrap_or(i64::MAX);
        let passed_ms = self.schedule.note_run(time_ms.saturating_mul(NS_PER_MS), Some(took_ns)) / NS_PER_MS;
        let holds_alarms = self.task.definition.alert.clear_condition.is_some();
        let clears = |key: &str| !holds_alarms || rows.clearing.contains_key(key);
        let changes = self.keys.step(Run { time_ms, passed_ms }, &rows.raising, &clears);
        self.publisher.push(changes.into_iter().map(|change| transition(change, &rows, time_ms)).collect());
        self.publish().await?;
        // After a restart, a key that has stopped waiting must not go on where it was.
        let has_left = self.saved.keys().any(|key| !self.keys.waiting().contains_key(key));
        if has_left || time_ms.abs_diff(self.saved_ms) >= CHECKPOINT_PERIOD_MS {
            self.save().await?;
        }
        self.task.report(AlertStatus {
            warning: overrun(self.query.every_ms, queued, took),
            pending: Some(self.keys.waiting().len() as u64),
            lag_ms: u64::try_from(queued.as_millis()).ok(),
            ..AlertStatus::default()
        });
        Ok(())
    }

    /// Reads the active alarms at first, and again after someone else has cleared any alarm.
    async fn follow_alarms(&mut self) -> Result<()> {
        let task = self.task;
        let count = Some(task.rules.foreign_clears.load(Ordering::Relaxed));
        if count != self.foreign_clears {
            task.rules.flush_alarm_changes().await?;
            self.keys.set_active(active_keys(task).await?);
            self.foreign_clears = count;
        }
        Ok(())
    }

    /// Stores the changes of alarms, and announces those that a silence has held back.
    async fn publish(&mut self) -> Result<()> {
        let now_ns = self.task.rules.engine.clock().now_ns();
        if self.publisher.next_timer_ns().is_some_and(|timer_ns| timer_ns <= now_ns) {
            self.task.confirm(self.term).await?;
            self.publisher.step(None).await?;
        }
        Ok(())
    }

    async fn save(&mut self) -> Result<()> {
        let task = self.task;
        if *self.keys.waiting() != self.saved {
            task.confirm(self.term).await?;
            let bytes = checkpoint::encode(self.query, self.keys.waiting())?;
            task.rules.save_checkpoint(task.definition.alert.id, &bytes).await?;
            (self.saved, self.saved_ms) = (self.keys.waiting().clone(), task.rules.engine.now_ms());
        }
        Ok(())
    }
}

async fn active_keys(task: &Task) -> Result<BTreeSet<String>> {
    let (definition, mut active) = (&task.definition, BTreeSet::new());
    let sql = "SELECT originator, details FROM alarms WHERE `type` = ? AND clear_ts IS NULL";
    task.rules
        .read_state_rows(sql, vec![Value::Text(definition.name.clone())], |mut cells| {
            let (key, details) = (cells.text(), cells.text().and_then(Details::parse));
            let is_own = details.is_some_and(|details| details.alert_id == definition.alert.id);
            active.extend(key.filter(|_| is_own).map(str::to_owned));
            Ok(())
        })
        .await?;
    Ok(active)
}

/// A complete run.
struct Fetched {
    rows: Returned,
    /// When the query began.
    time_ms: i64,
    /// The wait for a slot.
    queued: Duration,
    /// That wait and the query.
    took: Duration,
}

async fn fetch(task: &Task, query: &AlertQuery, active: &BTreeSet<String>) -> Result<Fetched> {
    let (rules, started) = (&task.rules, Instant::now());
    let _slot = rules.query_slots.acquire(&task.definition.alert.owner).await?;
    let (time_ms, queued) = (rules.engine.now_ms(), started.elapsed());
    let rows = Box::pin(select(&rules.engine, &task.definition, query, active)).await?;
    Ok(Fetched { rows, time_ms, queued, took: started.elapsed() })
}

/// Says so if a run took longer than the interval, so that the next is late.
fn overrun(every_ms: u64, queued: Duration, took: Duration) -> Option<String> {
    (took > Duration::from_millis(every_ms)).then(|| {
        let (took_s, queued_s) = (took.as_secs_f64(), queued.as_secs_f64());
        format!("its last run took longer than its interval: {took_s:.1} s, of which it waited {queued_s:.1} s for its turn")
    })
}

fn transition(Change { key, start_ms }: Change, rows: &Returned, time_ms: i64) -> Transition {
    let row = rows.raising.get(&key).or(rows.clearing.get(&key));
    let tags = row.and_then(|row| serde_json::from_str(&row.tags).ok()).unwrap_or_default();
    // Only its own tags say what a table with a generated name is.
    let tags = (!is_generated_name(&key)).then_some(tags);
    Transition {
        table: key.into(),
        position: Position::default(),
        start_ms,
        values: row.map(|row| row.reading.clone()).unwrap_or_default(),
        ticks: None,
        time_ms,
        age_ms: 0,
        tags,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_outlasts_the_interval_gives_a_warning() {
        let (queued, took) = (Duration::from_secs(2), Duration::from_millis(12_500));
        assert_eq!(overrun(60_000, queued, took), None);
        assert!(overrun(10_000, queued, took).unwrap().contains("12.5 s, of which it waited 2.0 s"));
    }
}
