//! Stores one pack: every message ends as rows or as a dead letter.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::dead_letter::{of_cut_source, of_source};
use model::executor::EventKind;
use model::source_pack::{Messages, Outcome, Pack};
use model::{Code, Error, Result};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::backoff::backoff;
use crate::slow_call::await_reporting;
use crate::source::owner::Counts;
use crate::source::reading::Reading;

/// A longer call is reported as a problem. The server may throttle a pack for two minutes.
const SLOW_CALL: Duration = Duration::from_mins(3);
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3);

pub(super) struct Store {
    reading: Arc<Reading>,
    reader: u64,
    next_sequence: AtomicU64,
}

/// What remains to be stored of a pack.
struct Rest {
    messages: Arc<Messages>,
    letters: Vec<EventKind>,
}

impl Store {
    pub(super) fn new(reading: Arc<Reading>) -> Self {
        Self { reading, reader: rand::random_range(0..=u64::MAX), next_sequence: AtomicU64::new(0) }
    }

    /// Returns the task, which ends when all is stored. It sets `has_failed` before its first retry, or when a call is slow.
    pub(super) fn start(
        self: &Arc<Self>,
        messages: Messages,
        letters: Vec<EventKind>,
        has_failed: Arc<AtomicBool>,
    ) -> JoinSet<()> {
        let rest = Rest { messages: Arc::new(messages), letters };
        let mut task = JoinSet::new();
        task.spawn_on(Arc::clone(self).run(rest, has_failed), &self.reading.server);
        task
    }

    async fn run(self: Arc<Self>, mut rest: Rest, has_failed: Arc<AtomicBool>) {
        let Err(mut error) = self.attempt(&mut rest, &has_failed).await else { return };
        has_failed.store(true, Ordering::Relaxed);
        let (problem, mut pauses) =
            (self.reading.health.problem(), backoff(RETRY_PAUSE_FIRST..=RETRY_PAUSE_MAX));
        loop {
            problem.report(&error);
            sleep(pauses.next_pause()).await;
            let Err(next) = self.attempt(&mut rest, &has_failed).await else { return };
            error = next;
        }
    }

    fn pack(&self, rest: &Rest) -> Option<Pack> {
        (!rest.messages.is_empty()).then(|| Pack {
            source: self.reading.id,
            revision: self.reading.revision,
            reader: self.reader,
            sequence: self.next_sequence.fetch_add(1, Ordering::Relaxed),
            messages: Arc::clone(&rest.messages),
        })
    }

    /// Takes what it has stored out of `rest`.
    async fn attempt(&self, rest: &mut Rest, has_failed: &AtomicBool) -> Result<()> {
        let (owner, mut counts, mut result) = (&self.reading.owner, Counts::default(), Ok(()));
        if let Some(pack) = self.pack(rest) {
            let mut slowness = None;
            let report = || {
                has_failed.store(true, Ordering::Relaxed);
                let error = Error::with(Code::Unreachable, "a write is taking minutes");
                slowness.insert(self.reading.health.problem()).report(&error);
            };
            let outcomes = await_reporting(owner.host().ingest(pack), SLOW_CALL, report).await;
            result = outcomes.and_then(|outcomes| self.sort(outcomes, rest, &mut counts));
            counts.to_retry = if result.is_ok() { 0 } else { rest.messages.len() as u64 };
        }
        if !rest.letters.is_empty() {
            match owner.record(rest.letters.clone()).await {
                Ok(()) => counts.dead_letters = std::mem::take(&mut rest.letters).len() as u64,
                Err(error) => result = result.and(Err(error.about("recording dead letters"))),
            }
        }
        owner.count(counts);
        result
    }

    /// Leaves the failed messages in `rest`, and makes dead letters of the refused ones.
    fn sort(&self, outcomes: Vec<Outcome>, rest: &mut Rest, counts: &mut Counts) -> Result<()> {
        if outcomes.len() != rest.messages.len() {
            return Err(Error::internal("the server did not answer for each message"));
        }
        let (mut failed, mut first_error) = (Vec::new(), None);
        for (index, outcome) in outcomes.into_iter().enumerate() {
            match outcome {
                Outcome::Stored => counts.stored += 1,
                Outcome::Refused(error) => {
                    self.reading.owner.failed(&error);
                    let whole = of_source(&rest.messages, index, &error).ok();
                    let cut = || Some(of_cut_source(rest.messages.get(index)?, &error));
                    rest.letters.extend(whole.or_else(cut));
                }
                Outcome::Failed(error) => {
                    failed.push(index);
                    first_error.get_or_insert(error);
                }
            }
        }
        rest.messages = Arc::new(rest.messages.select(failed));
        first_error.map_or(Ok(()), Err)
    }
}
