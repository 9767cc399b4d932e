use model::DnodeId;
use serde::{Deserialize, Serialize};

/// What a replica does in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Orders the log.
    Leader,
    /// Votes and follows.
    #[default]
    Follower,
    /// Has campaigned and not yet found a leader.
    Candidate,
    /// Follows without a vote, or is no member at all.
    Learner,
}

/// A replica's view of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// This replica's role.
    pub role: Role,
    /// The Raft term.
    pub term: u64,
    /// The leader, while this replica hears from it.
    pub leader: Option<DnodeId>,
    /// Set while this replica leads and has applied every earlier record: the term in which that began. A lone voter
    /// keeps it through storage errors, although each recovery starts a new Raft term.
    pub serving_term: Option<u64>,
    /// The voters of the last membership in the log; both sets while they change.
    pub voters: Vec<DnodeId>,
    /// The other members.
    pub learners: Vec<DnodeId>,
    /// The leader no longer has the records that this replica lacks. The host must replace the replica with a snapshot.
    pub needs_snapshot: bool,
}
