//! When a damaged replica may be replaced.

use model::DnodeId;
use routing::DnodeReport;

/// Whether `dnode` may give up its damaged replica: every other one of the voters `replicas` is open, the leader's is healthy, and no damaged one
/// with a lower id goes first.
pub(super) fn may_rebuild(dnode: DnodeId, group: u32, replicas: &[DnodeId], reports: &[DnodeReport]) -> bool {
    let mut has_source = false;
    for other in replicas.iter().filter(|other| **other != dnode) {
        let report = reports.iter().find(|report| report.dnode == *other);
        let replica = report.and_then(|report| report.replicas.iter().find(|replica| replica.group == group));
        match replica.and_then(|replica| Some((replica.role?, replica.note.is_empty()))) {
            None => return false,
            Some((_, false)) if *other < dnode => return false,
            Some((role, is_healthy)) => has_source |= role == raft::Role::Leader && is_healthy,
        }
    }
    has_source && (replicas.len() > 2 || !replicas.contains(&dnode))
}

#[cfg(test)]
mod tests {
    use raft::Role::{Follower, Leader};

    use super::*;
    use routing::ReplicaReport;

    #[test]
    fn a_damaged_replica_is_given_up_only_while_the_others_can_replace_it() {
        let check = |others: &[(u32, Option<raft::Role>, &str)]| {
            let report = |&(dnode, role, note): &(u32, _, &str)| DnodeReport {
                dnode: DnodeId(dnode),
                started_ns: 0,
                clock: model::ClockStatus::default(),
                replicas: vec![ReplicaReport { group: 5, role, note: note.into(), ..Default::default() }],
            };
            may_rebuild(DnodeId(2), 5, &[1, 2, 3].map(DnodeId), &Vec::from_iter(others.iter().map(report)))
        };
        assert!(check(&[(1, Some(Leader), ""), (3, Some(Follower), "")]));
        assert!(check(&[(1, Some(Leader), ""), (3, Some(Follower), "damaged")]), "the lower id goes first");
        assert!(!check(&[(1, Some(Follower), "damaged"), (3, Some(Leader), "")]));
        assert!(!check(&[(1, Some(Follower), ""), (3, Some(Leader), "damaged")]));
        assert!(!check(&[(1, Some(Leader), ""), (3, None, "restoring")]));
        assert!(!check(&[(1, Some(Leader), "")]));
        assert!(!check(&[(1, Some(Follower), ""), (3, Some(Follower), "")]));
    }
}
