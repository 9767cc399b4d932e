//! openraft's types, filled in. The aliases are what the rest of the crate says.

use model::cold::ColdCollect as _;
use model::{DnodeId, Version};
use openraft::EmptyNode;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};

pub(crate) type Term = CommittedLeaderId<u64>;
pub(crate) type LogId = openraft::LogId<Term>;
pub(crate) type Vote = openraft::Vote<LeaderId<u64, u64>>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<Term, Membership>;
pub(crate) type SnapshotMeta = openraft::storage::SnapshotMeta<Term, Membership>;
/// Only a position: the host moves the data.
pub(crate) type Snapshot = openraft::storage::Snapshot<Term, Membership, ()>;

/// No node has this id. A vote for it grants nothing in its term.
pub(crate) const NOBODY: u64 = 0;

/// The id of the record at `version` that a leader of `term` proposed.
pub(crate) fn log_id(version: Version, term: u64) -> LogId {
    LogId::new(Term::new(term), version.get())
}

/// The version after `id`.
pub(crate) fn next_of(id: Option<LogId>) -> Version {
    id.map_or(Version::ZERO, |id| Version(id.index).next())
}

/// The dnode with a Raft node id. Every id comes from a dnode's, so it fits.
pub(crate) fn dnode(node: u64) -> DnodeId {
    DnodeId(u32::try_from(node).unwrap_or(u32::MAX))
}

/// The membership in which exactly `voters` vote.
pub(crate) fn membership_of(voters: impl IntoIterator<Item = u64>) -> Membership {
    Membership::new_with_defaults(vec![voters.into_iter().cold_collect()], [])
}

pub(crate) trait MembershipExt {
    fn has_voter(&self, node: u64) -> bool;
    fn has_only_voter(&self, node: u64) -> bool;
    /// Whether a voter or learner other than `node` exists.
    fn has_others(&self, node: u64) -> bool;
    /// Whether `agrees` holds for a majority of the voters, and of both sets while they change.
    fn has_quorum(&self, agrees: impl Fn(u64) -> bool) -> bool;
}

impl MembershipExt for Membership {
    fn has_voter(&self, node: u64) -> bool {
        self.get_joint_config().iter().any(|voters| voters.contains(&node))
    }

    fn has_only_voter(&self, node: u64) -> bool {
        self.has_voter(node)
            && self.get_joint_config().iter().all(|voters| voters.iter().all(|id| *id == node))
    }

    fn has_others(&self, node: u64) -> bool {
        self.nodes().any(|(id, _)| *id != node)
    }

    fn has_quorum(&self, agrees: impl Fn(u64) -> bool) -> bool {
        let mut sets = self.get_joint_config().iter();
        sets.all(|voters| voters.iter().filter(|id| agrees(**id)).count() * 2 > voters.len())
    }
}
