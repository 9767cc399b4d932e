//! The vgroups that an assignment marks as revoked or offline.

use std::collections::{BTreeMap, BTreeSet};

use model::{Code, Error};
use proto::v1;

use super::key::Key;

/// The revoked and offline vgroups of an assignment.
#[derive(Debug, Default)]
pub(super) struct UnavailableVgroups {
    pub(super) hand_overs: BTreeMap<u64, HandOver>,
    pub(super) revoked: BTreeSet<Key>,
    pub(super) offline: BTreeMap<Key, OfflineVgroup>,
}

/// A subscribed vgroup that cannot deliver: its vnode is offline, or its WAL is unreadable at this consumer's position.
#[derive(Clone, Debug)]
pub struct OfflineVgroup {
    /// The topic.
    pub topic: String,
    /// The vgroup.
    pub vgroup: u32,
    /// The cause.
    pub error: Error,
}

/// A hand-over that takes vgroups from this consumer.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandOver {
    pub(super) number: u64,
    /// The application has processed their messages, and the release is under way or sent.
    pub(super) released: bool,
}

impl UnavailableVgroups {
    /// Adds those of one topic.
    pub(super) fn add(&mut self, topic: &v1::AssignedTopic) {
        let key = |vgroup| Key { topic: topic.id, vgroup };
        self.revoked.extend(topic.vgroups.iter().filter(|v| v.revoked).map(|v| key(v.vgroup)));
        if let Some(number) = topic.hand_over {
            self.hand_overs.insert(topic.id, HandOver { number, released: false });
        }
        self.offline.extend(topic.offline.iter().map(|offline| {
            let error = offline.error.clone().map(proto::status::from_detail);
            let error = error.unwrap_or_else(|| Error::of(Code::InvalidVgroup));
            (key(offline.vgroup), OfflineVgroup { topic: topic.name.clone(), vgroup: offline.vgroup, error })
        }));
    }
}
