//! What WAL retention needs from the metadata.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Result, ServiceReader, TopicId, VgroupId};
use parking_lot::RwLock;

use super::Mnode;
use super::machine::Machine;
use crate::state::{AlertOffsets, Command};

/// Lists the readers that one replica of the metadata defines. It keeps only the state alive, and answers from the last
/// one after the replica is closed.
#[derive(Clone)]
pub struct ServiceReaders(Arc<RwLock<Machine>>);

impl ServiceReaders {
    /// The streams, alerts, integrations and queues that read `vgroup`. Does no I/O.
    #[must_use]
    pub fn of(&self, vgroup: VgroupId) -> Vec<ServiceReader> {
        self.0.read().state.service_readers(vgroup)
    }
}

impl fmt::Debug for ServiceReaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceReaders").finish_non_exhaustive()
    }
}

impl Mnode {
    /// A handle for the vnodes of this node.
    #[must_use]
    pub fn service_readers(&self) -> ServiceReaders {
        ServiceReaders(Arc::clone(&self.inner.machine))
    }

    /// Stores the offsets of alerts, by their topics. Logs nothing if they are unchanged.
    ///
    /// # Errors
    /// 0x090C on a replica that does not lead.
    #[inline(never)]
    pub fn checkpoint_alerts(
        &self,
        mut offsets: BTreeMap<TopicId, AlertOffsets>,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.read_barrier().await?;
            self.inner.read(|state| offsets.retain(|topic, new| !state.has_alert_offsets(*topic, new)));
            if offsets.is_empty() {
                return Ok(());
            }
            self.inner.submit(&Command::CheckpointAlerts { offsets }).await.map(drop)
        })
    }
}
