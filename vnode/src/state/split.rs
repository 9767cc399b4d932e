//! A vnode's part in splits: it may be the child of one, and the parent of the next.

use std::sync::Arc;

use model::{TopicId, Version};
use raft::LogPosition;

use super::{HOLD_IDLE_NS, VnodeState};
use crate::record::TopicDefinition;

/// The default is a vnode that no split has touched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SplitState {
    /// For a child, the first version of its own WAL. Earlier versions are the parent's.
    pub(crate) origin: Option<Version>,
    /// For a parent, set by the Seal record.
    pub(crate) seal: Option<Seal>,
}

/// The state at the Seal record that later records can still change. Replicas fork at different times, and must all
/// build the same children.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seal {
    pub(crate) at: LogPosition,
    pub(crate) topics: Vec<Arc<TopicDefinition>>,
    /// Groups that had an offset, a start position or an owner. They continue at the children's first record.
    pub(crate) groups: Vec<SealedGroup>,
    /// Whether a keep version was set.
    pub(crate) has_keep_version: bool,
    /// This replica has deleted its data files. Not replicated.
    pub(crate) rows_released: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SealedGroup {
    pub(crate) topic: TopicId,
    pub(crate) group: String,
    /// It had never committed, so it may still begin a snapshot in the children.
    pub(crate) is_new: bool,
    /// Its hold on the WAL, which the children inherit.
    pub(crate) hold_ns: Option<i64>,
}

impl VnodeState {
    pub(super) fn apply_seal(&mut self, at: LogPosition) {
        if self.split.seal.is_some() {
            return;
        }
        let groups = self.topics.iter().flat_map(|topic| {
            let groups = self.groups.of_topic(topic.id);
            groups
                .filter(|(_, held)| held.owner.is_some() || held.committed.is_some() || held.start.is_some())
                .map(|(group, held)| SealedGroup {
                    topic: topic.id,
                    group: group.clone(),
                    is_new: held.is_new(self.split.origin),
                    hold_ns: held.hold_ns,
                })
        });
        self.relation_ends.note_all(self.shown_end);
        self.split.seal = Some(Seal {
            at,
            topics: self.topics.iter().cloned().collect(),
            groups: groups.collect(),
            has_keep_version: self.keep.is_some(),
            rows_released: false,
        });
    }

    /// The version of the Seal record. No row or table changes after it.
    #[must_use]
    pub fn sealed_at(&self) -> Option<Version> {
        self.split.seal.as_ref().map(|seal| seal.at.version)
    }

    /// The version from which retention must keep the WAL. A sealed vnode ignores a keep version that no deliverable
    /// record follows, because it would hold the last segment for ever.
    pub(crate) fn retain_from(&self, now_ns: i64) -> Option<Version> {
        let keep = self.keep.map(|keep| keep.from);
        let keep = keep.filter(|from| self.split.seal.is_none() || *from < self.shown_end);
        keep.into_iter().chain(self.held_from(now_ns.saturating_sub(HOLD_IDLE_NS))).min()
    }
}
