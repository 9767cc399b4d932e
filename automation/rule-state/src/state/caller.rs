//! Sends operations to the leader of a state table: a read at once, and this node's changes in ordered batches.

use std::sync::Weak;
use std::sync::atomic::{AtomicU32, Ordering};

use engine::service::CheckedStable;
use model::rules::CallId;
use model::{Code, Error, Result};
use rand::TryRng as _;
use rand::rngs::SysRng;
use routing::LeaderService;
use routing::layout::vgroup_for;
use tokio::sync::{mpsc, oneshot};
use vnode::{ChangeAttempt, WriteId};

use super::batch::{Answers, BATCH_MAX, Header, Sent, batch_id};
use super::receipts::RECEIPTS;
use super::{Kind, StateTable, encode, locate, malformed};
use crate::service::{QueuedChange, RuleState};

/// The changes that can wait. Further callers wait for room.
const QUEUED_MAX: usize = 1_024;

impl RuleState {
    /// Applies an operation on the table's leader, and a change only once. `None` if the table does not exist.
    pub(crate) async fn on_state_table<T: StateTable>(
        &self,
        operation: &T::Operation,
    ) -> Result<Option<T::Answer>> {
        self.on_state_table_for::<T>(operation, None).await
    }

    /// Like [`Self::on_state_table`], for a call that an executor may send again.
    pub(crate) async fn on_state_table_for<T: StateTable>(
        &self,
        operation: &T::Operation,
        call: Option<CallId>,
    ) -> Result<Option<T::Answer>> {
        if T::STABLE.find(&self.engine.metadata())?.is_none() {
            return Ok(None);
        }
        let answer = if T::is_change(operation) {
            if call.is_some() {
                self.logs.ensure_executor_stable(&RECEIPTS).await?;
            }
            let encoded = Sent { operation, call }.encode()?;
            self.queue_change::<T>(encoded).await?
        } else {
            let answer = self.call_leader::<T>(None, &[&encode(operation)?]).await?.pop().flatten();
            answer.ok_or_else(|| Error::internal("a read of rule state has no answer"))??
        };
        postcard::from_bytes(&answer).map(Some).map_err(malformed)
    }

    /// Applies changes in order and in few writes. The answers are empty if the table does not exist.
    pub(crate) async fn change_state_table<T: StateTable>(
        &self,
        operations: &[T::Operation],
    ) -> Result<Vec<T::Answer>> {
        let mut answers = Vec::with_capacity(operations.len());
        if T::STABLE.find(&self.engine.metadata())?.is_none() {
            return Ok(answers);
        }
        for batch in operations.chunks(BATCH_MAX) {
            let permits = self.queue_of_changes::<T>().reserve_many(batch.len()).await;
            let mut waiting = Vec::with_capacity(batch.len());
            for (permit, operation) in permits.map_err(|_| Error::of(Code::ShuttingDown))?.zip(batch) {
                let (answer, answered) = oneshot::channel();
                permit.send(QueuedChange { operation: encode(operation)?, answer });
                waiting.push(answered);
            }
            for answered in waiting {
                let answer = answered.await.map_err(|_| Error::of(Code::ShuttingDown))??;
                answers.push(postcard::from_bytes(&answer).map_err(malformed)?);
            }
        }
        Ok(answers)
    }

    async fn queue_change<T: StateTable>(&self, operation: Vec<u8>) -> Result<Vec<u8>> {
        let (queue, (answer, answered)) = (self.queue_of_changes::<T>(), oneshot::channel());
        queue.send(QueuedChange { operation, answer }).await.map_err(|_| Error::of(Code::ShuttingDown))?;
        answered.await.map_err(|_| Error::of(Code::ShuttingDown))?
    }

    fn queue_of_changes<T: StateTable>(&self) -> &mpsc::Sender<QueuedChange> {
        let queue = match T::KIND {
            Kind::Alarms | Kind::Alerts => &self.alarm_changes,
            Kind::Held => &self.held_changes,
        };
        queue.get_or_init(|| {
            let (sender, changes) = mpsc::channel(QUEUED_MAX);
            tokio::spawn(send_changes::<T>(self.this.clone(), changes));
            sender
        })
    }

    /// Follows the table through failovers and splits. The children of a split know the ids of their parent.
    async fn call_leader<T: StateTable>(&self, id: Option<WriteId>, operations: &[&[u8]]) -> Result<Answers> {
        let (CheckedStable { mut database, .. }, attempts) = (locate::<T>(self)?, AtomicU32::new(0));
        let request = || {
            let attempt = id.map(|id| ChangeAttempt { id, number: attempts.fetch_add(1, Ordering::Relaxed) });
            encode(&(Header { kind: T::KIND, attempt }, operations)).map(Into::into)
        };
        loop {
            match self
                .leaders
                .call(LeaderService::RuleState, vgroup_for(&database, T::CHILD)?, &request)
                .await
            {
                Ok(answers) => return postcard::from_bytes(&answers).map_err(malformed),
                Err(error) => database = self.engine.await_new_layout(&database, error).await?,
            }
        }
    }
}

/// Runs until the service is dropped.
async fn send_changes<T: StateTable>(rules: Weak<RuleState>, mut queue: mpsc::Receiver<QueuedChange>) {
    let (producer, mut batch) = (SysRng.try_next_u64().map_err(Error::internal), Vec::new());
    for number in 1..u64::MAX {
        if batch.is_empty() && queue.recv_many(&mut batch, BATCH_MAX).await == 0 {
            return;
        }
        batch.retain(|change| !change.answer.is_closed());
        if batch.is_empty() {
            continue;
        }
        let Some(rules) = rules.upgrade() else { return };
        let operations = Vec::from_iter(batch.iter().map(|change| change.operation.as_slice()));
        let answers = match &producer {
            Ok(producer) => rules.call_leader::<T>(Some(batch_id(*producer, number)), &operations).await,
            Err(error) => Err(error.clone()),
        };
        match answers {
            Ok(answers) => batch = pass_on(batch, answers),
            Err(error) => {
                // Otherwise each further batch would wait for a leader just as long.
                let waiting = std::iter::from_fn(|| queue.try_recv().ok());
                batch.extend(waiting.take(if error.may_retry() { QUEUED_MAX } else { 0 }));
                batch.drain(..).for_each(|change| drop(change.answer.send(Err(error.clone()))));
            }
        }
    }
}

/// Returns the changes without an answer.
fn pass_on(batch: Vec<QueuedChange>, answers: Answers) -> Vec<QueuedChange> {
    let mut again = Vec::new();
    for (change, answer) in batch.into_iter().zip(answers) {
        match answer {
            // The caller may have left.
            Some(answer) => drop(change.answer.send(answer)),
            None => again.push(change),
        }
    }
    again
}
