//! After a retryable error, waits until both servers answer, and then starts again as after a crash.

use std::time::Duration;

use model::{Code, Error, LogLimit, Result};
use tokio::time::Instant;
use tool_common::{Signals, note};

use super::Replication;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
const NOTE_PERIOD: Duration = Duration::from_mins(1);
/// The retries of a whole run with --until-end. At an unreachable server, each takes about ten seconds.
const UNTIL_END_RETRIES_MAX: u32 = 5;

impl Replication {
    /// Replicates until a signal arrives or, with --until-end, the end is reached.
    pub(in crate::replicate) async fn run(&mut self) -> Result<()> {
        let (mut signals, notes) = (Signals::new()?, LogLimit::new(1, NOTE_PERIOD));
        let mut retries = 0;
        loop {
            let error = match Box::pin(self.run_as_member(&mut signals)).await {
                Err(error) if !self.is_stopping => error,
                done => return done,
            };
            tokio::select! {
                ready = Box::pin(self.await_servers(error, &notes, &mut retries)) => ready?,
                () = signals.next() => return Ok(()),
            }
        }
    }

    /// Returns `cause` if waiting does not help, and the latest error if no retry is left.
    async fn await_servers(&mut self, cause: Error, notes: &LogLimit, retries: &mut u32) -> Result<()> {
        // The group removes a member that it has not heard from, which is all that some outages show.
        let was_removed = matches!(cause.code(), Code::ConsumerNotExist | Code::ConsumerMismatch);
        // Another process has the group, or a vgroup is offline. Only a run without an end waits for the vgroup.
        let is_refused = cause.code() == Code::ConsumerNotReady
            && (self.source.until_end || self.consumer.offline().is_empty());
        if is_refused || !(was_removed || cause.may_retry()) {
            return Err(cause);
        }
        let (mut latest, mut has_noted) = (cause.clone(), false);
        loop {
            if self.source.until_end && *retries >= UNTIL_END_RETRIES_MAX {
                return Err(latest);
            }
            *retries = retries.saturating_add(1);
            if notes.allows(Instant::now().into_std()) {
                note(&format!("waiting for the servers after {latest}"));
                has_noted = true;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            match self.start_again(was_removed).await {
                Ok(true) => break,
                Ok(false) => return Err(cause),
                Err(error) if error.may_retry() => latest = error,
                Err(error) => return Err(error),
            }
        }
        if has_noted {
            note("both servers answer: resuming at the committed offsets");
        }
        Ok(())
    }

    /// Replaces the consumer, and forgets what was not committed. Returns false if the group was dropped, or another
    /// process has taken it over.
    async fn start_again(&mut self, was_removed: bool) -> Result<bool> {
        self.source.connection.ping().await?;
        self.target.reset().await?;
        // After a failure, the group removes the member at its session timeout.
        let _ = self.consumer.close().await;
        if was_removed && self.source.group_vgroups(&self.consumer, "consumer_id IS NULL").await?.is_empty() {
            return Ok(false);
        }
        self.consumer = self.source.connection.consumer_with(self.consumer.settings().clone())?;
        self.assigned.clear();
        self.first_read.clear();
        self.uncommitted.clear();
        (self.has_checked_restore, self.is_starting_snapshots, self.interruptions) = (false, false, 0);
        Ok(true)
    }
}
