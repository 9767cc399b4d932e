//! Limits each consumer to one consume stream: the one opened last. The registry also tells a commit where the stream's
//! readers started.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{ConsumerId, Epoch, TopicId, Version, VgroupId};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// Holds a sender for each open stream. Dropping it tells the stream that it was replaced.
#[derive(Debug, Default)]
pub(crate) struct StreamRegistry(Mutex<BTreeMap<ConsumerId, Entry>>);

type Entry = (oneshot::Sender<()>, Arc<ReaderStarts>);

impl StreamRegistry {
    /// Registers a stream in place of the consumer's previous one.
    pub(crate) fn register(self: &Arc<Self>, starts: &Arc<ReaderStarts>) -> Registration {
        let consumer = starts.consumer;
        let (sender, replaced) = oneshot::channel();
        self.0.lock().insert(consumer, (sender, Arc::clone(starts)));
        Registration { registry: Arc::clone(self), consumer, replaced }
    }

    /// The reader starts of the consumer's stream, if this node serves that stream.
    pub(crate) fn starts(&self, consumer: ConsumerId) -> Option<Arc<ReaderStarts>> {
        self.0.lock().get(&consumer).map(|(_, starts)| Arc::clone(starts))
    }

    /// Forgets the skips that the readers have found, as a reconnect does.
    #[cfg(test)]
    pub(crate) fn forget_skips(&self) {
        for (_, starts) in self.0.lock().values() {
            starts.skipped.lock().clear();
            starts.without_skip.lock().clear();
        }
    }

    /// Whether a stream lets commits in `vgroup` pass without a search for skips.
    #[cfg(test)]
    pub(crate) fn is_without_skip(&self, vgroup: VgroupId) -> bool {
        self.0.lock().values().any(|(_, starts)| starts.without_skip.lock().iter().any(|key| key.1 == vgroup))
    }
}

/// How the readers of one stream began.
#[derive(Debug)]
pub(crate) struct ReaderStarts {
    pub(crate) consumer: ConsumerId,
    pub(crate) group: String,
    /// Whether the stream is in snapshot mode. A stream in WAL mode discards the unread snapshots of its vgroups.
    pub(crate) reads_snapshots: bool,
    /// The assigned vgroups in which the server may store the group's start as its offset.
    pub(crate) readers: Mutex<BTreeMap<(TopicId, VgroupId), ReaderStart>>,
    /// The subscribed topics.
    pub(crate) topics: Mutex<Vec<TopicId>>,
    /// Notified when a reader has opened.
    pub(crate) has_opened: Notify,
    /// The parents of splits that a consumer in snapshot mode has skipped and that this stream reads from the WAL, with the
    /// epoch of each reader.
    pub(crate) skipped: Mutex<BTreeMap<(TopicId, VgroupId), Epoch>>,
    /// The vgroups in which a commit under this epoch makes no skip final, apart from those in `skipped`.
    pub(crate) without_skip: Mutex<BTreeSet<(TopicId, VgroupId, Epoch)>>,
    /// A vgroup was added since the consumer's last commit.
    pub(crate) has_new_reader: AtomicBool,
    /// The consumer commits automatically, or its group has committed.
    pub(crate) has_committed: AtomicBool,
}

/// How a stream begins to read a vgroup under one epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReaderStart {
    pub(crate) epoch: Epoch,
    pub(crate) is_earliest: bool,
    pub(crate) is_open: bool,
    /// The position that the client asked for when it first opened a reader.
    pub(crate) position: Option<Version>,
    /// No start offset is left to store: the group has an offset in the vgroup, or the vgroup has another owner.
    pub(crate) is_done: bool,
}

impl ReaderStarts {
    pub(crate) fn new(open: &proto::v1::ConsumeOpen) -> Arc<Self> {
        Arc::new(Self {
            consumer: ConsumerId(open.consumer),
            group: open.group.clone(),
            reads_snapshots: open.snapshot,
            topics: Mutex::default(),
            has_opened: Notify::new(),
            readers: Mutex::default(),
            skipped: Mutex::default(),
            without_skip: Mutex::default(),
            has_new_reader: AtomicBool::new(false),
            has_committed: AtomicBool::new(open.auto_commit),
        })
    }

    /// Adds a vgroup, unless it is known under this epoch or a later one.
    pub(crate) fn add(&self, key: (TopicId, VgroupId), epoch: Epoch, is_earliest: bool) {
        let mut readers = self.readers.lock();
        if readers.get(&key).is_none_or(|known| known.epoch < epoch) {
            readers.insert(
                key,
                ReaderStart { epoch, is_earliest, is_open: false, position: None, is_done: false },
            );
            self.has_new_reader.store(true, Ordering::Relaxed);
        }
    }

    /// Ignores a reader that only restarts, for example after a seek.
    pub(crate) fn opened(&self, key: (TopicId, VgroupId), epoch: Epoch, position: Option<Version>) {
        if let Some(start) = self.readers.lock().get_mut(&key).filter(|it| it.epoch == epoch && !it.is_open) {
            (start.is_open, start.position) = (true, position);
            self.has_new_reader.store(true, Ordering::Relaxed);
            self.has_opened.notify_one();
        }
    }

    pub(crate) fn mark_done(&self, key: (TopicId, VgroupId), epoch: Epoch) {
        if let Some(start) = self.readers.lock().get_mut(&key) {
            start.is_done |= start.epoch == epoch;
        }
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
        if streams.get(&self.consumer).is_some_and(|(sender, _)| sender.is_closed()) {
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
        let register = |id| {
            streams
                .register(&ReaderStarts::new(&proto::v1::ConsumeOpen { consumer: id, ..Default::default() }))
        };
        let (mut first, mut other) = (register(1), register(2));
        assert!(first.replaced().now_or_never().is_none());
        let mut second = register(1);
        assert!(first.replaced().now_or_never().is_some());
        drop(first);
        assert!(second.replaced().now_or_never().is_none());
        assert!(other.replaced().now_or_never().is_none());
        drop((second, other));
        assert!(streams.0.lock().is_empty());
    }
}
