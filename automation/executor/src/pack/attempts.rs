//! Runs the attempts of an integration's pack: the timeout, the pauses and the sink's outages.

use std::borrow::Cow;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::{Code, Error, Result};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::timeout::{Calls, Timeout};
use super::{Attempt, PAUSE_MIN, Pack, Policy, Results, Settled};
use crate::stop::Stop;
use crate::work::{PartitionId, Work};

/// Where the items of a pack go.
#[async_trait]
pub(crate) trait Sender: Sync {
    type Item: Work;

    /// Delivers items. Those that get no result were held back behind a failed one.
    async fn send(&self, items: &[Self::Item], results: &Results);
    /// An attempt has ended.
    fn attempted(&self, partition: &PartitionId, attempt: &Attempt);
}

/// How the packs of an integration are delivered.
#[derive(Clone, Debug)]
pub(crate) struct Attempts {
    pub(crate) policy: Policy,
    pub(crate) pack_timeout: Duration,
    /// Before a pack's first retry. It doubles up to `retry_pause_max`.
    pub(crate) retry_pause: Duration,
    pub(crate) retry_pause_max: Duration,
    /// While it holds an error, no attempt starts or is counted.
    pub(crate) outage: Option<watch::Receiver<Option<Error>>>,
}

impl Attempts {
    /// Runs attempts until every item is settled or a stop interrupts them.
    pub(crate) async fn run<S: Sender>(
        &self,
        sender: &S,
        partition: &PartitionId,
        items: &[S::Item],
        stop: &Stop,
    ) -> Settled {
        let mut pack = Pack::new(self.policy, items.iter().map(|item| item.originator()));
        let (mut outage, mut pause, mut problem) = (Outage(self.outage.clone()), self.retry_pause, None);
        loop {
            tokio::select! {
                biased;
                () = outage.ended() => {}
                () = stop.requested() => break,
            }
            let (attempt, deferred) =
                attempt(sender, &mut pack, items, self.pack_timeout, &outage, stop).await;
            sender.attempted(partition, &attempt);
            // After an outage, the sink's reconnects are the pause. A sink that is taking messages sets the pause itself.
            let is_paced = deferred.is_some() && (attempt.delivered > 0 || attempt.errors.is_empty());
            let waited = if is_paced || outage.has_begun() { Duration::ZERO } else { pause };
            let asked =
                deferred.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()));
            problem = attempt.errors.into_iter().next();
            if pack.first_unsettled().is_none()
                || timeout(waited.max(asked).max(PAUSE_MIN), stop.requested()).await.is_ok()
            {
                break;
            }
            pause = pause.saturating_add(waited).min(self.retry_pause_max);
        }
        Settled {
            given_up: pack.given_up().collect(),
            first_unsettled: pack.first_unsettled(),
            delivered_later: pack.delivered_later(),
            problem,
        }
    }
}

/// Also returns the time before which the sink wants no further message, if it has named one.
async fn attempt<S: Sender>(
    sender: &S,
    pack: &mut Pack,
    items: &[S::Item],
    pack_timeout: Duration,
    outage: &Outage,
    stop: &Stop,
) -> (Attempt, Option<Instant>) {
    let (mut timeout, mut expired) = (Timeout::new(pack_timeout), std::pin::pin!(stop.expired()));
    if expired.as_mut().now_or_never().is_some() {
        return (pack.cancel_attempt(), None);
    }
    let (mut calls, mut running, mut deferred) = (FuturesUnordered::new(), Calls::new(), None::<Instant>);
    let is_timed_out = loop {
        for batch in if deferred.is_none() { pack.next_batches() } else { Vec::new() } {
            let (Some(&first), results) = (batch.first(), Results::new(batch.len())) else { continue };
            let (items, reported) = (select(items, &batch), results.clone());
            calls.push(async move {
                sender.send(&items, &reported).await;
                first
            });
            running.insert(first, (batch, results));
        }
        let first = tokio::select! {
            biased;
            () = &mut expired => break false,
            finished = calls.next() => finished,
            () = timeout.passed(&running) => break true,
        };
        let Some(first) = first else {
            return (
                if deferred.is_some() { pack.defer_attempt() } else { pack.end_attempt(None) },
                deferred,
            );
        };
        timeout.restart();
        // Taking all finished calls at once saves a search of the pack for each.
        let finished =
            std::iter::once(first).chain(std::iter::from_fn(|| calls.next().now_or_never().flatten()));
        let finished: Vec<_> = finished.filter_map(|first| running.remove(&first)).collect();
        if outage.has_begun() {
            running.extend(finished.into_iter().filter_map(|call| Some((*call.0.first()?, call))));
            break false;
        }
        for (batch, results) in finished {
            deferred = deferred.max(finish(pack, &batch, &results));
        }
    };
    // This cancels the calls in flight, so a late reply cannot reach the pack.
    drop(calls);
    let (is_outage, mut uncounted) = (outage.has_begun(), None);
    for (batch, results) in running.into_values() {
        let counted = |result: Option<Result<()>>| match result {
            Some(Err(error)) if is_outage => {
                uncounted = Some(error);
                None
            }
            result => result,
        };
        pack.finish_batch(&batch, results.take().map(counted));
    }
    if is_outage || !is_timed_out {
        return (Attempt { outage: uncounted, ..pack.cancel_attempt() }, deferred);
    }
    let detail = format_args!("pack timed out after {} ms without progress", pack_timeout.as_millis());
    let hint = "check the sink, or raise packProcessingTimeoutMs";
    (pack.end_attempt(Some(&Error::with(Code::DeliveryFailed, detail).hint(hint))), deferred)
}

/// The items at the ascending positions `batch`.
fn select<'a, I: Clone>(items: &'a [I], batch: &[usize]) -> Cow<'a, [I]> {
    let span = batch.first().zip(batch.last()).and_then(|(&first, &last)| items.get(first..=last));
    match span.filter(|span| span.len() == batch.len()) {
        Some(span) => span.into(),
        None => batch.iter().filter_map(|&index| items.get(index).cloned()).collect(),
    }
}

/// Takes the results of a call that has returned, and the time to which the sink has deferred the rest.
fn finish(pack: &mut Pack, batch: &[usize], results: &Results) -> Option<Instant> {
    let deferred = results.deferred();
    // Otherwise the last attempt would repeat the call for ever.
    if deferred.is_none() && results.is_empty() {
        results.set_rest(&Err(Error::internal("the sink reported no result")));
    }
    if results.is_refused() {
        pack.finish_refused_batch(batch, results.take());
    } else {
        pack.finish_batch(batch, results.take());
    }
    pack.hold_back(batch);
    deferred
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
