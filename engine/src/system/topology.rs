//! The placement in the metadata, joined with what the reachable dnodes report.

use std::sync::Arc;

use mnode::Metadata;
use model::backup::{RESTORED_VERSION_MIN, day_of_version, version_after_restore};
use model::cold::ColdSort as _;
use model::{DnodeId, Version, VgroupId};
use raft::Role;
use routing::{DnodeReport, ReplicaReport};

use crate::engine::Engine;

pub(super) struct Topology {
    pub metadata: Arc<Metadata>,
    reports: Vec<DnodeReport>,
}

/// One replica of a group.
pub(super) struct Replica<'a> {
    pub dnode: DnodeId,
    /// Its Raft role, or `offline`, `restoring` or `damaged`.
    pub status: &'static str,
    /// What is wrong with it.
    pub note: Option<&'a str>,
    /// `None` unless it is running.
    pub report: Option<&'a ReplicaReport>,
}

impl Engine {
    pub(super) async fn topology(&self) -> Topology {
        let reports = self.cluster.reports().await;
        Topology { metadata: self.cache.metadata(), reports }
    }
}

impl Topology {
    /// `None` if the dnode did not answer.
    pub fn report(&self, dnode: DnodeId) -> Option<&DnodeReport> {
        self.reports.iter().find(|report| report.dnode == dnode)
    }

    /// A vgroup's replicas in id order, then those that a move is adding.
    pub fn replicas(&self, vgroup: VgroupId) -> Vec<Replica<'_>> {
        let Some(placement) = self.metadata.placement(vgroup) else { return Vec::new() };
        let mut hosts =
            Vec::from_iter(placement.replicas.iter().chain(placement.target.iter().flatten()).copied());
        hosts.cold_sort_by_key(|dnode| (!placement.replicas.contains(dnode), *dnode));
        hosts.dedup();
        hosts.into_iter().map(|dnode| self.replica(vgroup.0, dnode)).collect()
    }

    pub fn replica(&self, group: u32, dnode: DnodeId) -> Replica<'_> {
        let stopped = |status, note| Replica { dnode, status, note: Some(note), report: None };
        let Some(node) = self.report(dnode) else { return stopped("offline", "the dnode does not answer") };
        let Some(report) = find(node, group) else { return stopped("restoring", "not created yet") };
        let note = Some(report.note.as_str()).filter(|note| !note.is_empty());
        let status = match (report.role, note) {
            (None, None) => return stopped("restoring", "not open yet"),
            (None, Some(note)) if note.starts_with("restoring") => return stopped("restoring", note),
            (None, Some(note)) => return stopped("damaged", note),
            (Some(_), Some(_)) => "damaged",
            (Some(Role::Leader), None) => "leader",
            (Some(Role::Follower), None) => "follower",
            (Some(Role::Candidate), None) => "candidate",
            (Some(Role::Learner), None) => "learner",
        };
        Replica { dnode, status, note, report: Some(report) }
    }

    /// The records that some replica has committed and this one has not applied.
    pub fn lag(&self, replica: &ReplicaReport) -> u64 {
        let peers = self.reports.iter().filter_map(|node| find(node, replica.group));
        let committed = peers.map(|peer| peer.committed).max().unwrap_or_default();
        distance(replica.applied, committed, self.metadata.origin_ns())
    }
}

/// Bounds the search for the first version after a restore.
const RESTORE_PLACES_MAX: usize = 64;

/// The versions between `from` and `to`. Across the jump of the last restore, which was at `restored_ns`, only those after
/// the jump count.
fn distance(from: Version, to: Version, restored_ns: i64) -> u64 {
    let versions = to.0.saturating_sub(from.0);
    if versions < RESTORED_VERSION_MIN.0 {
        return versions;
    }
    // The first version after the restore is not stored. It is the last value up to `to` that `version_after_restore` can
    // give for that time and for the restore day in `to`.
    let place_after = |version: Version| {
        version_after_restore(Version(version.0.saturating_sub(RESTORED_VERSION_MIN.0)), restored_ns)
    };
    let places =
        std::iter::successors(Some(place_after(day_of_version(to))), |place| Some(place_after(*place)));
    let first = places.take(RESTORE_PLACES_MAX).take_while(|place| *place <= to).last();
    first.map_or(1, |first| (to.0 - first.0).max(1))
}

fn find(node: &DnodeReport, group: u32) -> Option<&ReplicaReport> {
    node.replicas.get(node.replicas.binary_search_by_key(&group, |replica| replica.group).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jump_of_a_restore_is_no_lag() {
        let restored_ns = 1_800_000_000_000_000_000;
        let mut first = Version(100);
        for _ in 0..3 {
            first = version_after_restore(first, restored_ns);
            let end = Version(first.0 + 7);
            let lags = [Version::ZERO, Version(90), first, end].map(|from| distance(from, end, restored_ns));
            assert_eq!(lags, [7, 7, 7, 0]);
        }
    }
}
