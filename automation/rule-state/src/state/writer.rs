//! The task that applies the operations on a state table while this node leads it.

use std::sync::{OnceLock, Weak};

use bytes::Bytes;
use model::{Code, Error, Result, VgroupId};
use routing::CatalogCache;
use routing::layout::vgroup_for;
use tokio::sync::{mpsc, oneshot};
use vnode::ChangeAttempt;

use super::batch::{Answers, Sent};
use super::round::{Loaded, Round};
use super::{StateTable, encode, locate, malformed};
use crate::service::RuleState;

/// The requests that can wait. Further callers wait for room.
const QUEUED_MAX: usize = 1_024;
/// The requests in one round.
const ROUND_MAX: usize = 256;

struct Request<T: StateTable> {
    attempt: Option<ChangeAttempt>,
    operations: Vec<Sent<T::Operation>>,
}

struct Job<T: StateTable> {
    request: Request<T>,
    answer: oneshot::Sender<Result<Answers>>,
}

/// Starts the task at first use. The task ends when this is dropped.
pub(crate) struct Writer<T: StateTable>(OnceLock<mpsc::Sender<Job<T>>>);

impl<T: StateTable> Writer<T> {
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Applies encoded operations, which the caller has routed to `vgroup`.
    pub async fn call(
        &self,
        rules: &RuleState,
        vgroup: VgroupId,
        attempt: Option<ChangeAttempt>,
        operations: &[u8],
    ) -> Result<Bytes> {
        if vgroup_for(&locate::<T>(rules)?.database, T::CHILD)? != vgroup {
            return Err(Error::with(Code::VgroupSplit, format_args!("vgroup={vgroup}")));
        }
        let operations: Vec<&[u8]> = postcard::from_bytes(operations).map_err(malformed)?;
        let operations = operations.into_iter().map(Sent::decode).collect::<Result<_>>()?;
        let request = Request { attempt, operations };
        let jobs = self.0.get_or_init(|| {
            let (sender, jobs) = mpsc::channel(QUEUED_MAX);
            tokio::spawn(run(rules.this.clone(), rules.engine.cache().clone(), jobs));
            sender
        });
        let (answer, answered) = oneshot::channel();
        jobs.send(Job { request, answer }).await.map_err(|_| Error::of(Code::ShuttingDown))?;
        encode(&answered.await.map_err(|_| Error::of(Code::ShuttingDown))??).map(Bytes::from)
    }
}

async fn run<T: StateTable>(
    rules: Weak<RuleState>,
    mut cache: CatalogCache,
    mut jobs: mpsc::Receiver<Job<T>>,
) {
    let (mut loaded, mut revision) = (None, 0);
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            biased;
            count = jobs.recv_many(&mut batch, ROUND_MAX) => if count == 0 { return },
            Ok(()) = cache.changed(), if loaded.is_some() => {
                if cache.metadata().rules().revision == revision {
                    continue;
                }
            }
        }
        revision = cache.metadata().rules().revision;
        let Some(rules) = rules.upgrade() else { return };
        batch.retain(|job| !job.answer.is_closed());
        let (requests, senders): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|job| (job.request, job.answer)).unzip();
        // After a failure, memory may differ from the table, so it is loaded again.
        match run_round::<T>(&rules, loaded.take(), requests).await {
            Ok((current, answers)) => {
                loaded = Some(current);
                senders.into_iter().zip(answers).for_each(|(sender, answer)| drop(sender.send(answer)));
            }
            Err(error) => senders.into_iter().for_each(|sender| drop(sender.send(Err(error.clone())))),
        }
    }
}

async fn run_round<T: StateTable>(
    rules: &RuleState,
    loaded: Option<Loaded<T>>,
    requests: Vec<Request<T>>,
) -> Result<(Loaded<T>, Vec<Result<Answers>>)> {
    let mut round = Round::begin(rules, loaded).await?;
    let mut answers = Vec::with_capacity(requests.len());
    for Request { attempt, operations } in requests {
        answers.push(round.answer(attempt, operations).await?);
    }
    Ok((round.finish().await?, answers))
}
