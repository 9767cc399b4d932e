//! The asynchronous operations of a [`Group`](crate::Group), without the type of its state machine.
//!
//! Generic code and the body of an `async fn` are compiled in every crate that uses them, together with all that they
//! await. These functions are not generic and return boxed futures, so openraft's core is compiled only in this crate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Clock, DnodeId, Result};
use parking_lot::RwLock;
use tokio::sync::oneshot;
use wal::{Disk, OpenReport, RetainOutcome, Retention, Version};

use crate::checkpoint::{Checkpoint, LogPosition};
use crate::error::of_wal;
use crate::opaque::Opaque;
use crate::options::GroupOptions;
use crate::proposal::{Proposal, StateMachine};
use crate::replica::Replica;
use crate::shared::Shared;
use crate::types::log_id;
use crate::{snapshot, state_files};

/// An open replica. `Group` documents the methods.
pub(crate) struct ErasedGroup {
    pub(crate) replica: Opaque<Arc<Replica>>,
}

impl ErasedGroup {
    #[inline(never)]
    pub(crate) fn open(
        options: GroupOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        state: Arc<RwLock<dyn StateMachine>>,
        checkpoint: Option<Checkpoint>,
    ) -> BoxFuture<'static, Result<(Self, OpenReport)>> {
        Box::pin(async move {
            let (replica, report) = Replica::open(options, disk, clock, state, checkpoint).await?;
            Ok((Self { replica: Box::new(Box::new(replica)) }, report))
        })
    }

    #[inline(never)]
    pub(crate) fn enqueue(
        &self,
        term: u64,
        proposal: Proposal,
    ) -> BoxFuture<'_, Result<oneshot::Receiver<Result<Version>>>> {
        Box::pin(self.replica.enqueue(term, proposal))
    }

    #[inline(never)]
    pub(crate) fn make_writable(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.replica.leading().await.map(drop) })
    }

    #[inline(never)]
    pub(crate) fn settled(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move { drop(self.replica.drain().await) })
    }

    #[inline(never)]
    pub(crate) fn read_barrier(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.replica.read_barrier())
    }

    #[inline(never)]
    pub(crate) fn set_members<'a>(
        &'a self,
        voters: &'a [DnodeId],
        learners: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.replica.set_members(voters, learners))
    }

    #[inline(never)]
    pub(crate) fn transfer_leader(&self, to: Option<DnodeId>) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.replica.transfer_leader(to))
    }

    #[inline(never)]
    pub(crate) fn export_barrier(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.replica.export_barrier())
    }

    #[inline(never)]
    pub(crate) fn export_log(&self, into: PathBuf) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.replica.shared.blocking(move |shared| snapshot::export(shared, &into)))
    }

    #[inline(never)]
    pub(crate) fn close(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.replica.close())
    }

    #[inline(never)]
    pub(crate) fn store_floor(&self, applied: LogPosition) -> BoxFuture<'_, Result<()>> {
        let upto = log_id(applied.version, applied.term);
        Box::pin(self.replica.shared.blocking(move |shared| state_files::store_floor(shared, upto)))
    }

    /// Returns the version after the last durable record.
    #[inline(never)]
    pub(crate) fn sync(&self) -> BoxFuture<'_, Result<Version>> {
        Box::pin(self.replica.shared.sync())
    }

    #[inline(never)]
    pub(crate) fn roll(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.log_work(|shared| shared.wal.roll(shared.clock.now_ns())))
    }

    #[inline(never)]
    pub(crate) fn roll_if_due(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.log_work(|shared| {
            shared.wal.roll_if_due(shared.clock.now_ns())?;
            shared.wal.rest()
        }))
    }

    #[inline(never)]
    pub(crate) fn delete_below(
        &self,
        below: Version,
        retention: Retention,
    ) -> BoxFuture<'_, Result<RetainOutcome>> {
        Box::pin(self.log_work(move |shared| {
            let (now_ns, retention) = shared.trusted(retention);
            shared.wal.retain(now_ns, below, retention)
        }))
    }

    async fn log_work<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> wal::Result<T> + Send + 'static,
    ) -> Result<T> {
        let shared = &self.replica.shared;
        let done = shared.blocking(move |shared| work(shared).map_err(of_wal)).await;
        // Rolling syncs the log. That may make waiting proposals durable, or fail and poison the log.
        shared.syncer.serve(&shared.wal, Duration::ZERO);
        shared.note_poison();
        done
    }
}
