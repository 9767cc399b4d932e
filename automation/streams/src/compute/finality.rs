//! When a stream checks and advances its horizons.

use std::collections::HashMap;
use std::sync::Arc;

use model::horizon::{ExpiryHold, ExpiryWait};
use model::{Clock as _, Result};
use query::stream::Partitioning;

use super::context::Context;
use super::expiry::Expiry;
use super::extent::has_results;
use super::ranges::range;
use super::worker::Worker;
use super::{advance, expired_rows, loss, retention};
use crate::source_keep::{WRITE_MARGIN_NS, advance_due_ns};

/// The pause while the clock is in doubt.
const CLOCK_POLL_NS: i64 = 1_000_000_000;

/// How far an advance has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Until this time.
    Waiting(i64),
    /// The vgroups refuse the rows that had expired at this time. The stream has yet to read the last accepted ones.
    CatchingUp(i64),
    /// It has read them.
    Ready(i64),
    /// This hold applies once the horizons are stored.
    Advanced(ExpiryHold),
}

#[derive(Debug)]
pub(super) struct Finality {
    phase: Phase,
    /// That of the checkpoint, even if it is void.
    hold: Option<ExpiryHold>,
    /// The same while it is valid.
    pub valid_hold: Option<ExpiryHold>,
    /// See [`model::stream::Stream::keep_changed_ns`].
    pub keep_changed_ns: i64,
    /// Whether the source may have lost rows or tables that the horizons do not know of.
    pub is_check_due: bool,
    /// Whether the first horizons have yet to be found.
    is_new: bool,
}

impl Finality {
    /// Continues from the checkpoint of `expiry`'s stream, with a check of what the source has lost meanwhile.
    pub fn new(expiry: &Expiry, now_ns: i64) -> Self {
        let hold = expiry.stream.progress.hold;
        let mut finality = Self {
            phase: Phase::Waiting(i64::MAX),
            hold,
            valid_hold: None,
            keep_changed_ns: expiry.stream.keep_changed_ns,
            is_check_due: true,
            is_new: hold.is_none(),
        };
        finality.restart(expiry, now_ns);
        finality
    }

    /// Starts again, after a change of KEEP or a jump of the clock.
    pub fn restart(&mut self, expiry: &Expiry, now_ns: i64) {
        let hold = self.hold.filter(|hold| hold.keep_changed_ns == self.keep_changed_ns);
        let (stream, options) = (&expiry.stream, &expiry.database.options);
        let wait = ExpiryWait { hold, ..stream.expiry_wait() };
        self.valid_hold = wait.valid_hold(options, stream.source_relation(), now_ns);
        self.phase = Phase::Waiting(advance_due_ns(stream, options, self.valid_hold));
    }

    pub const fn hold(&self) -> Option<ExpiryHold> {
        self.hold
    }

    /// When it has work, unless the stream computes from stored rows.
    pub fn due_ns(&self) -> Option<i64> {
        match self.phase {
            Phase::Waiting(due_ns) => (due_ns < i64::MAX).then_some(due_ns.max(0)),
            _ => Some(0),
        }
    }

    pub const fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Ready(_))
    }

    pub const fn note_caught_up(&mut self) {
        if let Phase::CatchingUp(now_ns) = self.phase {
            self.phase = Phase::Ready(now_ns);
        }
    }

    /// Notes that the horizons are stored.
    pub fn note_saved(&mut self, expiry: &Expiry, now_ns: i64) {
        if let Phase::Advanced(hold) = self.phase {
            self.hold = Some(hold);
            self.restart(expiry, now_ns);
        }
    }

    /// Repeats the advance at `due_ns`, because its horizons could not be stored.
    pub const fn postpone(&mut self, due_ns: i64) {
        self.phase = Phase::Waiting(due_ns);
    }

    /// Begins an advance if one is due.
    pub async fn begin(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let now_ns = cx.statement.now_ns;
        if matches!(self.phase, Phase::Waiting(due_ns) if due_ns <= now_ns) {
            retention::summary(cx).await?;
            self.phase = match cx.engine.clock().expiry_now_ns() {
                Some(trusted_ns) => Phase::CatchingUp(trusted_ns),
                None => Phase::Waiting(now_ns.saturating_add(CLOCK_POLL_NS)),
            };
        }
        Ok(())
    }

    /// Advances the horizons. All noted changes must be in the target.
    pub async fn advance(&mut self, cx: &mut Context<'_>, worker: &mut Worker) -> Result<()> {
        let Phase::Ready(checked_ns) = self.phase else { return Ok(()) };
        let now_ns = checked_ns.saturating_sub(WRITE_MARGIN_NS);
        if let Some(until_ns) = Box::pin(advance::advance(cx, worker, now_ns)).await? {
            retention::confirm(cx)?;
            let keep_digest = cx.expiry.database.options.keep_digest(cx.expiry.stream.source_relation());
            let keep_changed_ns = self.keep_changed_ns;
            self.phase = Phase::Advanced(ExpiryHold { until_ns, checked_ns, keep_digest, keep_changed_ns });
        }
        Ok(())
    }

    /// Makes the horizons cover what the source has lost. `fills_history` says that the stream computes from stored rows.
    pub async fn check(
        &mut self,
        cx: &mut Context<'_>,
        worker: &mut Worker,
        fills_history: bool,
    ) -> Result<()> {
        if cx.plan().partitioning() == Partitioning::PerTable {
            worker.children.load_all(cx).await?;
        }
        // Once KEEP has changed, the stream cannot tell what it hid before. It computes those rows instead.
        let hidden_at_ns = match self.keep_changed_ns {
            0 => Some(cx.engine.clock().hiding_now_ns()),
            changed_ns => (changed_ns == cx.expiry.stream.created_ns).then_some(changed_ns),
        };
        let (mut hidden, mut newest) = (HashMap::new(), None);
        if let Some(now_ns) = hidden_at_ns.filter(|_| self.is_new) {
            let is_upgraded = self.keep_changed_ns == 0;
            let rows = Box::pin(expired_rows::at(cx, now_ns)).await?;
            newest = rows.iter().map(|of| (of.rows.last_inclusive, Arc::clone(&of.table))).max();
            hidden = Box::pin(expired_rows::before_stream(cx, &worker.children, rows, now_ns, is_upgraded))
                .await?;
        }
        cx.is_new = self.is_new && hidden_at_ns.is_some();
        let has_grown = Box::pin(loss::check_all(cx, &worker.children, hidden)).await?;
        // The window at the edge of KEEP has visible rows, but gets no result.
        if let Some((time, table)) = newest.filter(|_| has_grown && fills_history) {
            let keys = cx.plan().starts(range(time, time));
            if !cx.plan().window().is_variable() && !has_results(cx, keys).await? {
                cx.note_final(Some(&table), keys.last_inclusive);
            }
        }
        (self.is_check_due, self.is_new, cx.is_new) = (false, false, false);
        Ok(())
    }
}
