//! A fault of the chaos test: a partition during a move, and then changes of REPLICA that meet a full disk.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::live_vgroups;
use crate::support::{Cluster, query, wait_for};

const FULL_TIME: Duration = Duration::from_secs(5);

/// `victim` is cut off, and the statements go to `other`. The caller waits for the last moves.
pub(super) async fn change_replica(cluster: &mut Cluster, victim: u32, other: u32, rng: &mut StdRng) {
    let connection = cluster.connect_to(other).await;
    let (vgroups, nodes) = (live_vgroups(&connection, "d").await, cluster.up());
    let [left_out, full] = [(); 2].map(|()| nodes[rng.random_range(0..nodes.len())]);
    let target =
        String::from_iter(nodes.iter().filter(|id| **id != left_out).map(|id| format!(" DNODE {id}")));
    let vgroup = vgroups[rng.random_range(0..vgroups.len())];
    let (full_at, delay_ms) = (if rng.random() { 1 } else { 3 }, rng.random_range(0..600));

    let (mover, sql) = (cluster.connect_to(other).await, format!("REDISTRIBUTE VGROUP {vgroup}{target}"));
    tokio::spawn(async move { eprintln!("{sql}: {:?}", mover.sql(&sql).await.map(drop)) });
    sleep(Duration::from_millis(rng.random_range(0..400))).await;
    cluster.isolate(victim);
    sleep(Duration::from_millis(rng.random_range(500..4_000))).await;
    cluster.heal();

    let (cluster, connection) = (&*cluster, &connection);
    let alter = async |count: u32| {
        let sql = format!("ALTER DATABASE d REPLICA {count}");
        let current = format!(
            "SELECT name FROM information_schema.ins_databases WHERE name = 'd' AND `replica` = {count}"
        );
        // It is refused while replicas move. An attempt that had no answer yet could undo the next change.
        let is_set = || async {
            eprintln!("{sql}: {:?}", connection.sql(&sql).await.map(drop));
            sleep(Duration::from_millis(200)).await;
            !query(connection, &current).await.is_empty()
        };
        wait_for(&sql, is_set).await;
    };
    let fill = async {
        sleep(Duration::from_millis(delay_ms)).await;
        eprintln!("the disk of dnode {full} is full");
        cluster.set_disk_full(full, true);
        sleep(FULL_TIME).await;
        cluster.set_disk_full(full, false);
    };
    if full_at == 3 {
        alter(1).await;
    }
    let changes = async {
        if full_at == 1 {
            alter(1).await;
        }
        alter(3).await;
    };
    tokio::join!(changes, fill);
}
