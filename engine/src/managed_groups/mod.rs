//! The consumer groups of integrations and queues, which only executors may join.

mod backlog;
mod partitions;

use model::{Code, Error, Result};

pub use self::backlog::{Backlog, ManagedGroup, PartitionBacklog, by_vgroup};
pub use self::partitions::{Partition, skip_target};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// Keeps clients out of the consumer group of an existing integration or queue.
    pub fn require_group_access(&self, session: &Session, group: &str) -> Result<()> {
        if !session.is_executor() && self.cache.metadata().is_managed_group(group) {
            return Err(Error::with(Code::ManagedGroup, format_args!("group={group}")));
        }
        Ok(())
    }
}
