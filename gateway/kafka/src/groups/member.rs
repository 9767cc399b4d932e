//! A member of a group.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use model::TopicId;

/// What each member, protocol and topic counts for, beside its text and bytes.
pub(super) const ENTRY_BYTES: usize = 128;

/// Names a JoinGroup or SyncGroup that waits for its reply.
pub(super) type Ticket = u64;

/// What a member has said about itself in its last JoinGroup.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    pub user: Arc<str>,
    pub client_id: String,
    pub peer: SocketAddr,
    /// `group.instance.id`, which makes it a static member.
    pub instance_id: Option<String>,
    pub session_timeout_ms: u64,
    pub rebalance_timeout_ms: u64,
    /// Its assignors in order of preference, each with its subscription.
    pub protocols: Vec<(String, Bytes)>,
    /// The subscribed topics that exist and that its user may read.
    pub topics: BTreeSet<TopicId>,
}

impl Profile {
    pub fn subscription(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, subscription)| subscription)
    }

    pub fn bytes(&self) -> usize {
        let protocols = self.protocols.iter().map(|(name, bytes)| ENTRY_BYTES + name.len() + bytes.len());
        let names = self.client_id.len() + self.instance_id.as_ref().map_or(0, String::len);
        ENTRY_BYTES * (1 + self.topics.len()) + names + protocols.sum::<usize>()
    }
}

#[derive(Debug)]
pub(super) struct Member {
    pub profile: Profile,
    /// From the leader. Empty until the leader's SyncGroup.
    pub assignment: Bytes,
    /// Its JoinGroup while the group is joining, or its SyncGroup while the group is syncing.
    pub waiting: Option<Ticket>,
    /// Its accepted commits that have not finished.
    pub commits: usize,
    pub seen_ms: u64,
    pub first_join_ms: u64,
    pub last_join_ms: u64,
    /// When it last entered a generation.
    pub generation_ms: Option<u64>,
}

impl Member {
    pub const fn new(profile: Profile, now_ms: u64) -> Self {
        Self {
            profile,
            assignment: Bytes::new(),
            waiting: None,
            commits: 0,
            seen_ms: now_ms,
            first_join_ms: now_ms,
            last_join_ms: now_ms,
            generation_ms: None,
        }
    }

    /// A member cannot send a heartbeat while its connection waits for a reply.
    pub const fn has_timed_out(&self, now_ms: u64) -> bool {
        self.waiting.is_none()
            && self.commits == 0
            && now_ms >= self.seen_ms + self.profile.session_timeout_ms
    }
}
