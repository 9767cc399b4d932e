//! What a mapping has done on this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use ingest::messages::Rejections;
use model::mqtt::Message;
use parking_lot::Mutex;

/// At most one message is copied in this time.
const SAMPLE_PERIOD_NS: u64 = 1_000_000_000;
/// A longer payload is not kept.
const SAMPLE_BYTES_MAX: usize = 16 << 10;

/// The counts of a mapping on one node, since the node started.
#[derive(Clone, Debug, Default)]
pub struct MappingCounts {
    /// The messages that it has applied to.
    pub messages: u64,
    /// Those of them that gave no row.
    pub without_rows: u64,
    /// The entries that they added to the rejected log.
    pub rejected: u64,
    /// When the last one arrived, to a second.
    pub last_ns: Option<i64>,
    /// A recent one, with only its topic, payload, client id and time.
    pub sample: Option<Arc<Message>>,
}

#[derive(Default)]
pub(super) struct Activity {
    messages: AtomicU64,
    without_rows: AtomicU64,
    rejected: AtomicU64,
    sampled_ns: AtomicI64,
    sample: Mutex<Option<Arc<Message>>>,
}

impl Activity {
    pub fn count(&self, message: &Message, has_rows: bool, rejected: &Rejections) {
        self.messages.fetch_add(1, Ordering::Relaxed);
        if !has_rows {
            self.without_rows.fetch_add(1, Ordering::Relaxed);
        }
        if !rejected.is_empty() {
            self.rejected.fetch_add(rejected.entries().len() as u64 + rejected.omitted(), Ordering::Relaxed);
        }
        if self.sampled_ns.load(Ordering::Relaxed).abs_diff(message.received_ns) >= SAMPLE_PERIOD_NS {
            self.keep_sample(message);
        }
    }

    #[cold]
    fn keep_sample(&self, message: &Message) {
        self.sampled_ns.store(message.received_ns, Ordering::Relaxed);
        if message.topic.len() + message.payload.len() <= SAMPLE_BYTES_MAX {
            *self.sample.lock() = Some(Arc::new(Message {
                topic: message.topic.clone(),
                payload: message.payload.clone(),
                client_id: Arc::clone(&message.client_id),
                received_ns: message.received_ns,
                ..Message::default()
            }));
        }
    }

    pub fn counts(&self) -> MappingCounts {
        MappingCounts {
            messages: self.messages.load(Ordering::Relaxed),
            without_rows: self.without_rows.load(Ordering::Relaxed),
            rejected: self.rejected.load(Ordering::Relaxed),
            last_ns: Some(self.sampled_ns.load(Ordering::Relaxed)).filter(|ns| *ns != 0),
            sample: self.sample.lock().clone(),
        }
    }
}
