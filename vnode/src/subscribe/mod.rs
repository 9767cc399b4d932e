//! Subscriptions read the WAL from a position up to the last applied record.
//!
//! [`Subscription::read`] is synchronous and depends only on the WAL and the clock. [`Subscription::ready`] waits
//! for the next applied record. Owner changes and dropped topics or groups are records too, so a waiting reader
//! sees them in WAL order.
//!
//! `start` resolves the first position and `core` reads. `evaluate` applies a topic to a record, using `rows` for
//! expressions, `blocks` for unchanged rows, and `meta` and `json` for events. `result_cache` shares the results
//! between groups, `batch_builder` builds batches, and `read_tracker` tracks lag, gaps and corruption. `unread` finds
//! a group's next message without a reader, and `hidden` remembers what it has passed. `backlog` tells
//! whether a group has drained the parent of a split. `snapshot` delivers the stored data before the WAL, and
//! `since` finds the version for a write time. `numbered` reads by row number instead of by version. `failure_log`
//! reports the rows on which an expression has failed.

mod backlog;
mod batch_builder;
mod blocks;
mod compiled;
mod core;
mod counters;
mod drop_losses;
mod evaluate;
mod failure_log;
mod hidden;
mod json;
mod meta;
mod numbered;
mod read_tracker;
mod recent_drops;
mod result_cache;
mod rows;
mod since;
mod snapshot;
mod start;
mod types;
mod unread;
mod wal_error;

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Error, Result, Version};
use tokio::sync::watch;
use wal::Watermark;

use self::core::{Core, Log};
use self::snapshot::{Hold, Next, Shared, SnapshotReader};
use self::start::{Resolved, resolve, start_record, stored_position};
use crate::propose;
use crate::replica::Replica;

pub(crate) use backlog::has_backlog;
pub(crate) use compiled::TopicCache;
pub(crate) use drop_losses::LossSearch;
pub use drop_losses::{DropLosses, GroupLoss};
pub use evaluate::COPY_COMMENT;
pub(crate) use numbered::find_row;
pub use numbered::{NumberedBlock, NumberedReader, RowBatch, RowBounds, RowPosition, RowRequest, RowSearch};
pub(crate) use read_tracker::ReadTracker;
pub use read_tracker::{Behind, GAPS, SKIPPED_VERSIONS};
#[cfg(test)]
pub(crate) use result_cache::Counts;
pub use since::Since;
pub(crate) use since::find_since;
pub use types::{
    Batch, BatchKind, Block, BlockSchema, OffsetReset, Range, Read, ReadOptions, RecordRun, SubscribeRequest,
    Tables, Values,
};
pub(crate) use unread::{Unread, UnreadSearch};

/// One consumer's reader of one topic on this vnode.
pub struct Subscription {
    shared: Shared,
    /// Until the snapshot is finished, `core` waits at its version.
    snapshot: Option<SnapshotReader>,
    hold: Option<Hold>,
    core: Core,
    applied: Arc<Watermark>,
    closing: watch::Receiver<bool>,
    status: watch::Receiver<raft::Status>,
}

impl Subscription {
    pub(crate) async fn open(
        replica: Arc<Replica>,
        topics: Arc<TopicCache>,
        tracker: Arc<ReadTracker>,
        request: SubscribeRequest,
    ) -> Result<Self> {
        replica.proposer.read_barrier().await?;
        tracker.enter_term(replica.proposer.serving_term()?);
        let shared = Shared { replica, topics, tracker };
        let Shared { replica, tracker, .. } = &shared;
        let snapshot = SnapshotReader::open(&shared, &request).await?;
        let resolved = match &snapshot {
            Some(snapshot) => Resolved::At { position: snapshot.version(), skipped: None },
            None => resolve(replica, tracker, &request)?,
        };
        let (position, skipped) = match resolved {
            Resolved::At { position, skipped } => (position, skipped),
            Resolved::Latest => (record_latest(replica, &request).await?, None),
        };
        let log = Log {
            wal: replica.group.log(),
            state: Arc::clone(&replica.state),
            clock: Arc::clone(&replica.clock),
            tracker: Arc::clone(tracker),
        };
        let hold = Hold::of(replica, &request);
        let (applied, closing) = (replica.group.applied(), replica.closing.subscribe());
        let (core, status) = (Core::new(log, request, position, skipped), replica.group.status());
        Ok(Self { shared, snapshot, hold, core, applied, closing, status })
    }

    /// Next version to read.
    #[must_use]
    pub const fn position(&self) -> Version {
        self.core.position()
    }

    /// Moves to another version and discards buffered data.
    pub fn seek(&mut self, position: Version) {
        self.snapshot = None;
        self.core.seek(position);
    }

    /// Reads the snapshot if the reader is in one, and otherwise the WAL as [`read`](Self::read) does. Stored rows are
    /// read on blocking threads.
    ///
    /// # Errors
    /// Those of [`read`](Self::read), damaged data files, and faults of the cold store. The next call continues after the
    /// last message.
    #[inline(never)]
    pub fn next_read(&mut self, deadline_ns: i64) -> BoxFuture<'_, Result<Read>> {
        Box::pin(async move {
            self.check_serving()?;
            while let Some(snapshot) = &mut self.snapshot {
                match snapshot.read().await? {
                    Next::Read(read) => return Ok(read),
                    Next::Finished => self.snapshot = None,
                    Next::Reopen(request) => {
                        self.snapshot = SnapshotReader::open(&self.shared, &request).await?;
                        if let Some(snapshot) = &self.snapshot {
                            self.core.seek(snapshot.version());
                        }
                    }
                }
            }
            let read = self.read(deadline_ns)?;
            if let Some(hold) = &mut self.hold {
                hold.note(&self.shared.replica, &read);
            }
            Ok(read)
        })
    }

    /// Reads the WAL until a batch is complete, the last applied record is reached, or the vnode's clock reaches
    /// `deadline_ns`. The tail of the WAL is in memory, but a backlog may need disk reads.
    ///
    /// # Errors
    /// [`Code::ConsumerMismatch`] if the vgroup has another owner, even if it changes during the read;
    /// [`Code::TopicNotExist`] if the topic was dropped; [`Code::NotLeader`]; [`Code::ShuttingDown`]; I/O errors and WAL
    /// corruption. The position is unchanged after an error.
    pub fn read(&mut self, deadline_ns: i64) -> Result<Read> {
        self.check_serving()?;
        self.core.read(&self.shared.topics, deadline_ns)
    }

    fn check_serving(&self) -> Result<()> {
        if *self.closing.borrow() {
            return Err(Error::of(Code::ShuttingDown));
        }
        self.shared.replica.group.serving_term().map(drop)
    }

    /// Waits until a record is applied after the last [`read`](Self::read), the vnode closes, or it stops leading.
    /// Wake-ups cannot be missed; see [`Watermark`]. Cancel-safe.
    #[inline(never)]
    pub fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if *self.closing.borrow_and_update() {
                return;
            }
            let (status, group) = (&mut self.status, &self.shared.replica.group);
            let deposed = async { while group.serving_term().is_ok() && status.changed().await.is_ok() {} };
            tokio::select! {
                biased;
                _ = self.closing.changed() => {}
                () = deposed => {}
                () = self.applied.passed(self.core.seen()) => {}
            }
        })
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("vgroup", &self.shared.replica.vgroup)
            .field("core", &self.core)
            .finish_non_exhaustive()
    }
}

/// Records the resolved `latest` position in the WAL. After a rebalance or restart before the first commit, the
/// next owner resumes there instead of at a newer `latest`.
async fn record_latest(replica: &Replica, request: &SubscribeRequest) -> Result<Version> {
    let mut here = Version(0);
    let start = |state: &crate::state::VnodeState, context: &propose::Context, _| {
        // The children would not inherit this start, and the group would miss their first rows.
        if !context.database.is_retired(context.vgroup) {
            context.check_not_sealed(state)?;
        }
        here = state.applied().next();
        start_record(state, request)
    };
    replica.proposer.pipelined(start).await?;
    // If a power loss took the record, the next owner would start later and miss the rows in between.
    replica.proposer.sync().await?;
    Ok(stored_position(&replica.state.read(), request).unwrap_or(here))
}
