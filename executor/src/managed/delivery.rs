//! The life of one pack: attempts, then dead letters, then the commit.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Consumer;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::{Code, Error, Result};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::partition::Cut;
use super::{Handler, Managed, PartitionId, RETRY_PAUSE, Work as _};
use crate::pack::{Attempt, GivenUp, Pack, Results};

/// Keeps a retry pause of zero from spinning.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// Dead letters in one call.
const DEAD_LETTERS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PackEnd {
    Committed,
    /// A stop interrupted it. At most its settled part is committed.
    Abandoned,
}

/// What the attempts left.
pub(super) struct Outcome<I> {
    pub(super) given_up: Vec<(I, GivenUp)>,
    /// Everything before it is delivered or in `given_up`.
    pub(super) offset: u64,
    pub(super) is_complete: bool,
    /// An error of the last attempt.
    problem: Option<Error>,
}

/// # Errors
/// The handler has panicked.
pub(super) async fn run<H: Handler>(
    managed: Arc<Managed<H>>,
    consumer: Arc<Consumer>,
    id: PartitionId,
    cut: Cut<H::Item>,
) -> Result<PackEnd> {
    if cut.items.is_empty() {
        // A failure is not retried: the next pack commits a later offset.
        if let Err(error) = commit_if_ahead(&consumer, &id, cut.offset).await {
            tracing::debug!(group = managed.options.group, vgroup = id.vgroup, %error, "cannot commit");
        }
        return Ok(PackEnd::Committed);
    }
    let committed = cut.committed;
    let outcome = on_workers(&managed.workers, deliver(Arc::clone(&managed), id.clone(), cut)).await?;
    for letters in outcome.given_up.chunks(DEAD_LETTERS_MAX) {
        if !persist(&managed, &id, || managed.handler.dead_letters(&id, letters)).await {
            return Ok(PackEnd::Abandoned);
        }
    }
    if let Some(loss) = managed.handler.take_loss(&id)
        && !persist(&managed, &id, || managed.handler.record_loss(&loss)).await
    {
        return Ok(PackEnd::Abandoned);
    }
    // The packs inside one WAL record have the same offset.
    let is_committed = committed == Some(outcome.offset)
        || persist(&managed, &id, || commit(&consumer, &id, outcome.offset)).await;
    managed.handler.set_problem(Some(&id), outcome.problem);
    Ok(if is_committed && outcome.is_complete { PackEnd::Committed } else { PackEnd::Abandoned })
}

/// Runs attempts until every item is settled or a stop interrupts them.
pub(super) async fn deliver<H: Handler>(
    managed: Arc<Managed<H>>,
    id: PartitionId,
    cut: Cut<H::Item>,
) -> Outcome<H::Item> {
    let (Cut { items, offset, .. }, options) = (cut, &managed.options);
    let mut pack = Pack::new(options.policy, items.iter().map(|item| item.originator()));
    let (mut outage, mut pause, mut problem) = (Outage(options.outage.clone()), options.retry_pause, None);
    loop {
        tokio::select! {
            biased;
            () = outage.ended() => {}
            () = managed.stop.requested() => break,
        }
        let attempt = attempt(&managed, &mut pack, &items, &outage).await;
        managed.handler.attempted(&attempt);
        problem = attempt.errors.into_iter().next();
        managed.handler.set_problem(Some(&id), problem.clone());
        // After an outage, the sink's reconnects are the pause.
        let waited = if outage.has_begun() { Duration::ZERO } else { pause };
        if pack.first_unsettled().is_none()
            || timeout(waited.max(PAUSE_MIN), managed.stop.requested()).await.is_ok()
        {
            break;
        }
        pause = pause.saturating_add(waited).min(options.retry_pause_max);
    }
    let unsettled = pack.first_unsettled().and_then(|index| items.get(index)).map(|item| item.version());
    // What lies past the commit is delivered again, so it is not a dead letter yet.
    let given_up =
        pack.given_up().filter_map(|given_up| Some((items.get(given_up.index)?.clone(), given_up)));
    let given_up = given_up.filter(|(item, _)| unsettled.is_none_or(|version| item.version() < version));
    Outcome {
        given_up: given_up.collect(),
        offset: unsettled.unwrap_or(offset),
        is_complete: unsettled.is_none(),
        problem,
    }
}

async fn attempt<H: Handler>(
    managed: &Managed<H>,
    pack: &mut Pack,
    items: &[H::Item],
    outage: &Outage,
) -> Attempt {
    let pack_timeout = managed.options.pack_timeout;
    let (timed_out, expired) = (sleep(pack_timeout), managed.stop.expired());
    tokio::pin!(timed_out, expired);
    if expired.as_mut().now_or_never().is_some() {
        return pack.cancel_attempt();
    }
    let (mut calls, mut running) = (FuturesUnordered::new(), BTreeMap::new());
    let is_timed_out = loop {
        for batch in pack.next_batches() {
            let (Some(&first), results) = (batch.first(), Results::new(batch.len())) else { continue };
            let (items, reported) = (select(items, &batch), results.clone());
            calls.push(async move {
                managed.handler.process(&items, &reported).await;
                first
            });
            running.insert(first, (batch, results));
        }
        let first = tokio::select! {
            biased;
            () = &mut expired => break false,
            finished = calls.next() => finished,
            () = &mut timed_out => break true,
        };
        let Some(first) = first else { return pack.end_attempt(None) };
        // Taking all finished calls at once saves a search of the pack for each.
        let finished =
            std::iter::once(first).chain(std::iter::from_fn(|| calls.next().now_or_never().flatten()));
        let finished: Vec<_> = finished.filter_map(|first| running.remove(&first)).collect();
        if outage.has_begun() {
            running.extend(finished.into_iter().filter_map(|call| Some((*call.0.first()?, call))));
            break false;
        }
        finished.into_iter().for_each(|(batch, results)| finish(pack, &batch, results.take()));
    };
    // This cancels the calls in flight, so a late reply cannot reach the pack.
    drop(calls);
    let is_outage = outage.has_begun();
    for (batch, results) in running.into_values() {
        let counted = |result: Option<Result<()>>| result.filter(|result| result.is_ok() || !is_outage);
        pack.finish_batch(&batch, results.take().into_iter().map(counted));
    }
    if is_outage || !is_timed_out {
        return pack.cancel_attempt();
    }
    let detail = format_args!("pack timed out after {} ms", pack_timeout.as_millis());
    let hint = "check the sink, or raise packProcessingTimeoutMs";
    pack.end_attempt(Some(&Error::with(Code::DeliveryFailed, detail).hint(hint)))
}

/// The items at the ascending positions `batch`.
fn select<'a, I: Clone>(items: &'a [I], batch: &[usize]) -> Cow<'a, [I]> {
    let span = batch.first().zip(batch.last()).and_then(|(&first, &last)| items.get(first..=last));
    match span.filter(|span| span.len() == batch.len()) {
        Some(span) => span.into(),
        None => batch.iter().filter_map(|&index| items.get(index).cloned()).collect(),
    }
}

/// Takes the results of a call that has returned.
fn finish(pack: &mut Pack, batch: &[usize], mut results: Vec<Option<Result<()>>>) {
    // Otherwise the last attempt would repeat the call for ever.
    if results.iter().all(Option::is_none) {
        results.fill(Some(Err(Error::internal("the sink reported no result"))));
    }
    pack.finish_batch(batch, results);
    pack.hold_back(batch);
}

/// Follows the sink's connection, if it has one.
struct Outage(Option<watch::Receiver<Option<Error>>>);

impl Outage {
    /// Waits until the sink is connected.
    async fn ended(&mut self) {
        if let Some(receiver) = &mut self.0
            && receiver.wait_for(Option::is_none).await.is_err()
        {
            // The sink has given up, which ends the integration.
            std::future::pending().await
        }
    }

    /// Whether the sink has been disconnected since [`Self::ended`].
    fn has_begun(&self) -> bool {
        self.0.as_ref().is_some_and(|receiver| receiver.has_changed().unwrap_or(true))
    }
}

/// Repeats `call` until it succeeds. Returns false if a stop comes first.
async fn persist<H: Handler, F>(managed: &Managed<H>, id: &PartitionId, call: impl Fn() -> F) -> bool
where
    F: Future<Output = Result<()>>,
{
    while let Err(error) = call().await {
        managed.handler.set_problem(Some(id), Some(error));
        if timeout(RETRY_PAUSE, managed.stop.requested()).await.is_ok() {
            return false;
        }
    }
    true
}

async fn commit(consumer: &Consumer, id: &PartitionId, version: u64) -> Result<()> {
    match consumer.commit_offset_sync(&id.topic, id.vgroup, offset(version)).await {
        // Retention has passed these queued records. The offset stays behind until a later pack.
        Err(error) if error.code() == Code::OffsetOutOfRange => Ok(()),
        committed => committed,
    }
}

/// Before its first message, a client's position may be behind the group's offset.
async fn commit_if_ahead(consumer: &Consumer, id: &PartitionId, version: u64) -> Result<()> {
    match consumer.committed(&id.topic, id.vgroup).await {
        Ok(committed) if committed >= offset(version) => Ok(()),
        Err(error) if error.code() != Code::NoCommitted => Err(error),
        _ => commit(consumer, id, version).await,
    }
}

pub(super) fn offset(version: u64) -> i64 {
    i64::try_from(version).unwrap_or(i64::MAX)
}

/// Runs a call of the sink on the executor's threads. Dropping the future cancels it.
///
/// # Errors
/// The call has panicked.
pub(crate) async fn on_workers<T: Send + 'static>(
    workers: &Handle,
    call: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    let mut task = JoinSet::new();
    task.spawn_on(call, workers);
    task.join_next().await.and_then(Result::ok).ok_or_else(panicked)
}

/// The panic's own text is left out, because it may hold a secret or a row.
pub(crate) fn panicked() -> Error {
    Error::internal("the sink panicked")
}
