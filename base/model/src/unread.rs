//! The readers for which retention keeps WAL segments, and what each of them holds.

use serde::{Deserialize, Serialize};

use crate::TopicId;

/// A reader for which retention keeps the WAL that it has not read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WalHolder {
    /// A consumer group with a committed offset. Integrations and queues are groups too.
    Group {
        /// The topic that it reads.
        topic: TopicId,
        /// Its name.
        group: String,
    },
    /// A stream, by its id.
    Stream(u64),
    /// An alert, by its topic.
    Alert(TopicId),
}

/// What a reader has not read in one vgroup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadHold {
    /// The reader.
    pub holder: WalHolder,
    /// The WAL bytes on disk that are kept only because they are unread. Readers that hold the same segment each count it.
    pub bytes: u64,
    /// When retention will delete its oldest unread message, in nanoseconds since the Unix epoch. `None` means never, or
    /// that the time cannot be foreseen.
    pub expires_ns: Option<i64>,
}
