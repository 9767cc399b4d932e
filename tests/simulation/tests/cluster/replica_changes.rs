//! Changes of REPLICA that follow a partition during a move, and meet a full disk. `CLUSTER_SEEDS` and `CLUSTER_SEED` choose the
//! seeds here too.

use std::sync::Arc;
use std::time::Duration;

use mnode::ROOT;
use model::{DatabaseChange, Origin, Result};
use rand::RngExt as _;
use routing::MetadataChange;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::{self, ensure};
use crate::faults::{Fault, Faults};
use crate::oracle::Violation;
use crate::run;
use crate::schema::{DATABASE, Wal};
use crate::workload::Workload;
use crate::world::{describe, recover, set_up};

const FULL_TIME: Duration = Duration::from_secs(5);
/// How long the moves may take once the last fault has ended.
const SETTLING_MAX: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(100);

/// Repeats the statement, which is refused while replicas move, until the catalog has the new value.
async fn set_replica(cluster: Arc<Cluster>, count: u8) -> Result<()> {
    let deadline = Instant::now() + SETTLING_MAX;
    let client = Client::on(&cluster, DNODES[0])?;
    while client.layout()?.options.replica != count {
        ensure(Instant::now() < deadline, &format!("REPLICA {count} is accepted{}", describe(&cluster)))?;
        let (name, changes) = (DATABASE.to_owned(), vec![DatabaseChange::Replica(count)]);
        let change = MetadataChange::AlterDatabase { name, changes };
        let outcome = client.node.components.mnode.execute(ROOT, Origin::Client, change).await;
        tracing::info!("REPLICA {count}: {outcome:?}");
        sleep(POLL).await;
    }
    Ok(())
}

async fn pause(faults: &mut Faults, ms_max: u64) {
    sleep(Duration::from_millis(faults.random.random_range(0..ms_max))).await;
}

async fn play(faults: &mut Faults, wal: Wal) -> Result<()> {
    let cluster = Arc::clone(&faults.cluster);
    set_up(&cluster, wal).await?;
    let workload = Workload::start(&cluster, &mut faults.random);
    let [left_out, a, b, full] = [(); 4].map(|()| DNODES[faults.random.random_range(0..DNODES.len())]);
    pause(faults, 3_000).await;

    let vgroup = faults.choose_vgroup();
    faults.inject(Fault::Move { vgroup, left_out }).await;
    pause(faults, 500).await;
    faults.inject(Fault::Partition(a, b)).await;
    pause(faults, 6_000).await;
    faults.inject(Fault::Heal).await;

    // The disk fills during one of the two changes.
    let is_first = faults.random.random_ratio(1, 3);
    let delay = Duration::from_millis(faults.random.random_range(0..600));
    let fill = async || {
        sleep(delay).await;
        tracing::info!("the disk of dnode {full} is full");
        cluster.volume(full).fill(cluster.root_of(full));
        sleep(FULL_TIME).await;
        cluster.volume(full).free_space();
    };
    let change = async |count, is_filled| {
        let filling = async {
            if is_filled {
                fill().await;
            }
        };
        tokio::join!(set_replica(Arc::clone(&cluster), count), filling).0
    };
    change(1, is_first).await?;
    change(3, !is_first).await?;

    let deadline = Instant::now() + SETTLING_MAX;
    while !cluster.is_whole() {
        if Instant::now() > deadline {
            cluster.report(Violation::NoRecovery(describe(&cluster)));
        }
        sleep(POLL).await;
    }
    workload.stop().await;
    recover(faults).await;
    Ok(())
}

#[test]
fn replica_1_and_3_finish_after_a_partition_and_a_full_disk() {
    let fails = |seed: &u64| {
        let wal = [Wal::UntilFlushed, Wal::Retained][usize::from(seed % 2 == 1)];
        let outcome = run(*seed, None, async |faults: &mut Faults| play(faults, wal).await);
        outcome.violation.iter().for_each(|violation| println!("seed {seed} failed: {violation:?}"));
        outcome.violation.is_some()
    };
    let failed = Vec::from_iter(runtime::seeds("CLUSTER_SEED", "CLUSTER_SEEDS", 2).filter(fails));
    assert!(failed.is_empty(), "seeds {failed:?} failed");
}
