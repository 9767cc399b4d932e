//! The trait that every sink implements.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use model::{Error, Result};
use tokio::sync::watch;

use crate::item::Item;
use crate::pack::{Batching, Results};
use crate::work::PartitionId;

/// A client of an external system.
#[async_trait]
pub(crate) trait Sink: Send + Sync {
    fn batching(&self) -> Batching;

    /// Whether it stores its position with the items and ignores repeats. Its packs then hold whole WAL records, and are
    /// larger by default.
    fn is_transactional(&self) -> bool {
        false
    }

    /// The least default for `packMaxMessages`, if it is [`Batching::Pipelined`].
    fn pack_messages_min(&self) -> usize {
        1
    }

    /// A pack starts only when no message has come for this long, so that it holds a whole burst.
    fn burst_gap(&self) -> Duration {
        Duration::ZERO
    }

    /// Delivers items of one partition, and sets the result of each. Calls run concurrently.
    ///
    /// A [`Batching::Pipelined`] sink gets all unsettled items of a pack in order, and keeps the order of each originator
    /// itself. It may return without a result for the items that follow a failed one; they are passed again later.
    ///
    /// Dropping the future cancels it. Items without a result have then timed out.
    async fn send(&self, items: &[Item], results: &Results);

    /// How many rows of each WAL record it remembers to have refused, also before a restart. It waits during an outage.
    async fn refused_rows(&self, _partition: &PartitionId) -> BTreeMap<u64, usize> {
        BTreeMap::new()
    }

    /// Describes messages of `partition` that failed earlier and can no longer be delivered. It is called before each
    /// commit, and its result becomes an ERROR event.
    fn take_loss(&self, _partition: &PartitionId) -> Option<Error> {
        None
    }

    /// The connection check. Returns warnings. It is called instead of [`Self::start`].
    async fn check(&self) -> Result<Vec<String>>;

    /// Initialization. An error makes the integration Failed, and a new sink is opened later. A stop cancels it.
    async fn start(&self) -> Result<()> {
        Ok(())
    }

    /// While the value is an error, the integration is Pending with that reason, and no attempt starts. An attempt that
    /// fails meanwhile is not counted and gives nothing up, so set the value before the results.
    ///
    /// Dropping the sender makes the integration Failed with the last value.
    fn disconnected(&self) -> Option<watch::Receiver<Option<Error>>> {
        None
    }

    /// Called once after the last `send`, also if `start` has failed. It is cancelled after a few seconds.
    async fn close(&self) {}
}
