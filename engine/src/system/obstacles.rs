//! What holds up the work on a vgroup.

use model::VgroupId;
use routing::DnodeLoad;

use super::topology::{Replica, Topology};

/// With less free space, a disk takes hardly a WAL segment or a checkpoint.
const FULL_BYTES: u64 = 4 << 20;

/// Empty if nothing is known to be wrong.
pub(super) fn of_vgroup(topology: &Topology, loads: &[DnodeLoad], vgroup: VgroupId) -> Vec<String> {
    let Some(placement) = topology.metadata.placement(vgroup) else { return Vec::new() };
    let (replicas, mut found) = (topology.replicas(vgroup), Vec::new());
    let leads = |replica: &Replica<'_>| replica.report.is_some_and(|it| it.role == Some(raft::Role::Leader));
    if !placement.creating && !replicas.iter().any(leads) {
        found.push(format!("vgroup {vgroup} has no leader"));
    }
    for replica in &replicas {
        let is_new = !placement.replicas.contains(&replica.dnode);
        let lag = replica.report.filter(|_| is_new).map_or(0, |report| topology.lag(report));
        found.extend(of_replica(vgroup, replica, lag, loads));
    }
    found
}

fn of_replica(vgroup: VgroupId, replica: &Replica<'_>, lag: u64, loads: &[DnodeLoad]) -> Option<String> {
    let mut causes = Vec::new();
    if let Some(load) = loads.iter().find(|load| load.dnode == replica.dnode) {
        let copies = loads.iter().flat_map(|load| &load.replicas).filter(|copy| copy.vgroup == vgroup);
        let copy_bytes = copies.map(|copy| copy.wal_bytes.saturating_add(copy.data_bytes)).max().unwrap_or(0);
        match load.disk.map(|disk| disk.free_bytes) {
            Some(free) if free < FULL_BYTES => causes.push("the disk is full".to_owned()),
            Some(free) if free < copy_bytes && replica.status == "restoring" => {
                causes.push(format!("the disk has no room for a copy of {copy_bytes} bytes"));
            }
            _ => {}
        }
        let own = load.replicas.iter().find(|own| own.vgroup == vgroup);
        causes.extend(own.and_then(|own| own.write_error.as_ref()).map(|error| error.message().to_owned()));
    }
    causes.extend(replica.note.map(str::to_owned));
    if lag > 0 {
        causes.push(format!("{lag} records behind"));
    }
    (!causes.is_empty()).then(|| format!("vgroup {vgroup} on dnode {}: {}", replica.dnode, causes.join(", ")))
}

#[cfg(test)]
mod tests {
    use model::DnodeId;
    use routing::{DiskSpace, MemoryUse, ReplicaLoad};

    use super::*;

    const MIB: u64 = 1 << 20;

    fn load(dnode: u32, free_mib: u64, replicas: Vec<ReplicaLoad>) -> DnodeLoad {
        let disk = Some(DiskSpace { free_bytes: free_mib * MIB, total_bytes: 1_000 * MIB });
        let memory = MemoryUse::default();
        DnodeLoad { dnode: DnodeId(dnode), time_ns: 0, disk, memory, process_bytes: None, replicas }
    }

    #[test]
    fn a_full_source_and_a_target_without_room_are_named() {
        let vgroup = VgroupId(2);
        let copy = ReplicaLoad {
            vgroup,
            opened_ns: 0,
            written_rows: 0,
            write_error: None,
            wal_bytes: MIB,
            data_bytes: 99 * MIB,
        };
        let loads = [load(1, 1, vec![copy]), load(2, 50, Vec::new())];
        let cause = |dnode, status, note, lag| {
            of_replica(vgroup, &Replica { dnode: DnodeId(dnode), status, note, report: None }, lag, &loads)
        };
        assert_eq!(cause(1, "leader", None, 0).unwrap(), "vgroup 2 on dnode 1: the disk is full");
        assert_eq!(
            cause(2, "restoring", Some("not created yet"), 0).unwrap(),
            "vgroup 2 on dnode 2: the disk has no room for a copy of 104857600 bytes, not created yet"
        );
        assert_eq!(cause(2, "learner", None, 7).unwrap(), "vgroup 2 on dnode 2: 7 records behind");
        assert_eq!(cause(2, "follower", None, 0), None);
    }
}
