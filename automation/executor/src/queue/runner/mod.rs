//! Runs the attempts of a queue's pack as its [`Plan`] decides.

mod deadline;
mod job;
#[cfg(test)]
mod retry_model;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::rules::{Originator, ProcessingStrategy, Queue, Queued, Route, SubmitStrategy};
use model::{Code, Error};
use rules::Journal;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

use self::deadline::{Activity, Deadline};
pub(super) use self::job::Detached;
use self::job::{End, Environment, Job, at_last_node};
use super::calls::Calls;
use super::chains::has_changed_for;
use super::messages::Entry;
use super::monitor::Monitor;
use super::plan::Plan;
use super::shared::Shared;
use crate::pack::{GivenUp, PAUSE_MIN, Settled};
use crate::stop::Stop;
use crate::work::PartitionId;

/// The messages of one pack that run at the same time.
const RUNNING_MAX: usize = 1_024;
/// The messages that are submitted before the running ones get their next turn.
const SUBMIT_CHUNK: usize = 128;
/// A pack lets others use its thread after this time.
const TIME_SLICE: Duration = Duration::from_millis(2);
/// How often an attempt looks for a resting script, once the catalog has changed.
const REST_CHECK_PERIOD: Duration = Duration::from_millis(100);

/// The messages that one partition adds to a pack.
pub(super) struct Part {
    pub(super) id: PartitionId,
    pub(super) entries: Arc<Vec<Entry>>,
    /// In a pack of several partitions. It is closed when the partition has moved to another executor.
    pub(super) reply: Option<oneshot::Sender<Settled>>,
}

/// The parts of a pack, each with the position of its first message.
struct Pack<'a>(Vec<(usize, &'a Part)>);

impl Pack<'_> {
    fn get(&self, index: usize) -> Option<(&Part, &Entry)> {
        let (start, part) =
            self.0.get(self.0.partition_point(|(start, _)| *start <= index).checked_sub(1)?)?;
        Some((part, part.entries.get(index - start)?))
    }

    /// Where its messages start. This converts all of them.
    fn routes(&self) -> Vec<Route> {
        let entries = self.0.iter().flat_map(|(_, part)| part.entries.iter());
        entries.filter_map(|entry| entry.queued().ok()).map(|queued| queued.route).collect()
    }
}

/// Runs the packs of one revision of a queue.
pub(super) struct Runner {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: Arc<Queue>,
    pub(super) monitor: Arc<Monitor>,
    detached: Arc<Detached>,
    activity: Activity,
}

impl Runner {
    pub(super) fn new(
        shared: Arc<Shared>,
        queue: Arc<Queue>,
        monitor: Arc<Monitor>,
        detached: Arc<Detached>,
    ) -> Self {
        let activity = Activity::new(Duration::from_millis(queue.settings.pack_timeout_ms.into()));
        Self { shared, queue, monitor, detached, activity }
    }

    /// Makes attempts until every message is settled or a stop interrupts them. Returns a result for each part.
    pub(super) async fn run(&self, parts: &[Part], calls: &Calls, stop: &Stop) -> Vec<Settled> {
        let (mut pack, mut len) = (Pack(Vec::with_capacity(parts.len())), 0);
        for part in parts {
            pack.0.push((len, part));
            len += part.entries.len();
        }
        let is_by_tenant = self.queue.settings.submit == SubmitStrategy::SequentialByTenant;
        let key = |index| pack.get(index).map_or(0, |(_, entry)| entry.key(is_by_tenant));
        let mut plan = Plan::new(&self.queue.settings, len, key);
        let first_unsettled = |plan: &Plan<'_>, start: usize, part: &Part| {
            let found = plan.first_unsettled(start).map(|(index, attempts)| (index - start, attempts));
            found.filter(|(index, _)| *index < part.entries.len())
        };
        let (journal, mut number) = (Arc::new(Journal::default()), 0_u32);
        loop {
            number = number.wrapping_add(1);
            // Each attempt takes the newest chains, so that a corrected chain frees a stuck partition.
            let version = tokio::select! {
                biased;
                version = self.shared.active.current() => version,
                () = stop.requested() => break,
            };
            let (queue, monitor) = (Arc::clone(&self.queue), Arc::clone(&self.monitor));
            let (calls, journal) = (calls.clone(), Arc::clone(&journal));
            let environment = Arc::new(Environment { version, queue, calls, monitor, journal, number });
            let is_complete = self.attempt(&pack, &mut plan, &environment, stop).await;
            let decision = plan.end_attempt();
            self.monitor.count(&decision.counters);
            for &(start, part) in &pack.0 {
                let attempts = first_unsettled(&plan, start, part).map_or(0, |(_, attempts)| attempts);
                self.monitor.set_head_attempts(&part.id, attempts);
            }
            let Some(pause) = decision.pause.filter(|_| is_complete) else { break };
            if timeout(pause.max(PAUSE_MIN), stop.requested()).await.is_ok() {
                break;
            }
        }
        let mut given_up = plan.given_up().peekable();
        let settled = |&(start, part): &(usize, &Part)| {
            let own = std::iter::from_fn(|| given_up.next_if(|next| next.index < start + part.entries.len()));
            let in_part = |given_up: GivenUp| GivenUp {
                index: given_up.index - start,
                results: journal.results(given_up.index),
                ..given_up
            };
            Settled {
                given_up: own.map(in_part).collect(),
                first_unsettled: first_unsettled(&plan, start, part).map(|(index, _)| index),
                delivered_later: Vec::new(),
                problem: None,
            }
        };
        pack.0.iter().map(settled).collect()
    }

    /// Returns false if a stop has cancelled it.
    async fn attempt(
        &self,
        pack: &Pack<'_>,
        plan: &mut Plan<'_>,
        environment: &Arc<Environment>,
        stop: &Stop,
    ) -> bool {
        let (mut running, mut deadline) = (FuturesUnordered::new(), Deadline::new(&self.activity));
        let (expired, interrupted) = (stop.expired(), self.interrupted(pack, environment));
        tokio::pin!(expired, interrupted);
        let (mut slice_start, mut originator) = (Instant::now(), None);
        while plan.has_next() || !running.is_empty() {
            let now = Instant::now();
            if now >= slice_start + TIME_SLICE {
                yield_now().await;
                slice_start = Instant::now();
            }
            let before = running.len();
            while running.len() < RUNNING_MAX.min(before + SUBMIT_CHUNK)
                && let Some(index) = plan.next()
            {
                match pack
                    .get(index)
                    .filter(|(part, _)| !part.reply.as_ref().is_some_and(oneshot::Sender::is_canceled))
                {
                    Some((_, entry)) => {
                        let queued = entry.queued().map(|queued| share_originator(queued, &mut originator));
                        running.push(Job::new(index, queued, environment, &self.detached, now))
                    }
                    None => plan.withdraw(index),
                }
            }
            if running.len() > before {
                deadline.submitted(now);
            }
            let may_submit = plan.has_next() && running.len() < RUNNING_MAX;
            let first = tokio::select! {
                biased;
                () = &mut expired => return false,
                first = running.next() => first,
                () = std::future::ready(()), if may_submit => None,
                // The running messages are cancelled, and count as not submitted.
                () = &mut interrupted => return true,
                () = deadline.passed(|| self.is_waiting_for_server(pack, &environment.calls)) => break,
            };
            let Some(first) = first else { continue };
            let mut oldest = first.submitted;
            let rest = std::iter::from_fn(|| running.next().now_or_never().flatten());
            for End { index, submitted, result } in std::iter::once(first).chain(rest) {
                oldest = oldest.min(submitted);
                match result {
                    Ok(()) => plan.succeed(index),
                    Err(error) => self.fail(pack, plan, index, error, false),
                }
            }
            deadline.ended(oldest, Instant::now());
        }
        let mut late: Vec<_> = running.into_iter().collect();
        late.sort_unstable_by_key(|job| job.index);
        for mut job in late {
            let is_kept =
                self.queue.settings.processing == ProcessingStrategy::SkipAllFailures && job.detach();
            let (timeout_ms, fate) =
                (self.queue.settings.pack_timeout_ms, if is_kept { "keeps running" } else { "is cancelled" });
            let error = Error::with(Code::PackTimeout, format_args!("it {fate} after {timeout_ms} ms"));
            self.fail(pack, plan, job.index, at_last_node(error, &environment.version, &job.progress), true);
        }
        true
    }

    /// Waits until a resting script keeps the pack from its new chains. If it always loops, the attempt would last for hours.
    ///
    /// Changes of other chains do not count, because cancelled messages repeat their effects.
    async fn interrupted(&self, pack: &Pack<'_>, environment: &Environment) {
        let mut newest = Arc::clone(&environment.version);
        loop {
            self.shared.active.replaced(&newest).await;
            while !environment.calls.is_script_resting() {
                sleep(REST_CHECK_PERIOD).await;
            }
            newest = self.shared.active.current().await;
            if has_changed_for(
                &self.queue.name,
                &pack.routes(),
                &environment.version.catalog,
                &newest.catalog,
            ) {
                return;
            }
        }
    }

    fn fail(&self, pack: &Pack<'_>, plan: &mut Plan<'_>, index: usize, error: Error, is_timeout: bool) {
        if let Some((_, entry)) = pack.get(index) {
            self.monitor.failed(error.clone().about(entry.place()));
            // A queue that retries without a limit would wait for ever for a node that was removed.
            let names_node = |Queued { route, .. }: Queued| route.after.is_some() || route.before.is_some();
            if error.code() == Code::RuleNotExist && entry.queued().is_ok_and(names_node) {
                return plan.fail_finally(index, error);
            }
        }
        plan.fail(index, error, is_timeout);
    }

    /// Also shows why, if the server is unavailable.
    fn is_waiting_for_server(&self, pack: &Pack<'_>, calls: &Calls) -> bool {
        let outage = calls.outage();
        pack.0.iter().for_each(|(_, part)| self.monitor.set_problem(Some(&part.id), outage.clone()));
        calls.is_waiting()
    }
}

/// Consecutive messages often have the same originator. Sharing it keeps the running messages small.
fn share_originator(mut queued: Queued, previous: &mut Option<Arc<Originator>>) -> Queued {
    match previous {
        Some(same) if *same == queued.message.originator => queued.message.originator = Arc::clone(same),
        _ => *previous = Some(Arc::clone(&queued.message.originator)),
    }
    queued
}
