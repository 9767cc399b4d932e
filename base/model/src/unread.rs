//! The readers for which retention keeps WAL segments, and what each of them holds.

use serde::{Deserialize, Serialize};

use crate::{TableUid, TopicId, Version};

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
    /// When retention will delete its oldest unread message, in nanoseconds since the Unix epoch. If a size limit comes
    /// first, it is an estimate. `None` means never, or that the time cannot be foreseen.
    pub expires_ns: Option<i64>,
}

/// A reader of one vgroup that the metadata defines. It holds the WAL for as long as it is defined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceReader {
    /// A stream.
    Stream {
        /// Its id.
        id: u64,
        /// The super or normal table that it reads.
        relation: TableUid,
        /// Set if it reads only this child.
        child: Option<TableUid>,
        /// The offset in its last checkpoint.
        from: Version,
        /// How expiry waits for it.
        wait: crate::horizon::ExpiryWait,
    },
    /// An alert.
    Alert {
        /// Its topic.
        topic: TopicId,
        /// The offset in its last checkpoint, or an earlier one.
        from: Version,
    },
    /// The consumer group of an integration or a queue.
    Group {
        /// One of its topics.
        topic: TopicId,
        /// Its name.
        group: String,
        /// It resumes here unless it has committed a later offset.
        start: Version,
    },
}
