//! Flipped bits in the data files of several replicas.

use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use mnode::ClusterChange;
use model::{DnodeId, Error, Result, VgroupId};
use vnode::Vnode;

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::ensure;
use crate::faults::Faults;
use crate::run;
use crate::schema::{DAY_MS, MIDNIGHT_MS, Wal};
use crate::world::{recover, set_up, wait_until};

pub fn replica(cluster: &Cluster, dnode: DnodeId, vgroup: VgroupId) -> Result<Arc<Vnode>> {
    cluster.node(dnode).ok_or_else(|| Error::not_leader(vgroup.0, None))?.server.vnode(vgroup)
}

pub fn replicas(cluster: &Cluster, vgroup: VgroupId) -> Vec<DnodeId> {
    cluster.metadata().unwrap().placement(vgroup).unwrap().replicas.clone()
}

/// Flips a bit in the replica's `nth` data file.
pub fn flip(cluster: &Cluster, dnode: DnodeId, vgroup: VgroupId, nth: usize) -> Result<()> {
    let mut files = replica(cluster, dnode, vgroup)?.data_files();
    files.sort_by_key(|file| file.bucket);
    let path = cluster.root_of(dnode).join(format!("vnode/{vgroup}/data")).join(&files[nth].name);
    let flipped = std::fs::read(&path).unwrap()[10] ^ 1;
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(&[flipped], 10).unwrap();
    Ok(())
}

/// Writes until every replica has closed segments.
async fn close_segments(client: &Client, vgroup: VgroupId) -> Result<()> {
    for _ in 0..100 {
        let number = client.next_slot_in(vgroup)?;
        client.insert(number, MIDNIGHT_MS - 1 - number % 4).await?;
    }
    client.check(vgroup).await
}

/// Flips a bit in the middle of the replica's oldest or newest closed segment, and lets a scrub find it.
async fn damage_segment(cluster: &Cluster, dnode: DnodeId, vgroup: VgroupId, is_newest: bool) -> Result<()> {
    let disk: Arc<dyn wal::Disk> = Arc::new(wal::StdDisk);
    let dir = cluster.root_of(dnode).join(format!("vnode/{vgroup}/wal"));
    let segments = wal::verify(&disk, &dir).unwrap();
    let segment = &segments[if is_newest { segments.len() - 2 } else { 0 }];
    // Headers and bodies start at multiples of 64. The padding between them has no checksum.
    let at = (segment.bytes.min(segment.file_bytes) / 2).next_multiple_of(64);
    let flipped = std::fs::read(&segment.file).unwrap()[usize::try_from(at).unwrap()] ^ 1;
    std::fs::OpenOptions::new()
        .write(true)
        .open(&segment.file)
        .unwrap()
        .write_all_at(&[flipped], at)
        .unwrap();
    let vnode = replica(cluster, dnode, vgroup)?;
    vnode.scrub_now().await?;
    ensure(vnode.damage().is_some(), "the scrub finds the damaged segment")
}

/// The story gets a vgroup whose replicas have one file in each of three buckets. Afterwards all must be whole.
pub fn play(story: impl AsyncFnOnce(&Arc<Cluster>, &Client, VgroupId) -> Result<()>) {
    let outcome = run(0, None, async |faults: &mut Faults| {
        let cluster = Arc::clone(&faults.cluster);
        set_up(&cluster, Wal::Retained).await?;
        let client = Client::on(&cluster, DNODES[0])?;
        let vgroup = client.layout()?.vgroups[0];
        for day in 0..3 {
            let number = client.next_slot_in(vgroup)?;
            client.insert(number, MIDNIGHT_MS - day * DAY_MS - 1 - number % 4).await?;
        }
        // The check waits until every replica has the rows.
        client.check(vgroup).await?;
        for dnode in replicas(&cluster, vgroup) {
            replica(&cluster, dnode, vgroup)?.flush().await?;
        }
        story(&cluster, &client, vgroup).await?;
        for dnode in replicas(&cluster, vgroup) {
            let vnode = replica(&cluster, dnode, vgroup)?;
            vnode.scrub_now().await?;
            ensure(vnode.damage().is_none(), "every replica is whole")?;
        }
        recover(faults).await;
        Ok(())
    });
    assert!(outcome.violation.is_none(), "{outcome:?}");
}

#[test]
fn three_replicas_with_different_damage_repair_each_other() {
    play(async |cluster, _, vgroup| {
        let dnodes = replicas(cluster, vgroup);
        for (nth, dnode) in dnodes.iter().enumerate() {
            flip(cluster, *dnode, vgroup, nth)?;
        }
        for dnode in &dnodes {
            replica(cluster, *dnode, vgroup)?.scrub_now().await?;
        }
        let is_whole =
            |dnode: &DnodeId| replica(cluster, *dnode, vgroup).is_ok_and(|it| it.damage().is_none());
        wait_until("the replicas are repaired", || dnodes.iter().all(is_whole)).await
    });
}

#[test]
fn a_move_keeps_the_only_good_copy_until_the_others_are_repaired() {
    play(async |cluster, client, vgroup| {
        let before = replicas(cluster, vgroup);
        let mut dnodes = before[..2].to_vec();
        for dnode in &dnodes {
            flip(cluster, *dnode, vgroup, 0)?;
        }
        dnodes.extend(DNODES.into_iter().find(|dnode| !before.contains(dnode)));
        client.change_cluster(ClusterChange::Redistribute { vgroup, dnodes }).await?;
        wait_until("the move ends", || !replicas(cluster, vgroup).contains(&before[2]) && cluster.is_whole())
            .await
    });
}

#[test]
fn a_replica_that_was_given_up_is_taken_back_if_it_has_the_only_good_bucket() {
    take_back(false);
}

#[test]
fn a_replica_that_cannot_replay_its_wal_is_taken_back_if_it_has_the_only_good_bucket() {
    take_back(true);
}

fn take_back(is_needed_for_replay: bool) {
    play(async |cluster, client, vgroup| {
        close_segments(client, vgroup).await?;
        let dnodes = replicas(cluster, vgroup);
        let follows =
            |dnode: &DnodeId| replica(cluster, *dnode, vgroup).is_ok_and(|it| it.serving_term().is_err());
        let victim = dnodes.iter().copied().find(follows).unwrap();
        for dnode in dnodes.iter().filter(|dnode| **dnode != victim || !is_needed_for_replay) {
            replica(cluster, *dnode, vgroup)?.flush().await?;
        }
        // The others learn of their damage only when the victim has closed its replica and asks for a snapshot.
        for dnode in dnodes.iter().filter(|dnode| **dnode != victim) {
            flip(cluster, *dnode, vgroup, 0)?;
        }
        damage_segment(cluster, victim, vgroup, is_needed_for_replay).await?;
        let is_whole =
            |dnode: &DnodeId| replica(cluster, *dnode, vgroup).is_ok_and(|it| it.damage().is_none());
        // A replica that was taken back knows of no damage until its scrub has ended.
        let disk: Arc<dyn wal::Disk> = Arc::new(wal::StdDisk);
        let dir = cluster.root_of(victim).join(format!("vnode/{vgroup}/wal"));
        let is_replaced =
            || wal::verify(&disk, &dir).is_ok_and(|reports| reports.iter().all(|it| !it.state.is_bad()));
        wait_until("the victim is replaced", || is_replaced() && is_whole(&victim)).await?;
        // Nothing may have read the third replica's file.
        for dnode in &dnodes {
            replica(cluster, *dnode, vgroup)?.scrub_now().await?;
        }
        wait_until("the replicas are repaired", || dnodes.iter().all(is_whole)).await
    });
}
