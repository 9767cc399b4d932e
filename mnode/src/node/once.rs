//! Runs a change so that it is applied once, however often a node sends it.

use futures::future::BoxFuture;
use model::{Code, Error, Result};

use super::machine::Outcome;
use super::{DdlOutcome, Inner, Mnode};
use crate::state::{ChangeId, Command, Identified};

impl Mnode {
    /// A handle for one attempt to make one change: a statement, a subscribe or an unsubscribe.
    ///
    /// If another attempt with the same id was applied, the call changes nothing and returns that outcome, after waiting
    /// for its vnodes. This holds on any later leader. If the change is too old to be recognized, the call fails with
    /// [`Code::OutcomeUnknown`].
    #[must_use]
    pub fn identified(&self, id: ChangeId) -> Self {
        Self { change: Some(id), ..self.clone() }
    }

    /// Applies a command that waits for no vnode.
    pub(super) async fn submit(&self, command: Command) -> Result<DdlOutcome> {
        let outcome = self.inner.once(self.change, Box::pin(self.inner.submit_as(self.change, command)));
        Ok(if outcome.await?.unchanged { DdlOutcome::Unchanged } else { DdlOutcome::Done })
    }
}

impl Inner {
    /// As [`submit`](Self::submit), as part of the change `id`.
    pub(super) async fn submit_as(&self, id: Option<ChangeId>, command: Command) -> Result<Outcome> {
        self.submit(&command.identified(id)).await
    }

    /// Runs `begin` unless the change was applied. `begin` makes all checks of the change, because they may fail once it is
    /// applied, and submits at most one command with `id`.
    pub(super) async fn once(
        &self,
        id: Option<ChangeId>,
        begin: BoxFuture<'_, Result<Outcome>>,
    ) -> Result<Outcome> {
        let Some(id) = id.filter(|id| id.attempt > 0) else { return begin.await };
        let term = self.lead()?;
        if let Some(first) = self.read(|state| state.applied_change(id))? {
            return Ok(Outcome { term, ..Outcome::of(&[first.repeated()]) });
        }
        let result = begin.await;
        let is_settled = match &result {
            Ok(outcome) => outcome.is_logged(),
            Err(error) => matches!(error.code(), Code::NotLeader | Code::OutcomeUnknown | Code::ShuttingDown),
        };
        if is_settled {
            return result;
        }
        // An earlier attempt may have been applied meanwhile, or may still arrive. The log decides which came first.
        let refusal = Command::Identified(Box::new(Identified { id, command: None }));
        let outcome = self.submit(&refusal).await.map_err(|error| match error.code() {
            Code::NotLeader | Code::OutcomeUnknown => error,
            _ => Error::with(Code::OutcomeUnknown, error.message()),
        })?;
        if outcome.is_repeated { Ok(outcome) } else { result }
    }
}
