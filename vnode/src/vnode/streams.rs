//! The methods of a [`Vnode`] that streams use: the change feed of their source, and the fence of their target.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Error, Result, TableUid, Version};

use super::Vnode;
use crate::blocking::blocking;
use crate::changes::{self, ChangeBatch, ChangesRequest};
use crate::propose;
use crate::record::Fence;

impl Vnode {
    /// Reads a bounded number of changes, on a blocking thread. Does not wait for new records.
    ///
    /// # Errors
    /// [`Code::NotLeader`]; [`Code::ShuttingDown`]; I/O errors and WAL corruption.
    #[inline(never)]
    pub fn read_changes(&self, request: ChangesRequest) -> BoxFuture<'_, Result<ChangeBatch>> {
        Box::pin(async move {
            if *self.replica.closing.borrow() {
                return Err(Error::of(Code::ShuttingDown));
            }
            self.serving_term()?;
            let mut batch = changes::seek(&self.replica, request.from);
            if batch.lost {
                // A deposed leader's log may end before a position that its successor returned.
                self.read_barrier().await?;
                batch = changes::seek(&self.replica, changes::skip_deleted(&self.replica, &request));
            }
            changes::skip_unchanged(&self.replica, request.relation, &mut batch);
            if !batch.is_caught_up() {
                let replica = Arc::clone(&self.replica);
                batch = blocking(move || changes::fill(&replica, &request, batch)).await?;
            }
            Ok(changes::mark_power_loss(&self.replica, request.from, batch))
        })
    }

    /// Waits until [`read_changes`](Self::read_changes) may find something at `from`, but at most a few seconds.
    ///
    /// # Errors
    /// [`Code::NotLeader`].
    #[inline(never)]
    pub fn await_changes(&self, from: Version) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.serving_term()?;
            changes::wait(&self.replica, from).await;
            Ok(())
        })
    }

    /// As [`await_changes`](Self::await_changes), but writes to other relations do not end the wait. Returns false if it has
    /// ended only because of the time.
    ///
    /// # Errors
    /// [`Code::NotLeader`].
    #[inline(never)]
    pub fn await_relation(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            self.serving_term()?;
            Ok(changes::wait_for_relation(&self.replica, relation, from).await)
        })
    }

    /// As [`change_lag`](Self::change_lag), but 0 if only other relations were written from `from` on.
    ///
    /// # Errors
    /// [`Code::NotLeader`].
    #[inline(never)]
    pub fn relation_lag(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let lag = self.change_lag(from).await?;
            if lag == 0 || self.replica.state.read().relation_ends.of(relation) > from {
                return Ok(lag);
            }
            let batch = changes::seek(&self.replica, from.max(self.replica.group.log().first_version()));
            Ok(u64::from(batch.lost || batch.sealed))
        })
    }

    /// The number of versions from `from` to the shown end. At least 1 if the reader has yet to learn of lost records
    /// or to move on to the children of a split.
    ///
    /// # Errors
    /// [`Code::NotLeader`].
    #[inline(never)]
    pub fn change_lag(&self, from: Version) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            self.read_barrier().await?;
            let ChangeBatch { next, end, lost, sealed, .. } = changes::seek(&self.replica, from);
            Ok(self.replica.group.log().count_records(next.min(end)..end).max(u64::from(lost || sealed)))
        })
    }

    /// Refuses the stream's writes and deletes of lower epochs from now on, including queued and resent ones, and makes
    /// every applied record durable. Idempotent.
    ///
    /// # Errors
    /// [`Code::StreamFenced`] if the vnode has a higher epoch; [`Code::VgroupSplit`]; WAL errors.
    #[inline(never)]
    pub fn fence(&self, fence: Fence) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.serving_term()?;
            let is_current = {
                let state = self.replica.state.read();
                state.fences.epoch(fence.owner) == Some(fence.epoch) && state.sealed_at().is_none()
            };
            let proposer = &self.replica.proposer;
            if is_current {
                // A stream calls this for each of its checkpoints, so it must not block other writes as an exclusive record
                // does.
                return proposer.sync().await;
            }
            proposer
                .durable(|state, context, _| propose::control::fence(state, context, fence))
                .await
                .map(drop)
        })
    }
}
