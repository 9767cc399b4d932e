//! Limits each consumer to one consume stream: the one opened last.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ConsumerId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Holds a sender for each open stream. Dropping it tells the stream that it was replaced.
#[derive(Debug, Default)]
pub(crate) struct StreamRegistry(Mutex<BTreeMap<ConsumerId, oneshot::Sender<()>>>);

impl StreamRegistry {
    /// Registers a stream in place of the consumer's previous one.
    pub(crate) fn register(self: &Arc<Self>, consumer: ConsumerId) -> Registration {
        let (sender, replaced) = oneshot::channel();
        self.0.lock().insert(consumer, sender);
        Registration { registry: Arc::clone(self), consumer, replaced }
    }
}

/// A stream's entry in the registry, removed on drop.
#[derive(Debug)]
pub(crate) struct Registration {
    registry: Arc<StreamRegistry>,
    consumer: ConsumerId,
    replaced: oneshot::Receiver<()>,
}

impl Registration {
    /// Returns when the consumer opens another stream. Must not be called again after that.
    pub(crate) async fn replaced(&mut self) {
        let _ = (&mut self.replaced).await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.replaced.close();
        let mut streams = self.registry.0.lock();
        // A sender that is still open belongs to a newer stream.
        if streams.get(&self.consumer).is_some_and(oneshot::Sender::is_closed) {
            streams.remove(&self.consumer);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_new_stream_replaces_the_previous_one_of_its_consumer() {
        let streams = Arc::<StreamRegistry>::default();
        let (mut first, mut other) = (streams.register(ConsumerId(1)), streams.register(ConsumerId(2)));
        assert!(first.replaced().now_or_never().is_none());
        let mut second = streams.register(ConsumerId(1));
        assert!(first.replaced().now_or_never().is_some());
        drop(first);
        assert!(second.replaced().now_or_never().is_none());
        assert!(other.replaced().now_or_never().is_none());
        drop((second, other));
        assert!(streams.0.lock().is_empty());
    }
}
