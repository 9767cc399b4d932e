//! Identifies the topics and vgroups that a consumer reads.

use model::Precision;

/// One vgroup of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) topic: u64,
    pub(crate) vgroup: u32,
}

impl Key {
    /// The key for errors of a whole topic, whichever of its vgroups are assigned. No vgroup has the number 0.
    pub(super) const fn of_topic(topic: u64) -> Self {
        Self { topic, vgroup: 0 }
    }
}

/// A subscribed topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicInfo {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) database: String,
    pub(crate) precision: Precision,
}
