//! A follower loses the end of its WAL, while the only other replica that has those records is down.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::{DnodeId, VgroupId};
use tokio::time::sleep;
use wal::{Disk, StdDisk};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::ensure;
use crate::faults::Fault;
use crate::scenarios::{Cast, play};
use crate::schema::Kind;

/// The last segment of a replica, and where its records end.
fn log_end(cluster: &Cluster, dnode: DnodeId, vgroup: VgroupId) -> (PathBuf, usize) {
    let disk: Arc<dyn Disk> = Arc::new(StdDisk);
    let dir = cluster.volume(dnode).root.join(format!("vnode/{}/wal", vgroup.0));
    let last = wal::verify(&disk, &dir).unwrap().pop().unwrap();
    (last.file, usize::try_from(last.bytes).unwrap())
}

/// `damage` gets the segment, and the offsets at which the acknowledged records start and end.
fn survives(damage: fn(&mut Vec<u8>, usize, usize)) {
    play(async |faults, cluster, Cast { vgroup, mnode_leader: damaged, leader, follower: behind }| {
        let client = Client::on(cluster, leader)?;
        faults.inject(Fault::PowerLoss(behind)).await;
        let (segment, start) = log_end(cluster, damaged, vgroup);
        client.write(Kind::Row, client.next_slot_in(vgroup)?).await?;
        sleep(Duration::from_secs(3)).await;
        for dnode in [leader, damaged] {
            cluster.power_off(dnode, 0, None);
        }

        let (file, end) = log_end(cluster, damaged, vgroup);
        ensure(file.file_name() == segment.file_name() && start < end, "the row is in the same segment")?;
        cluster.volume(damaged).rewrite(&file, |bytes| damage(bytes, start, end));
        for dnode in [damaged, behind] {
            cluster.power_on(dnode, &DNODES);
        }
        sleep(Duration::from_secs(15)).await;
        ensure(cluster.leader(vgroup.0).is_none(), "the vgroup waits for the replica that has the row")
    });
}

#[test]
fn a_flipped_bit_in_the_last_record_loses_no_row() {
    survives(|bytes, _, end| bytes[end - 64] ^= 1);
}

#[test]
fn a_segment_that_is_cut_between_records_loses_no_row() {
    survives(|bytes, start, _| bytes.truncate(start));
}
