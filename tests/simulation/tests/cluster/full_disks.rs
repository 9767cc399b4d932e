//! Disks that have nothing left but a part of their reserve. `CLUSTER_SEEDS` and `CLUSTER_SEED` choose the seeds here too.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error};
use tokio::time::sleep;
use wal::Disk as _;

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::{self, ensure};
use crate::faults::{Fault, Faults};
use crate::run;
use crate::schema::{Kind, Wal};
use crate::world::{recover, set_up};

/// Free and total bytes. That is less than the reserve of 1 MiB, and too little for a data file.
const FULL: (u64, u64) = (704 << 10, 16 << 20);
/// Covers a measurement of the disks and an election.
const SETTLING_TIME: Duration = Duration::from_secs(10);

fn set_sizes(cluster: &Cluster, size: Option<(u64, u64)>) {
    DNODES.into_iter().for_each(|dnode| *cluster.volume(dnode).size.lock() = size);
}

#[test]
fn full_disks_refuse_rows_but_elect_leaders_answer_queries_and_delete() {
    for seed in runtime::seeds("CLUSTER_SEED", "CLUSTER_SEEDS", 1) {
        let outcome = run(seed, None, async |faults: &mut Faults| {
            let cluster = Arc::clone(&faults.cluster);
            set_up(&cluster, Wal::Retained).await?;
            let (client, vgroup) = (Client::on(&cluster, DNODES[0])?, faults.choose_vgroup());
            let (row, stable) = (client.next_slot_in(vgroup)?, client.next_slot());
            client.write(Kind::Row, row).await?;
            client.write(Kind::Stable, stable).await?;

            set_sizes(&cluster, Some(FULL));
            // The file was sized for the real disk, and what it holds would count as free.
            for dnode in DNODES {
                cluster.volume(dnode).remove(&cluster.root_of(dnode).join("RESERVE")).unwrap();
            }
            sleep(SETTLING_TIME).await;
            let refused = client.write(Kind::Row, client.next_slot_in(vgroup)?).await;
            ensure(refused.is_err_and(|error| error.code() == Code::NoDiskSpace), "rows are refused")?;

            let leader =
                cluster.leader(vgroup.0).ok_or_else(|| Error::not_leader(vgroup.0, None))?.boot.dnode;
            faults.inject(Fault::Isolate(leader)).await;
            sleep(SETTLING_TIME).await;
            let client = Client::on(&cluster, DNODES.into_iter().find(|dnode| *dnode != leader).unwrap())?;
            client.read(Kind::Row, row).await?;
            client.delete(Kind::Row, row).await?;
            client.delete(Kind::Stable, stable).await?;

            set_sizes(&cluster, None);
            recover(faults).await;
            Ok(())
        });
        assert!(outcome.violation.is_none(), "seed {seed}: {outcome:?}");
    }
}
