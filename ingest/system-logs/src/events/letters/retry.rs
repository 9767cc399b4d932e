//! Retries dead letters. Those of a sink are marked for its executor, and the server itself sends the others.

use std::fmt;

use futures::future::BoxFuture;
use model::dead_letter::{DeadLetter, Verdict};
use model::integration::IntegrationId;
use model::{Error, Result};

use super::reader::in_state;
use super::{EXISTS, FAILED, INCOMPLETE, RETRYING};
use crate::service::SystemLogs;

/// The letters that one write marks.
const MARKS_MAX: usize = 50_000;

/// Sends a page of letters.
pub type Redeliver<'a> = dyn Fn(Vec<DeadLetter>) -> BoxFuture<'a, Result<Redelivered>> + Sync + 'a;

/// What has become of a page of letters.
#[derive(Debug, Default)]
pub struct Redelivered {
    /// Each with the id of its letter.
    pub verdicts: Vec<(i64, Verdict)>,
    /// Why the server could not store the others. That is not their fault, so they stay as they are and the retry ends.
    pub failure: Option<Error>,
}

/// The result of RETRY DEAD LETTERS. It is displayed as a note for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    /// The letters that have come as far as `progress`.
    pub retried: u64,
    /// How far that is.
    pub progress: Progress,
    /// The letters that have already failed again.
    pub failed: u64,
    /// The letters that hold too little to be sent.
    pub incomplete: u64,
}

/// How far the statement itself takes a letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// An executor sends it.
    Sending,
    /// Its integration is disabled.
    Waiting,
    /// It is back in its queue.
    Queued,
    /// Its rows are written.
    Stored,
}

impl SystemLogs {
    /// Marks the letters of an integration for its executor, which takes them when the integration starts.
    #[inline(never)]
    pub fn mark_dead_letters(
        &self,
        owner: IntegrationId,
        progress: Progress,
    ) -> BoxFuture<'_, Result<Retry>> {
        Box::pin(async move {
            let mut retry = Retry { retried: 0, progress, failed: 0, incomplete: 0 };
            let Some(condition) = self.failed_so_far(owner).await? else { return Ok(retry) };
            retry.retried = self.count_retrying_letters(owner).await?;
            let mut after = 0;
            loop {
                let (mut ids, tail) =
                    (Vec::new(), format!("{condition} AND ts > {after} ORDER BY ts LIMIT {MARKS_MAX}"));
                self.read_letters(owner, "ts", &tail, &mut |mut cells| {
                    ids.extend(cells.integer());
                    true
                })
                .await?;
                let Some(&last) = ids.last() else { break };
                (after, retry.retried) = (last, retry.retried + ids.len() as u64);
                self.set_letter_state(owner, ids, RETRYING).await?;
            }
            Ok(Retry { incomplete: self.count_letters(owner, &in_state(INCOMPLETE)).await?, ..retry })
        })
    }

    /// The next page of marked letters. `after` is the last id of the previous one.
    #[inline(never)]
    pub fn marked_dead_letters(
        &self,
        owner: IntegrationId,
        after: Option<i64>,
    ) -> BoxFuture<'_, Result<Vec<DeadLetter>>> {
        Box::pin(async move {
            if !self.has_letter_states()? {
                return Ok(Vec::new());
            }
            self.next_letters(owner, &in_state(RETRYING), after).await
        })
    }

    /// Passes an owner's letters to `send`, oldest first, and stores its verdicts.
    ///
    /// # Errors
    /// The first one of `send` or of the storage. The letters without a stored verdict are unchanged.
    #[inline(never)]
    pub fn redeliver_dead_letters<'a>(
        &'a self,
        owner: IntegrationId,
        progress: Progress,
        send: &'a Redeliver<'a>,
    ) -> BoxFuture<'a, Result<Retry>> {
        Box::pin(async move {
            // Two statements would send each letter twice.
            let lock_key = format!("dead letters of {owner}");
            let _ddl_lock = self.engine.lock_ddl(&lock_key).await;
            let mut retry = Retry { retried: 0, progress, failed: 0, incomplete: 0 };
            let Some(condition) = self.failed_so_far(owner).await? else { return Ok(retry) };
            let mut after = None;
            loop {
                let letters = self.next_letters(owner, &condition, after).await?;
                let Some(last) = letters.last() else { break };
                after = Some(last.id);
                let Redelivered { verdicts, failure } = send(letters).await?;
                self.settle_dead_letters(owner, &verdicts).await?;
                failure.map_or(Ok(()), Err)?;
                for (_, verdict) in &verdicts {
                    retry.retried += u64::from(*verdict == Verdict::Delivered);
                    retry.failed += u64::from(matches!(verdict, Verdict::Failed { .. }));
                }
            }
            Ok(Retry { incomplete: self.count_letters(owner, &in_state(INCOMPLETE)).await?, ..retry })
        })
    }

    /// The condition for the letters that can be retried now. It leaves out later ones, so that a retry ends while its
    /// messages keep failing. `None` if the owner has no letter.
    async fn failed_so_far(&self, owner: IntegrationId) -> Result<Option<String>> {
        if !self.has_event_tables()? {
            return Ok(None);
        }
        let newest = format!("{EXISTS} ORDER BY ts DESC LIMIT 1");
        let Some(last) = self.letter_number(owner, "ts", &newest).await? else { return Ok(None) };
        self.ensure_letter_table().await?;
        Ok(Some(format!("{} AND ts <= {last}", in_state(FAILED))))
    }

    /// After the last page, it removes what the delivered letters have left.
    async fn next_letters(
        &self,
        owner: IntegrationId,
        condition: &str,
        after: Option<i64>,
    ) -> Result<Vec<DeadLetter>> {
        let letters = self.letter_page(owner, condition, after.unwrap_or(0)).await?;
        if let Some(last) = after.filter(|_| letters.is_empty()) {
            self.sweep_letters(owner, last).await?;
        }
        Ok(letters)
    }
}

impl fmt::Display for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { retried, progress, failed, incomplete } = *self;
        let letters = format!("{retried} dead {}", if retried == 1 { "letter" } else { "letters" });
        match progress {
            _ if retried + failed == 0 => f.write_str("there is no dead letter to retry"),
            Progress::Sending => write!(f, "sending {letters} again; SHOW DEAD LETTERS lists what is left"),
            Progress::Waiting => write!(f, "{letters} will be sent again once the integration is enabled"),
            Progress::Queued => write!(f, "put {letters} back into the queue"),
            Progress::Stored => write!(f, "stored the rows of {letters}"),
        }?;
        if failed > 0 {
            write!(f, "; {failed} failed again")?;
        }
        if incomplete > 0 {
            write!(f, "; skipped {incomplete} without the whole message")?;
        }
        Ok(())
    }
}
