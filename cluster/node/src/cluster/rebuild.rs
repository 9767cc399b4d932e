//! When a damaged replica may be replaced, and which one should lead meanwhile.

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

/// Whether the other `voters` are no majority, as during a move to one replica. A leader then sends no snapshot.
pub(super) fn is_needed_for_quorum(dnode: DnodeId, voters: &[DnodeId]) -> bool {
    voters.len() <= 2 && voters.contains(&dnode)
}

/// One of the other `voters` that is open and knows of no damage.
pub(super) fn healthy_voter(
    dnode: DnodeId,
    group: u32,
    voters: &[DnodeId],
    reports: &[DnodeReport],
) -> Option<DnodeId> {
    let others = reports.iter().filter(|report| report.dnode != dnode && voters.contains(&report.dnode));
    let healthy = others.filter_map(|report| {
        let replica = report.replicas.iter().find(|replica| replica.group == group)?;
        (replica.role.is_some() && replica.note.is_empty()).then_some((replica.appended, report.dnode))
    });
    healthy.max().map(|(_, dnode)| dnode)
}

/// Whether `dnode` reports that it has no open replica of `group`. A silent node may have one.
pub(super) fn has_no_copy(dnode: DnodeId, group: u32, reports: &[DnodeReport]) -> bool {
    let report = reports.iter().find(|report| report.dnode == dnode);
    report.is_some_and(|report| report.replicas.iter().all(|it| it.group != group || it.role.is_none()))
}

/// Whether the leader of `group` has found damage, so that it sends no snapshot.
pub(super) fn is_leader_damaged(group: u32, reports: &[DnodeReport]) -> bool {
    let mut replicas = reports.iter().flat_map(|report| &report.replicas);
    replicas.any(|replica| {
        replica.group == group && replica.role == Some(raft::Role::Leader) && !replica.note.is_empty()
    })
}

#[cfg(test)]
mod tests {
    use raft::Role::{Follower, Leader};

    use super::*;
    use routing::ReplicaReport;

    #[test]
    fn one_of_two_voters_keeps_its_replica() {
        assert!(is_needed_for_quorum(DnodeId(2), &[1, 2].map(DnodeId)));
        assert!(!is_needed_for_quorum(DnodeId(2), &[DnodeId(1)]));
        assert!(!is_needed_for_quorum(DnodeId(2), &[1, 2, 3].map(DnodeId)));
    }

    #[test]
    fn a_damaged_leader_hands_over_only_to_a_healthy_voter() {
        let reports = |notes: [&str; 3]| {
            let report = |(dnode, note): (u32, &str)| {
                let role = Some(if dnode == 1 { Leader } else { Follower });
                let replicas =
                    vec![ReplicaReport { group: 5, role, note: note.into(), ..Default::default() }];
                DnodeReport { dnode: DnodeId(dnode), started_ns: 0, clock: Default::default(), replicas }
            };
            Vec::from_iter((1..).zip(notes).map(report))
        };
        let successor = |notes| healthy_voter(DnodeId(1), 5, &[1, 2, 3].map(DnodeId), &reports(notes));
        assert_eq!(successor(["damaged", "", "damaged"]), Some(DnodeId(2)));
        assert_eq!(successor(["damaged"; 3]), None);
        assert!(is_leader_damaged(5, &reports(["damaged", "", ""])));
        assert!(!is_leader_damaged(5, &reports(["", "damaged", ""])));
    }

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
