//! The life of one pack: attempts, then dead letters, then the commit.

use std::sync::Arc;
use std::time::Duration;

use client::Consumer;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::{Code, Error, Result};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::partition::Cut;
use super::{Handler, Managed, PartitionId, RETRY_PAUSE, Work as _};
use crate::pack::{Attempt, GivenUp, Pack};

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
    // Dropping the set cancels the attempts.
    let mut task = JoinSet::new();
    task.spawn_on(deliver(Arc::clone(&managed), id.clone(), cut), &managed.workers);
    let outcome = task.join_next().await.and_then(Result::ok).ok_or_else(panicked)?;
    for letters in outcome.given_up.chunks(DEAD_LETTERS_MAX) {
        if !persist(&managed, &id, || managed.handler.dead_letters(&id, letters)).await {
            return Ok(PackEnd::Abandoned);
        }
    }
    let is_committed = persist(&managed, &id, || commit(&consumer, &id, outcome.offset)).await;
    managed.handler.set_problem(Some(&id), outcome.problem);
    Ok(if is_committed && outcome.is_complete { PackEnd::Committed } else { PackEnd::Abandoned })
}

/// Runs attempts until every item is settled or a stop interrupts them.
pub(super) async fn deliver<H: Handler>(
    managed: Arc<Managed<H>>,
    id: PartitionId,
    cut: Cut<H::Item>,
) -> Outcome<H::Item> {
    let Cut { items, offset } = cut;
    let mut pack = Pack::new(managed.options.policy, items.iter().map(|item| item.originator()));
    let problem = loop {
        let attempt = attempt(&managed, &mut pack, &items).await;
        managed.handler.attempted(&attempt);
        let problem = attempt.errors.into_iter().next();
        managed.handler.set_problem(Some(&id), problem.clone());
        let pause = managed.options.retry_pause.max(PAUSE_MIN);
        if pack.first_unsettled().is_none() || timeout(pause, managed.stop.requested()).await.is_ok() {
            break problem;
        }
    };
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

async fn attempt<H: Handler>(managed: &Managed<H>, pack: &mut Pack, items: &[H::Item]) -> Attempt {
    let pack_timeout = managed.options.pack_timeout;
    let (timed_out, expired) = (sleep(pack_timeout), managed.stop.expired());
    tokio::pin!(timed_out, expired);
    // Returning drops the calls in flight, so a late reply cannot reach the pack.
    let mut calls = FuturesUnordered::new();
    if expired.as_mut().now_or_never().is_some() {
        return pack.end_attempt(None);
    }
    loop {
        while let Some(batch) = pack.next_batch() {
            let items: Vec<_> = batch.iter().filter_map(|&index| items.get(index).cloned()).collect();
            calls.push(async move { (batch, managed.handler.process(&items).await) });
        }
        tokio::select! {
            biased;
            () = &mut expired => return pack.end_attempt(None),
            finished = calls.next() => match finished {
                Some((batch, result)) => pack.finish_batch(&batch, &result),
                None => return pack.end_attempt(None),
            },
            () = &mut timed_out => {
                let detail = format_args!("pack timed out after {} ms", pack_timeout.as_millis());
                let hint = "check the sink, or raise packProcessingTimeoutMs";
                return pack.end_attempt(Some(&Error::with(Code::DeliveryFailed, detail).hint(hint)));
            }
        }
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

/// The panic's own text is left out, because it may hold a secret or a row.
pub(super) fn panicked() -> Error {
    Error::internal("the sink panicked")
}
