//! Disks that hang or are slow. `CLUSTER_SEEDS` and `CLUSTER_SEED` choose the seeds here too.

use std::sync::Arc;
use std::time::Duration;

use model::{DnodeId, Error, Result};
use rand::RngExt as _;
use routing::MNODE_GROUP;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::{self, ensure};
use crate::common::volume::Delay;
use crate::faults::Faults;
use crate::run;
use crate::schema::{Kind, Wal};
use crate::workload::Workload;
use crate::world::{recover, set_up};

/// Covers the probe's interval, the stall and an election.
const FAILOVER_TIME: Duration = Duration::from_secs(10);
/// Shorter than the probation after a stall, and longer than every timeout of a leader.
const OBSERVATION_TIME: Duration = Duration::from_secs(20);

fn play(default_seeds: u64, story: impl AsyncFn(u64, &mut Faults, &Arc<Cluster>) -> Result<()>) {
    for seed in runtime::seeds("CLUSTER_SEED", "CLUSTER_SEEDS", default_seeds) {
        let outcome = run(seed, None, async |faults: &mut Faults| {
            let cluster = Arc::clone(&faults.cluster);
            set_up(&cluster, Wal::Retained).await?;
            // The first elections end, and the seed chooses the moment between two probes.
            sleep(Duration::from_millis(faults.random.random_range(3_000..4_000))).await;
            let played = story(seed, faults, &cluster).await;
            delay_all(&cluster, Delay::Never);
            played?;
            recover(faults).await;
            Ok(())
        });
        assert!(outcome.violation.is_none(), "seed {seed}: {outcome:?}");
    }
}

fn delay_all(cluster: &Cluster, delay: Delay) {
    DNODES.into_iter().for_each(|dnode| cluster.set_disk_delay(dnode, delay));
}

/// The terms and the leaders of every group, deposed ones included.
fn leaders(cluster: &Cluster) -> Vec<Vec<(u64, DnodeId)>> {
    let metadata = cluster.metadata().unwrap();
    let groups = metadata.placements().map(|(vgroup, _)| vgroup.0).chain([MNODE_GROUP]);
    let of_group = |group: u32| -> Vec<(u64, DnodeId)> {
        cluster.leaders(group).into_iter().map(|(term, node)| (term, node.boot.dnode)).collect()
    };
    groups.map(of_group).collect()
}

fn others_lead(cluster: &Cluster, dnode: DnodeId) -> bool {
    leaders(cluster).iter().all(|leaders| matches!(leaders[..], [(_, leader)] if leader != dnode))
}

/// The seed's lowest bit chooses between a busy and an idle cluster.
#[test]
fn a_node_whose_disk_hangs_loses_its_leaderships_until_it_has_been_well_for_a_while() {
    play(2, async |seed: u64, faults: &mut Faults, cluster: &Arc<Cluster>| {
        let is_busy = seed.is_multiple_of(2);
        let group = if is_busy { MNODE_GROUP } else { faults.choose_vgroup().0 };
        let node = cluster.leader(group).ok_or_else(|| Error::not_leader(group, None))?;
        let hung = node.boot.dnode;
        let client = Client::on(cluster, DNODES.into_iter().find(|dnode| *dnode != hung).unwrap())?;
        let workload = is_busy.then(|| Workload::start(cluster, &mut faults.random));
        cluster.set_disk_delay(hung, if faults.random.random() { Delay::Hung } else { Delay::HungSyncs });
        // A statement that the old leader has taken must not wait for its disk.
        let in_flight =
            async { if is_busy { client.write(Kind::Stable, client.next_slot()).await } else { Ok(()) } };
        futures::future::join(in_flight, sleep(FAILOVER_TIME)).await.0?;

        ensure(others_lead(cluster, hung), "the other nodes lead")?;
        ensure(node.components.cluster.check_ready().is_err(), "the node is not ready")?;
        ensure(client.node.components.cluster.disk_stall(hung).is_some(), "its peers know why")?;
        client.write(Kind::Stable, client.next_slot()).await?;
        for &vgroup in &client.layout()?.vgroups {
            client.write(Kind::Row, client.next_slot_in(vgroup)?).await?;
        }
        let flushed = timeout(FAILOVER_TIME / 2, client.flush()).await;
        ensure(matches!(flushed, Ok(Ok(()))), "a flush skips the stalled replica")?;

        cluster.set_disk_delay(hung, Delay::Never);
        sleep(OBSERVATION_TIME).await;
        ensure(others_lead(cluster, hung), "the node does not lead again yet")?;
        if let Some(workload) = workload {
            workload.stop().await;
        }
        ensure(node.components.cluster.disk_stall(hung).is_none(), "the stall has ended")
    });
}

#[test]
fn slow_disks_and_disks_that_all_hang_change_no_leader() {
    play(1, async |_: u64, faults: &mut Faults, cluster: &Arc<Cluster>| {
        let (before, client) = (leaders(cluster), Client::on(cluster, DNODES[0])?);
        let (one, slow_ms) =
            (faults.random.random_range(0..DNODES.len()), faults.random.random_range(1_000..2_500));
        let (slow, very_slow) = (Duration::from_millis(slow_ms), Duration::from_secs(7));
        for (dnodes, delay) in [
            (&DNODES[one..=one], Delay::SlowSyncs(slow)),
            (&DNODES[..], Delay::SlowSyncs(slow)),
            (&DNODES[..], Delay::SlowSyncs(very_slow)),
            (&DNODES[..], Delay::Hung),
        ] {
            dnodes.iter().for_each(|dnode| cluster.set_disk_delay(*dnode, delay));
            let slot = client.next_slot_in(faults.choose_vgroup())?;
            // The write may time out. The oracle then takes its outcome for unknown.
            let write = async { drop(client.write(Kind::Row, slot).await) };
            let fault = async {
                sleep(OBSERVATION_TIME).await;
                delay_all(cluster, Delay::Never);
            };
            futures::future::join(write, fault).await;
            sleep(FAILOVER_TIME).await;
            ensure(leaders(cluster) == before, &format!("the same leaders after {delay:?} on {dnodes:?}"))?;
        }
        Ok(())
    });
}
