//! One alert in the task of its table. Whatever it must wait for is a job, of which it has one at a time, so it holds up no
//! other alert. After an error it starts again from its checkpoint.

use std::sync::Arc;
use std::time::Duration;

use change_tasks::Restart;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use mnode::Catalog;
use model::{Backoff, DatabaseInfo, Error, Result};
use tokio::task::{AbortHandle, Id};
use tokio::time::Instant;

use super::activity_events::ActivitySender;
use super::attempt::Attempt;
use super::feed::Chunk;
use super::outages::Outages;
use super::output::Output;
use super::task::Task;
use crate::service::AlertStatus;

const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// How long an alert reads nothing after its topic has failed.
const SUSPENSION: Duration = Duration::from_secs(1);

pub(super) type Job = BoxFuture<'static, Result<Done>>;

/// What a job gives back.
pub(super) struct Done {
    attempt: Option<Box<Attempt>>,
    output: Box<Output>,
}

/// What the alerts of a table are told in one turn of its task, and when they want the next.
pub(super) struct Turn {
    pub now: Instant,
    pub now_ns: i64,
    pub outages: Arc<Outages>,
    /// `None` while the database is being dropped.
    pub layout: Option<Arc<DatabaseInfo>>,
    pub wake: Instant,
    pub wake_ns: i64,
}

impl Turn {
    /// Whether `time` has come. If not, there is a turn then.
    pub fn has_reached(&mut self, time: Instant) -> bool {
        if time > self.now {
            self.wake = self.wake.min(time);
        }
        time <= self.now
    }

    /// The same for a time of the clock.
    pub fn has_reached_ns(&mut self, time_ns: i64) -> bool {
        if time_ns > self.now_ns {
            self.wake_ns = self.wake_ns.min(time_ns);
        }
        time_ns <= self.now_ns
    }
}

pub(super) struct Member {
    pub task: Task,
    /// Each is `None` while the job has it, and after an error.
    attempt: Option<Box<Attempt>>,
    output: Option<Box<Output>>,
    job: Option<AbortHandle>,
    /// It is new whenever the columns that the alert needs may have changed.
    serial: u64,
    phase: Phase,
    restart: Restart,
    logged: Option<String>,
    /// Why its topic cannot be read, and when it tries again.
    fault: Option<String>,
    suspended_until: Option<Instant>,
    activity_failure: Option<String>,
    is_reported: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The catalog has another definition, which must get the rows from now on.
    Outdated,
    Stopping,
    /// Its job is the last.
    Stopped,
}

impl Member {
    pub fn new(task: Task) -> Self {
        let backoff = Backoff::new(BACKOFF_MIN..=BACKOFF_MAX, task.definition.alert.id.cast_unsigned());
        Self {
            task,
            attempt: None,
            output: None,
            job: None,
            serial: 0,
            phase: Phase::Running,
            restart: Restart::new(backoff, BACKOFF_MAX),
            logged: None,
            fault: None,
            suspended_until: None,
            activity_failure: None,
            is_reported: true,
        }
    }

    /// Its serial and its state, while it takes rows.
    pub fn reader(&self) -> Option<(u64, &Attempt)> {
        let may_read = self.phase == Phase::Running && self.suspended_until.is_none();
        self.attempt.as_deref().filter(|it| may_read && it.can_read()).map(|it| (self.serial, it))
    }

    /// The duration of the alert in milliseconds, while that is passing for a table.
    pub fn running_timer_ms(&self) -> Option<u64> {
        let has_timer =
            self.attempt.as_ref().and_then(|it| it.next_timer_ns()).is_some_and(|ns| ns < i64::MAX);
        Some(self.task.definition.alert.duration_ms).filter(|ms| has_timer && *ms > 0)
    }

    pub fn follow_catalog(&mut self, catalog: &Catalog) {
        let topic = &self.task.definition.topic;
        let is_outdated =
            catalog.topic_by_id(topic.id).is_none_or(|it| it.definition_version > topic.definition_version);
        if is_outdated && self.phase == Phase::Running {
            self.phase = Phase::Outdated;
        }
    }

    /// Once it is stopped, it stores its alarms and a checkpoint, and ends. Returns `false` if it must be dropped at once.
    pub fn follow_signal(&mut self) -> bool {
        if self.task.signal.is_stopped() && self.phase != Phase::Stopped {
            self.phase = Phase::Stopping;
        }
        !self.task.signal.is_cancelled()
    }

    pub fn has_ended(&self) -> bool {
        self.job.is_none()
            && (self.phase == Phase::Stopped || (self.phase == Phase::Stopping && self.attempt.is_none()))
    }

    /// Only for a [`Self::reader`] that the chunk was read for.
    pub fn feed(&mut self, chunk: &Chunk, outages: &Arc<Outages>) {
        match self.attempt.as_mut().map(|attempt| attempt.feed(chunk, outages)) {
            Some(Ok(true)) => (self.fault, self.is_reported) = (None, false),
            Some(Ok(false)) | None => {}
            Some(Err(error)) => self.fail(&error),
        }
    }

    /// Its topic cannot be read. It keeps its state.
    pub fn suspend(&mut self, error: &Error) {
        (self.fault, self.suspended_until) = (Some(error.to_string()), Some(Instant::now() + SUSPENSION));
        self.is_reported = false;
    }

    /// Fires its timers, and returns its next job. The caller spawns that, and passes the handle to [`Self::begin`].
    pub fn next_job(&mut self, turn: &mut Turn) -> Option<Job> {
        self.suspended_until = self.suspended_until.filter(|until| !turn.has_reached(*until));
        if let (Some(attempt), Some(layout)) = (&mut self.attempt, &turn.layout) {
            attempt.follow_layout(layout);
        }
        if self.reader().is_some()
            && self.attempt.as_mut().is_some_and(|it| it.fire_timers(&turn.outages, turn.now_ns))
        {
            self.is_reported = false;
        }
        if self.job.is_some() || self.phase == Phase::Stopped {
            return None;
        }
        if self.attempt.is_none() {
            return (self.phase == Phase::Running && turn.has_reached(self.restart.due()))
                .then(|| self.open());
        }
        if self.phase == Phase::Running && self.needs_refresh(turn) {
            return self.refresh();
        }
        self.write(turn).unwrap_or_else(|error| {
            self.fail(&error);
            turn.wake = turn.wake.min(self.restart.due());
            None
        })
    }

    pub fn begin(&mut self, job: AbortHandle) {
        self.job = Some(job);
    }

    /// Takes the result of the job `id`, unless it has given that up. No member has had `serial`.
    pub fn finish(&mut self, id: Id, result: Result<Done>, serial: u64) {
        if self.job.take_if(|job| job.id() == id).is_none() {
            return;
        }
        match result {
            Ok(Done { attempt, mut output }) => {
                if attempt.is_some() {
                    (self.attempt, self.serial) = (attempt, serial);
                }
                if let Some(attempt) = &mut self.attempt {
                    output.take_earlier_starts().iter().for_each(|start| attempt.backdate(start));
                }
                self.activity_failure = output.activity.as_ref().and_then(ActivitySender::failure);
                (self.output, self.is_reported) = (Some(output), false);
            }
            Err(error) => self.fail(&error),
        }
    }

    /// Reports its status, if that may have changed. `offline` tells why one of its vgroups cannot be read.
    pub fn report(&mut self, now_ns: i64, has_news: bool, offline: &dyn Fn(&Attempt) -> Option<String>) {
        let Some(attempt) = self.attempt.as_deref() else { return };
        if self.is_reported && !has_news && attempt.cursors.is_caught_up() {
            return;
        }
        let status = attempt.status(now_ns);
        let failure = offline(attempt)
            .or(status.failure)
            .or_else(|| self.fault.clone())
            .or_else(|| self.activity_failure.clone());
        self.task.report(AlertStatus { failure, ..status });
        self.is_reported = true;
    }

    fn open(&mut self) -> Job {
        let task = self.task.clone();
        self.restart.note_start();
        Box::pin(async move {
            let (attempt, output) = Attempt::open(&task).await?;
            Ok(Done { attempt: Some(Box::new(attempt)), output: Box::new(output) })
        })
    }

    fn needs_refresh(&self, turn: &mut Turn) -> bool {
        let activity = self.output.as_ref().and_then(|output| output.activity.as_ref());
        self.attempt.as_ref().is_some_and(|attempt| attempt.needs_refresh())
            || activity.and_then(ActivitySender::next_try).is_some_and(|time| turn.has_reached(time))
    }

    fn refresh(&mut self) -> Option<Job> {
        let (mut attempt, mut output) = self.attempt.take().zip(self.output.take())?;
        Some(Box::pin(async move {
            attempt.refresh(&mut output).await?;
            Ok(Done { attempt: Some(attempt), output })
        }))
    }

    /// The job that writes what is due.
    fn write(&mut self, turn: &mut Turn) -> Result<Option<Job>> {
        let (Some(attempt), Some(output)) = (&mut self.attempt, &mut self.output) else { return Ok(None) };
        if attempt.take_unsaved() {
            output.hasten_checkpoint();
        }
        output.set_paused(attempt.is_paused());
        output.push_late(attempt.take_late());
        let is_last = self.phase == Phase::Stopping;
        let may_save = attempt.has_table() && !attempt.needs_refresh() && (is_last || output.is_settled());
        let due = if may_save { output.checkpoint_due(&attempt.cursors, turn.now) } else { None };
        let saves = due.is_some_and(|due| is_last || turn.has_reached(due));
        let has_work = !attempt.queued.is_empty()
            || output.next_timer_ns().is_some_and(|timer_ns| turn.has_reached_ns(timer_ns));
        if is_last {
            self.phase = Phase::Stopped;
        }
        if !saves && !has_work {
            return Ok(None);
        }
        let snapshot = saves.then(|| attempt.snapshot()).transpose()?;
        let transitions = std::mem::take(&mut attempt.queued);
        Ok(self.output.take().map(|mut output| {
            async move {
                output.write(transitions, snapshot, is_last).await?;
                Ok::<_, Error>(Done { attempt: None, output })
            }
            .boxed()
        }))
    }

    fn fail(&mut self, error: &Error) {
        let failure = Some(error.to_string());
        if failure != self.logged {
            tracing::warn!(alert = self.task.definition.name, %error, "alert failed, will retry");
            self.logged.clone_from(&failure);
        }
        self.task.report(AlertStatus { failure, ..AlertStatus::default() });
        self.restart.note_failure();
        (self.attempt, self.output) = (None, None);
        self.cancel_job();
    }

    fn cancel_job(&mut self) {
        if let Some(job) = self.job.take() {
            job.abort();
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.cancel_job();
    }
}
