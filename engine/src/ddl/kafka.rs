//! Registers this node's Kafka address.

use futures::future::BoxFuture;
use mnode::{KafkaAddress, KafkaChange, ROOT};
use model::{Origin, Result};
use routing::MetadataChange;

use crate::engine::Engine;

impl Engine {
    /// Tells all nodes where Kafka clients reach this one, or with `None` that it has no listener. Writes nothing if the
    /// catalog says so already.
    ///
    /// # Errors
    /// The mnode has no leader, or cannot write. The call can be repeated.
    #[inline(never)]
    pub fn advertise_kafka(&self, address: Option<KafkaAddress>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let dnode = self.cluster.id();
            if address.is_some() {
                // A stale catalog may show an address that has been replaced since.
                self.cache.admit().await?;
            }
            if self.cache.metadata().kafka().address(dnode) == address.as_ref() {
                return Ok(());
            }
            let change = MetadataChange::Kafka(KafkaChange::Advertise { dnode, address });
            self.mnode.execute(ROOT, Origin::Client, change).await
        })
    }
}
