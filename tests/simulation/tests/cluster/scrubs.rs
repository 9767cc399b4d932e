//! A flipped bit in a file that no query reads.

use std::time::Duration;

use tokio::time::sleep;

use crate::common::runtime::ensure;
use crate::repairs::{flip, play, replica, replicas};
use crate::world::wait_until;

#[test]
fn a_scrub_that_another_node_starts_gets_the_replica_repaired() {
    play(async |cluster, client, vgroup| {
        let victim = replicas(cluster, vgroup).into_iter().find(|dnode| *dnode != client.dnode()).unwrap();
        flip(cluster, victim, vgroup, 1)?;
        let view = &client.node.components.cluster;
        view.start_scrub(victim, false).await?;
        for _ in 0..600 {
            if !view.scrub_status(victim).await?.is_requested {
                break;
            }
            sleep(Duration::from_millis(100)).await;
        }
        ensure(view.scrub_status(victim).await?.finished_ns.is_some(), "the pass ends")?;
        let is_whole = || replica(cluster, victim, vgroup).is_ok_and(|vnode| vnode.damage().is_none());
        wait_until("the replica is repaired", is_whole).await
    });
}
