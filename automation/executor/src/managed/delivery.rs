//! The life of one pack: attempts, then dead letters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::Consumer;
use model::{Code, Error, Result};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::partition::Cut;
use super::{Handler, Managed, RETRY_PAUSE};
use crate::pack::{GivenUp, Settled};
use crate::work::{PartitionId, Work as _};

/// Dead letters in one call.
const DEAD_LETTERS_MAX: usize = 32;

pub(super) struct PackEnd {
    /// The offset to commit, unless it is the previous pack's.
    pub(super) offset: Option<u64>,
    pub(super) has_items: bool,
    /// False if a stop has interrupted it. At most its settled part is committed.
    pub(super) is_complete: bool,
}

impl PackEnd {
    const ABANDONED: Self = Self { offset: None, has_items: false, is_complete: false };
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
    is_past_refused: Arc<AtomicBool>,
) -> Result<PackEnd> {
    if !is_past_refused.load(Ordering::Relaxed) {
        let (asked, partition) = (Arc::clone(&managed), id.clone());
        let ask = async move {
            tokio::select! {
                biased;
                refused = asked.handler.refused_rows(&partition) => Some(refused),
                () = asked.stop.requested() => None,
            }
        };
        let Some(mut refused) = on_workers(&managed.workers, ask).await? else {
            return Ok(PackEnd::ABANDONED);
        };
        is_past_refused.store(refused.split_off(&cut.offset).is_empty(), Ordering::Relaxed);
        for item in &cut.items {
            refused.remove(&item.version());
        }
        if !refused.is_empty() {
            let start = managed.options.start.get(&id).copied().max(cut.committed).unwrap_or(0);
            if !persist(&managed, &id, || report_hidden(&managed, &consumer, &id, &refused, start)).await {
                return Ok(PackEnd::ABANDONED);
            }
            managed.handler.set_problem(Some(&id), None);
        }
    }
    if cut.items.is_empty() {
        return Ok(PackEnd { offset: Some(cut.offset), has_items: false, is_complete: true });
    }
    let committed = cut.committed;
    let outcome = on_workers(&managed.workers, deliver(Arc::clone(&managed), id.clone(), cut)).await?;
    for letters in outcome.given_up.chunks(DEAD_LETTERS_MAX) {
        if !persist(&managed, &id, || managed.handler.dead_letters(&id, letters)).await {
            return Ok(PackEnd::ABANDONED);
        }
    }
    if let Some(loss) = managed.handler.take_loss(&id)
        && !persist(&managed, &id, || managed.handler.record_loss(&loss)).await
    {
        return Ok(PackEnd::ABANDONED);
    }
    managed.handler.set_problem(Some(&id), outcome.problem);
    // The packs inside one WAL record have the same offset.
    let offset = Some(outcome.offset).filter(|offset| committed != Some(*offset));
    Ok(PackEnd { offset, has_items: true, is_complete: outcome.is_complete })
}

/// Records the loss of the `hidden` rows, which the receiver has refused and whose records the topic no longer shows. Those
/// before `start` or the committed offset are dead letters, or were skipped.
async fn report_hidden<H: Handler>(
    managed: &Managed<H>,
    consumer: &Consumer,
    id: &PartitionId,
    hidden: &BTreeMap<u64, usize>,
    start: u64,
) -> Result<()> {
    let committed = match consumer.committed(&id.topic, id.vgroup).await {
        Err(error) if error.code() == Code::NoCommitted => 0,
        committed => u64::try_from(committed?).unwrap_or(0),
    };
    let Some(loss) = hidden_loss(id, hidden, start.max(committed)) else { return Ok(()) };
    managed.handler.record_loss(&loss).await
}

/// Describes the `hidden` rows from the version `start` on, if there are any.
pub(super) fn hidden_loss(id: &PartitionId, hidden: &BTreeMap<u64, usize>, start: u64) -> Option<Error> {
    let lost = hidden.range(start..);
    let ((first, _), (last, _)) = (lost.clone().next()?, lost.clone().next_back()?);
    let rows: usize = lost.map(|(_, rows)| rows).sum();
    let PartitionId { topic, vgroup } = id;
    let text = format!(
        "rows that awaited a retry have left the topic, and are not written: rows={rows} topic={topic} \
         vgroup={vgroup} first_version={first} last_version={last}"
    );
    Some(Error::text(Code::DeliveryFailed, text).hint("insert the missing rows, if you still need them"))
}

/// Has the handler settle the items, and derives the offset to commit.
pub(super) async fn deliver<H: Handler>(
    managed: Arc<Managed<H>>,
    id: PartitionId,
    Cut { items, offset, .. }: Cut<H::Item>,
) -> Outcome<H::Item> {
    let items = Arc::new(items);
    let Settled { given_up, first_unsettled, problem, .. } =
        managed.handler.settle(&id, &items, &managed.stop).await;
    let unsettled = first_unsettled.and_then(|index| items.get(index)).map(|item| item.version());
    // What lies past the commit is delivered again, so it is not a dead letter yet.
    let given_up =
        given_up.into_iter().filter_map(|given_up| Some((items.get(given_up.index)?.clone(), given_up)));
    let given_up = given_up.filter(|(item, _)| unsettled.is_none_or(|version| item.version() < version));
    Outcome {
        given_up: given_up.collect(),
        offset: unsettled.unwrap_or(offset),
        is_complete: unsettled.is_none(),
        problem,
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

pub(super) fn offset(version: u64) -> i64 {
    i64::try_from(version).unwrap_or(i64::MAX)
}

/// Runs a call on the executor's threads. Dropping the future cancels it.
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
