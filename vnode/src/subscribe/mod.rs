//! What consumers read: one loop over the log, from a position to the applied end.
//!
//! [`Subscription::read`] is synchronous and, but for the clock it is given, a function of the log; waiting for more is
//! [`Subscription::ready`]. A reader is woken by every applied record. A change of owner, a dropped topic and a dropped
//! group are records too, so that a parked reader learns of them in the same way, in the order of the log.
//!
//! `start` finds where to begin, `core` reads, `evaluate` says what a topic shows of a record (`rows` for its expressions, `blocks` for rows as they are, `meta` and `json` for
//! events), `together` spares groups that read in step the same work, `gather` makes batches of it; `findings` keeps what comes to light on the way.

mod blocks;
mod compiled;
mod core;
mod counters;
mod evaluate;
mod findings;
mod gather;
mod json;
mod meta;
mod rows;
mod start;
mod together;
mod types;

use std::fmt;
use std::sync::Arc;

use model::{Code, Error, Result, Version};
use tokio::sync::watch;
use wal::Watermark;

use crate::propose;
use crate::replica::Replica;

pub(crate) use compiled::TopicCache;
pub(crate) use findings::Findings;
pub use findings::{Behind, GAPS, SKIPPED_VERSIONS};
#[cfg(test)]
pub(crate) use together::Counts;
pub use types::{
    Batch, BatchKind, Block, BlockSchema, OffsetReset, Range, Read, ReadOptions, RecordRun, SubscribeRequest,
    Tables, Values,
};

pub(crate) use self::core::{Core, Log};
pub(crate) use start::{Resolved, known, remember, resolve};

/// One consumer's reading of one topic in this shard.
pub struct Subscription {
    replica: Arc<Replica>,
    topics: Arc<TopicCache>,
    core: Core,
    applied: Arc<Watermark>,
    closing: watch::Receiver<bool>,
}

impl Subscription {
    pub(crate) async fn open(
        replica: Arc<Replica>,
        topics: Arc<TopicCache>,
        findings: Arc<Findings>,
        request: SubscribeRequest,
    ) -> Result<Self> {
        let retained = replica.group.positions().first;
        let resolved = resolve(&replica.state.read(), &findings, retained, &request)?;
        let (position, skipped) = match resolved {
            Resolved::At { position, skipped } => (position, skipped),
            Resolved::Latest => (remember_latest(&replica, &request).await?, None),
        };
        let log = Log {
            wal: replica.group.log(),
            state: Arc::clone(&replica.state),
            clock: Arc::clone(&replica.clock),
            findings,
        };
        let (applied, closing) = (replica.group.applied(), replica.closing.subscribe());
        Ok(Self { replica, topics, core: Core::new(log, request, position, skipped), applied, closing })
    }

    /// Next version to read.
    #[must_use]
    pub const fn position(&self) -> Version {
        self.core.position()
    }

    /// Goes to another version. What was read and not yet handed out is forgotten.
    pub fn seek(&mut self, position: Version) {
        self.core.seek(position);
    }

    /// Looks at the log from the position on: up to the next batch, the end of what is applied, or until the shard's
    /// clock shows `deadline_ns`. Reads files: at the tail they are in memory, a backlog may come from the disk.
    ///
    /// # Errors
    /// [`Code::ConsumerMismatch`] as soon as the vgroup belongs to somebody else, also when that happens while this
    /// reads; [`Code::TopicNotExist`] once the topic is dropped; [`Code::ShuttingDown`]; I/O errors and damage of the
    /// log. The position is then where it was.
    pub fn read(&mut self, deadline_ns: i64) -> Result<Read> {
        if *self.closing.borrow() {
            return Err(Error::of(Code::ShuttingDown));
        }
        self.core.read(&self.topics, deadline_ns)
    }

    /// Waits until [`read`](Self::read) may find something new: a record applied since it last looked (a change of owner
    /// is one), or the end of the shard. Cannot miss a wake-up: see [`Watermark`]. Safe to drop and call again.
    pub async fn ready(&mut self) {
        if *self.closing.borrow_and_update() {
            return;
        }
        tokio::select! {
            biased;
            _ = self.closing.changed() => {}
            () = self.applied.passed(self.core.seen()) => {}
        }
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("vgroup", &self.replica.vgroup)
            .field("core", &self.core)
            .finish_non_exhaustive()
    }
}

/// Writes to the log that the group starts here. Whoever takes the vgroup over before the first commit, or after a
/// restart, goes on from there and not from a later "latest".
async fn remember_latest(replica: &Replica, request: &SubscribeRequest) -> Result<Version> {
    let mut here = Version(0);
    let start = |state: &crate::state::VnodeState, _: &propose::Context, _| {
        here = state.applied().next();
        start::remember(state, request)
    };
    replica.proposer.pipelined(start).await?;
    // If a power loss took the record, the next owner would start later and miss the rows in between.
    replica.proposer.sync().await?;
    Ok(start::known(&replica.state.read(), request).unwrap_or(here))
}
