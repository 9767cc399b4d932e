//! A managed consumer: reads topics in a consumer group, delivers each partition in packs, and commits them in the background.
//!
//! Delivery is at least once. The rules that keep it so:
//! - An offset is committed only when every item before it is delivered or recorded as a dead letter.
//! - Undelivered items are discarded only when the client has forgotten its position too, so that both restart from the
//!   committed offset.
//! - A vgroup without a committed offset is read from its first retained version, never from the end.

mod burst;
mod commits;
mod delivery;
mod partition;
mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use client::{AutoOffsetReset, Consumer, ConsumerSettings, Message};
use model::cold::ColdCollect as _;
use model::integration::StartOffset;
use model::{Error, Result};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::Host;
use crate::pack::{GivenUp, Settled};
use crate::stop::Stop;
use crate::work::{Items, PartitionId, Work};
pub(crate) use delivery::{on_workers, panicked};
pub(crate) use partition::Limits;
use session::Session;

/// The pause before a failed subscription, commit or dead letter is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A refusal may come from a node whose catalog lags, so only this many in a row are final.
const REFUSALS_MAX: u32 = 5;
/// How long leaving the group may take. After that the group waits for the session timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The shortest session timeout that a consumer group accepts.
const SESSION_TIMEOUT_MS_MIN: u32 = 6_000;

/// What a managed consumer delivers to and reports to.
#[async_trait]
pub(crate) trait Handler: Send + Sync + 'static {
    type Item: Work;

    /// Splits a message.
    fn items(&self, message: &Message) -> Items<Self::Item>;
    /// Makes attempts to deliver a pack, until every item is settled or `stop` interrupts them.
    async fn settle(&self, partition: &PartitionId, items: &Arc<Vec<Self::Item>>, stop: &Stop) -> Settled;
    /// Stores items that were given up. It is called until it succeeds.
    async fn dead_letters(&self, partition: &PartitionId, letters: &[(Self::Item, GivenUp)]) -> Result<()>;
    /// How many rows of each WAL record the receiver remembers to have refused. It may wait for the receiver.
    async fn refused_rows(&self, _partition: &PartitionId) -> BTreeMap<u64, usize> {
        BTreeMap::new()
    }
    /// Describes items that failed in an earlier pack and can no longer be delivered.
    fn take_loss(&self, _partition: &PartitionId) -> Option<Error> {
        None
    }
    /// Stores such a loss. It is called until it succeeds.
    async fn record_loss(&self, _loss: &Error) -> Result<()> {
        Ok(())
    }
    /// The first message of a partition has come since another member may have had it.
    fn partition_started(&self) {}
    /// The partitions of this member, at least once a second.
    fn set_assigned(&self, _partitions: &mut dyn Iterator<Item = &PartitionId>) {}
    /// Retention has deleted undelivered records.
    fn backlog_lost(&self, error: Error);
    /// The current problem of a partition, or with `None` of the subscription.
    fn set_problem(&self, partition: Option<&PartitionId>, problem: Option<Error>);
}

/// What to read.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) group: String,
    pub(crate) client_id: String,
    pub(crate) session_timeout_ms: u32,
    pub(crate) topics: Vec<String>,
    /// Earlier versions are skipped.
    pub(crate) start: BTreeMap<PartitionId, u64>,
    pub(crate) limits: Limits,
    /// A pack that is not full waits until no message has come for this long. Zero starts it at once.
    pub(crate) burst_gap: Duration,
    /// Rows that were written with this mark are skipped. 0 skips none.
    pub(crate) excluded_mark: u32,
}

/// [`Options::start`] as the catalog stores it.
pub(crate) fn start_versions(start: &[StartOffset]) -> BTreeMap<PartitionId, u64> {
    let id = |start: &StartOffset| PartitionId { topic: start.topic.clone(), vgroup: start.vgroup.0 };
    start.iter().map(|start| (id(start), start.version)).cold_collect()
}

/// A managed consumer.
pub(crate) struct Managed<H> {
    pub(crate) handler: H,
    pub(crate) options: Options,
    /// Runs [`Handler::settle`]. Calls to the server stay on the caller's runtime.
    pub(crate) workers: Handle,
    pub(crate) stop: Stop,
}

impl<H: Handler> Managed<H> {
    /// Consumes until stopped. After a removal from the group it joins again and resumes at the committed offsets.
    ///
    /// # Errors
    /// The server refuses the subscription, or the handler has panicked.
    pub(crate) async fn run(self: Arc<Self>, host: &dyn Host) -> Result<()> {
        let mut refusals = 0;
        while !self.stop.is_requested() {
            let consumer = Arc::new(host.consumer(self.consumer_config())?);
            consumer.exclude_mark(self.options.excluded_mark);
            let ended = match self.subscribe(&consumer).await {
                Ok(()) => {
                    refusals = 0;
                    self.handler.set_problem(None, None);
                    Session::new(Arc::clone(&self), Arc::clone(&consumer)).run().await
                }
                Err(error) => {
                    refusals += u32::from(!error.may_retry());
                    if refusals < REFUSALS_MAX { Ok(Some(error)) } else { Err(error) }
                }
            };
            if !matches!(timeout(LEAVE_TIMEOUT, consumer.close()).await, Ok(Ok(()))) {
                tracing::debug!(group = self.options.group, "cannot leave the consumer group");
            }
            let Some(error) = ended? else { break };
            tracing::info!(group = self.options.group, %error, "joining the consumer group again");
            self.handler.set_problem(None, Some(error));
            let _ = timeout(RETRY_PAUSE, self.stop.requested()).await;
        }
        Ok(())
    }

    /// A stop gives the subscription time to finish, because only a full member can leave the group at once.
    async fn subscribe(&self, consumer: &Consumer) -> Result<()> {
        tokio::select! {
            subscribed = consumer.subscribe(self.options.topics.clone()) => subscribed,
            () = async { self.stop.requested().await; sleep(LEAVE_TIMEOUT).await } => Ok(()),
        }
    }

    fn consumer_config(&self) -> ConsumerSettings {
        let mut settings = ConsumerSettings::new(self.options.group.clone());
        settings.client_id = self.options.client_id.clone();
        settings.auto_offset_reset = AutoOffsetReset::Earliest;
        settings.enable_auto_commit = false;
        settings.session_timeout_ms = self.options.session_timeout_ms.max(SESSION_TIMEOUT_MS_MIN);
        settings.heartbeat_interval_ms = 1_000;
        // Both are small against a partition's queue, because a pause discards what was prefetched.
        settings.min_poll_rows = 2_048;
        settings.messages_ahead = 4;
        settings
    }
}
