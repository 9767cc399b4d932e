//! Decides from a group's offsets whether its snapshots form one consistent cut of the database.
//!
//! The WALs are replayed from the snapshots' versions, and a change of a super table waits for all vgroups. The snapshots
//! must therefore hold each table once, and lie between the same two changes of super tables.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;
use proto::v1;

use super::layout::Layout;

/// The group's offsets in the live and the retired vgroups.
pub(super) type Offsets = BTreeMap<u32, v1::Offsets>;

/// Whether the group has committed anything that it read.
pub(super) fn has_progress(offsets: &Offsets) -> bool {
    offsets.values().any(|at| at.committed.is_some() || (at.in_snapshot && !at.snapshot_is_unread))
}

/// The vgroups with an unfinished snapshot. A descendant's snapshot replaces that of its ancestor.
pub(super) fn unfinished(layout: &Layout, offsets: &Offsets) -> BTreeSet<u32> {
    let begun: BTreeSet<u32> =
        offsets.iter().filter(|(_, at)| at.in_snapshot).map(|(vgroup, _)| *vgroup).cold_collect();
    begun.difference(&layout.ancestors(&begun)).copied().cold_collect()
}

/// Whether the unfinished snapshots cover all tables and agree on the super tables.
pub(super) fn is_consistent(layout: &Layout, offsets: &Offsets) -> bool {
    let snapshots = unfinished(layout, offsets);
    let is_covered = |live: &u32| layout.lineage(*live).any(|vgroup| snapshots.contains(&vgroup));
    let digests: BTreeSet<u64> =
        snapshots.iter().filter_map(|vgroup| offsets.get(vgroup)).map(|at| at.stables_digest).cold_collect();
    layout.live().iter().all(is_covered) && digests.len() == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Unread snapshots, as vgroup and digest.
    fn begun(snapshots: &[(u32, u64)]) -> Offsets {
        let unread = |stables_digest| v1::Offsets {
            in_snapshot: true,
            snapshot_is_unread: true,
            stables_digest,
            ..v1::Offsets::default()
        };
        snapshots.iter().map(|(vgroup, digest)| (*vgroup, unread(*digest))).collect()
    }

    #[test]
    fn a_cut_holds_each_table_once_under_the_same_super_tables() {
        // Vgroup 3 was split into 4 and 5.
        let layout = Layout::of(vec![2, 4, 2, 5], &[(4, 3), (5, 3)]);
        let is_cut = |snapshots: &[(u32, u64)]| is_consistent(&layout, &begun(snapshots));
        assert!(is_cut(&[(2, 7), (4, 7), (5, 7)]));
        assert!(is_cut(&[(2, 7), (3, 7)]), "split during the snapshot");
        assert!(is_cut(&[(2, 7), (3, 1), (4, 7), (5, 7)]), "begun again after the split");
        assert!(!is_cut(&[]));
        assert!(!is_cut(&[(2, 7), (4, 7)]));
        assert!(!is_cut(&[(2, 7), (4, 7), (5, 8)]));
        assert!(!is_cut(&[(2, 7), (3, 7), (4, 7)]), "only one child has begun again");
    }

    #[test]
    fn an_unread_snapshot_is_no_progress() {
        let mut offsets = begun(&[(2, 7)]);
        assert!(!has_progress(&offsets));
        offsets.insert(3, v1::Offsets { in_snapshot: true, ..v1::Offsets::default() });
        assert!(has_progress(&offsets));
        offsets.insert(3, v1::Offsets { committed: Some(1), ..v1::Offsets::default() });
        assert!(has_progress(&offsets));
    }
}
