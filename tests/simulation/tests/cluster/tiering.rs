//! A cold store that fails, hangs and loses objects. `CLUSTER_SEEDS` and `CLUSTER_SEED` choose the seeds here too.

use std::sync::Arc;
use std::time::Duration;

use arrow_array::{ArrayRef, Int64Array, TimestampMillisecondArray};
use futures::TryStreamExt as _;
use futures::future::join;
use mnode::ClusterChange;
use model::{Code, ColumnId, DatabaseChange, DnodeId, Error, Result, TableUid, Value, VgroupId};
use node::local::tier::{TierSettings, Tiering};
use proto::write::{TableName, TableRun, WriteBlock};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use routing::layout::vgroup_for;
use routing::{FileRange, Maintenance, MetadataChange, ScrubStatus, VnodeClient};
use store::cold::{MemoryStore, ObjectName, StoreFault};
use tokio::time::sleep;
use vnode::{Direction, Vnode, WriteRequest};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::{self, ensure, fork};
use crate::faults::{Fault, Faults};
use crate::repairs::{replica, replicas};
use crate::run;
use crate::schema::{self, DATABASE, DAY_MS, Kind, MIDNIGHT_MS, Numbers, Wal};
use crate::workload::Workload;
use crate::world::{recover, set_up, storm, wait_until};

/// A super table that the oracle does not follow. Its file is too large for a stub to hold its rows.
const HISTORY: &str = "history";
const HISTORY_ROWS: u32 = 2_000;
const SEEDS: u64 = 2;
const STORM_FAULTS: usize = 6;
const SETTINGS: TierSettings = TierSettings {
    cache_bytes: 16 << 20,
    file_bytes_min: 0,
    quiet_ms: 3_600_000,
    unused_ms: 20_000,
    sweep_period_ms: 5_000,
    timeout_ms: 3_000,
};

/// A vgroup on the first three nodes, each of which has moved its file of [`HISTORY`] to the store.
struct Tiered {
    cluster: Arc<Cluster>,
    store: MemoryStore,
    client: Client,
    vgroup: VgroupId,
    history: TableUid,
    values: Numbers,
}

impl Tiered {
    /// Only `dnodes` get the store.
    async fn set_up(
        faults: &mut Faults,
        wal: Wal,
        settings: TierSettings,
        dnodes: &[DnodeId],
    ) -> Result<Self> {
        let (cluster, store) = (Arc::clone(&faults.cluster), MemoryStore::default());
        let tiering = Tiering { settings, ..Tiering::new(Arc::new(store.clone()), "memory".into()) };
        cluster.tiering.lock().extend(dnodes.iter().map(|dnode| (*dnode, tiering.clone())));
        set_up(&cluster, wal).await?;
        let client = Client::on(&cluster, DNODES[0])?;
        client
            .execute("CREATE STABLE", MetadataChange::CreateStable(schema::stable(HISTORY.into(), None)))
            .await?;
        let (layout, metadata) = (client.layout()?, client.node.metadata());
        let history = metadata.catalog().database(DATABASE)?.stable(HISTORY)?.uid;
        let is_on_three = |vgroup: &VgroupId| !replicas(&cluster, *vgroup).contains(&DNODES[3]);
        let vgroup = layout.vgroups.iter().copied().find(is_on_three).unwrap();
        let is_in_vgroup = |name: &String| vgroup_for(&layout, name).is_ok_and(|found| found == vgroup);
        let table = (0..1_000).map(|n| format!("h{n}")).find(is_in_vgroup).unwrap();
        let values = Vec::from_iter((0..HISTORY_ROWS).map(|_| faults.random.random::<i64>()));
        let request = Arc::new(history_rows(history, table, values.clone()));
        let tiered = Self { cluster, store, client, vgroup, history, values: Numbers::from_iter(values) };
        tiered.route()?.begin_write(request).await?.await?;
        tiered.keep_local(60).await?;
        tiered.route()?.migrate(Direction::ToCold).await?;
        ensure(
            DNODES[..3].iter().all(|dnode| tiered.object(*dnode).is_some()),
            "every replica moves its file",
        )?;
        Ok(tiered)
    }

    fn route(&self) -> Result<Arc<dyn VnodeClient>> {
        self.client.node.components.router.route(self.vgroup)
    }

    fn replica(&self, dnode: DnodeId) -> Result<Arc<Vnode>> {
        replica(&self.cluster, dnode, self.vgroup)
    }

    /// The object that holds a replica's history.
    fn object(&self, dnode: DnodeId) -> Option<ObjectName> {
        let files = self.replica(dnode).ok()?.data_files();
        Some(files.iter().find(|file| file.owner == self.history)?.remote?.object)
    }

    /// The leader, and a follower other than the client's node.
    fn roles(&self) -> Result<(DnodeId, DnodeId)> {
        let leader =
            self.cluster.leader(self.vgroup.0).ok_or_else(|| Error::not_leader(self.vgroup.0, None))?;
        let leader = leader.boot.dnode;
        Ok((leader, if leader == DNODES[2] { DNODES[1] } else { DNODES[2] }))
    }

    /// Returns once the client's node has noticed.
    async fn power_off(&self, faults: &mut Faults, dnode: DnodeId) -> Result<()> {
        faults.inject(Fault::PowerLoss(dnode)).await;
        wait_until("the node is offline", || !self.client.node.components.cluster.is_online(dnode)).await
    }

    /// Moves the vgroup to the other three nodes.
    async fn move_from(&self, left_out: DnodeId) -> Result<()> {
        let (vgroup, dnodes) = (self.vgroup, DNODES.into_iter().filter(|dnode| *dnode != left_out).collect());
        self.client.change_cluster(ClusterChange::Redistribute { vgroup, dnodes }).await?;
        wait_long("the move ends", || !replicas(&self.cluster, vgroup).contains(&left_out)).await
    }

    async fn keep_local(&self, minutes: u32) -> Result<()> {
        let (name, changes) = (DATABASE.to_owned(), vec![DatabaseChange::SsKeepLocalMinutes(minutes)]);
        self.client.execute("ALTER DATABASE", MetadataChange::AlterDatabase { name, changes }).await
    }

    async fn scrub(&self, dnode: DnodeId, with_objects: bool) -> Result<ScrubStatus> {
        let view = &self.client.node.components.cluster;
        view.start_scrub(dnode, with_objects).await?;
        for _ in 0..600 {
            let status = view.scrub_status(dnode).await?;
            if !status.is_requested {
                return Ok(status);
            }
            sleep(Duration::from_millis(100)).await;
        }
        Err(Error::text(Code::Conflict, "expected: the scrub ends"))
    }

    async fn downloaded_bytes(&self) -> Result<u64> {
        let mut sum = 0;
        for dnode in DNODES {
            sum += self.client.node.components.cluster.tier_report(dnode).await?.downloaded_bytes;
        }
        Ok(sum)
    }

    /// Every replica of the vgroup, or of its successor after a split, has the whole history.
    async fn check_history(&self) -> Result<()> {
        let (layout, mut whole) = (self.cluster.nodes()[0].metadata(), 0);
        for &vgroup in &layout.catalog().database(DATABASE)?.info.vgroups {
            for dnode in replicas(&self.cluster, vgroup) {
                let vnode = replica(&self.cluster, dnode, vgroup)?;
                whole += usize::from(schema::scan(&*vnode, self.history).await? == self.values);
                vnode.check_objects(true).await?;
                ensure(vnode.lost_files().is_empty() && vnode.damage().is_none(), "the replica is whole")?;
            }
        }
        ensure(whole == 3, "three replicas have the history")
    }
}

fn history_rows(stable: TableUid, table: String, values: Vec<i64>) -> WriteRequest {
    let times = Vec::from_iter((0..HISTORY_ROWS).map(|row| MIDNIGHT_MS - 2 * DAY_MS + i64::from(row)));
    let columns: Vec<(ColumnId, ArrayRef)> = vec![
        (ColumnId(1), Arc::new(TimestampMillisecondArray::from(times))),
        (ColumnId(2), Arc::new(Int64Array::from(values))),
    ];
    let table = Arc::new(TableName::new(table, Some(vec![Value::Int(1)])));
    let block =
        WriteBlock { stable: Some(stable), columns, runs: vec![TableRun { table, end: HISTORY_ROWS }] };
    WriteRequest { blocks: vec![block], ..WriteRequest::default() }
}

/// Afterwards the cluster must recover, and every replica must have the history.
fn play(
    seed: u64,
    (wal, settings, dnodes): (Wal, TierSettings, &[DnodeId]),
    story: impl AsyncFnOnce(&mut Faults, &Tiered) -> Result<()>,
) {
    let outcome = run(seed, None, async |faults: &mut Faults| {
        let tiered = Tiered::set_up(faults, wal, settings, dnodes).await?;
        story(faults, &tiered).await?;
        tiered.store.set_fault(None);
        recover(faults).await;
        tiered.check_history().await
    });
    assert!(outcome.violation.is_none(), "seed {seed}: {outcome:?}");
}

/// Outlasts the longest pause between two attempts to restore a replica.
async fn wait_long(what: &str, condition: impl Fn() -> bool) -> Result<()> {
    for _ in 0..3 {
        if wait_until(what, &condition).await.is_ok() {
            return Ok(());
        }
    }
    ensure(false, what)
}

fn fails_with<T>(outcome: &Result<T>, code: Code) -> Result<()> {
    let found = outcome.as_ref().err();
    ensure(found.is_some_and(|error| error.code() == code), &format!("{code:?}, not {found:?}"))
}

#[test]
fn a_faulty_store_rebuilds_no_replica_and_a_move_or_split_downloads_nothing() {
    play(0, (Wal::Retained, SETTINGS, &DNODES[..3]), async |faults, tiered| {
        let Tiered { cluster, store, client, vgroup, .. } = tiered;
        let (vgroup, (_, follower)) = (*vgroup, tiered.roles()?);
        let before = tiered.replica(follower)?;
        for fault in [StoreFault::Fail, StoreFault::Hang] {
            store.set_fault(Some(fault));
            fails_with(&schema::scan(&*before, tiered.history).await, Code::ColdStoreUnavailable)?;
            let number = client.next_slot_in(vgroup)?;
            client.write(Kind::Row, number).await?;
            client.flush().await?;
            client.read(Kind::Row, number).await?;
            let status = tiered.scrub(follower, false).await?;
            ensure(status.failure.is_some() && status.damaged_replicas == 0, "the scrub blames the store")?;
        }
        store.set_fault(None);
        ensure(Arc::ptr_eq(&before, &tiered.replica(follower)?), "the replica stays")?;
        drop(before);
        let remote = Client::on(cluster, DNODES[3])?.node.components.router.route(vgroup)?;
        ensure(remote.status().await?.counts.remote_files == 1, "another node sees the remote file")?;
        ensure(remote.data_files().await?.iter().any(|file| file.remote.is_some()), "and its object")?;

        // The fourth node gets no stubs until it can read them.
        sleep(Duration::from_secs(5)).await;
        let downloaded = tiered.downloaded_bytes().await?;
        let dnodes = DNODES[1..].to_vec();
        let configure = async {
            for _ in 0..100 {
                sleep(Duration::from_millis(200)).await;
                let reports = client.node.components.cluster.reports().await;
                if reports.iter().flat_map(|report| &report.replicas).any(|it| it.note.contains("[tiering]"))
                {
                    let tiering = cluster.tiering.lock()[&DNODES[0]].clone();
                    cluster.tiering.lock().insert(DNODES[3], tiering);
                    faults.inject(Fault::PowerLoss(DNODES[3])).await;
                    faults.inject(Fault::Heal).await;
                    return Ok(());
                }
            }
            ensure(false, "the node says why it gets no replica")
        };
        // The statement may fail while the move goes on.
        join(configure, client.change_cluster(ClusterChange::Redistribute { vgroup, dnodes })).await.0?;
        wait_long("the move ends", || !replicas(cluster, vgroup).contains(&DNODES[0]) && cluster.is_whole())
            .await?;
        client.change_cluster(ClusterChange::SplitVgroup(vgroup)).await?;
        wait_until("the split ends", || cluster.is_whole()).await?;
        ensure(tiered.downloaded_bytes().await? == downloaded, "nothing is downloaded")
    });
}

#[test]
fn a_lost_object_is_repaired_and_replaces_no_good_copy() {
    play(0, (Wal::UntilFlushed, SETTINGS, &DNODES[..]), async |faults, tiered| {
        let Tiered { cluster, store, client, vgroup, .. } = tiered;
        let (vgroup, (leader, follower)) = (*vgroup, tiered.roles()?);

        // Only a scrub that reads the object finds a wrong byte.
        let (before, damaged) = (tiered.replica(follower)?, tiered.object(follower).unwrap());
        let mut bytes = store.objects()[&damaged.key(0)].to_vec();
        bytes[10] ^= 1;
        store.replace(&damaged.key(0), Some(bytes.into()));
        ensure(tiered.scrub(follower, false).await?.damaged_replicas == 0, "the length is right")?;
        tiered.scrub(follower, true).await?;
        wait_until("the bucket is repaired", || tiered.object(follower).is_none()).await?;
        ensure(Arc::ptr_eq(&before, &tiered.replica(follower)?), "the replica stays")?;
        drop(before);

        // The follower, whose copy is now local, falls behind the WAL.
        tiered.power_off(faults, follower).await?;
        let leading = tiered.replica(leader)?;
        let end = leading.positions().end();
        for round in 0.. {
            ensure(round < 20, "the leader deletes segments")?;
            for _ in 0..50 {
                client.write(Kind::Row, client.next_slot_in(vgroup)?).await?;
            }
            client.flush().await?;
            sleep(Duration::from_secs(5)).await;
            tiered.route()?.maintain(Maintenance::Trim).await?;
            if leading.positions().retained > end {
                break;
            }
        }
        let offline = tiered.route()?.migrate(Direction::ToCold).await;
        fails_with(&offline, Code::DnodeOffline)?;
        ensure(
            offline.unwrap_err().message().contains(&format!("dnode={follower}")),
            "the error names the node",
        )?;

        let lost = tiered.object(leader).unwrap();
        store.replace(&lost.key(0), None);
        store.set_fault(Some(StoreFault::Fail));
        faults.inject(Fault::Heal).await;
        let is_behind = || tiered.replica(follower).is_ok_and(|vnode| vnode.status().borrow().needs_snapshot);
        wait_until("the follower needs a snapshot", is_behind).await?;
        sleep(Duration::from_secs(2)).await;
        ensure(is_behind(), "the install waits for the store")?;
        store.set_fault(None);
        wait_long("the snapshot is installed", || cluster.is_whole()).await?;
        ensure(tiered.object(follower) != Some(lost), "the follower gets no stub of the lost object")
    });
}

#[test]
fn a_dead_node_is_replaced_without_the_store_and_a_move_keeps_the_only_good_object() {
    play(0, (Wal::Retained, SETTINGS, &DNODES[..]), async |faults, tiered| {
        let Tiered { cluster, store, vgroup, .. } = tiered;
        let (leader, follower) = tiered.roles()?;
        tiered.power_off(faults, follower).await?;
        store.set_fault(Some(StoreFault::Hang));
        tiered.move_from(follower).await?;
        store.set_fault(None);
        faults.inject(Fault::Heal).await;
        let is_seen = || cluster.nodes().iter().all(|node| node.components.cluster.is_online(follower));
        wait_long("the node is back", || cluster.is_whole() && is_seen()).await?;

        // The new replica shares an object. The replica that has its own leaves.
        let lost = tiered.object(DNODES[3]).unwrap();
        let has_own = |dnode: &DnodeId| tiered.object(*dnode) != Some(lost);
        let leaving = replicas(cluster, *vgroup).into_iter().find(has_own).unwrap();
        store.replace(&lost.key(0), None);
        tiered.move_from(leaving).await?;
        wait_long("the replicas are open", || cluster.is_whole()).await?;
        ensure(leaving == leader || has_own(&leader), "the replica that stays is repaired first")?;
        // It may have got its copy before the repair.
        tiered.scrub(follower, false).await?;
        wait_long("all are repaired", || replicas(cluster, *vgroup).iter().all(has_own)).await
    });
}

#[test]
fn a_backup_has_the_content_and_keeps_the_store_in_use() {
    play(0, (Wal::Retained, SETTINGS, &DNODES[..]), async |_, tiered| {
        let reader = Client::on(&tiered.cluster, DNODES[3])?;
        let downloaded = tiered.downloaded_bytes().await?;
        let snapshot = reader.node.components.snapshots.take(tiered.vgroup.0).await?;
        ensure(
            tiered.downloaded_bytes().await? == downloaded,
            "a file that the backup skips is not downloaded",
        )?;
        let object = tiered.object(tiered.roles()?.0).unwrap();
        let stored = tiered.store.objects()[&object.key(0)].clone();

        tiered.keep_local(0).await?;
        fails_with(&tiered.route()?.migrate(Direction::ToLocal).await, Code::Conflict)?;
        // Several sweeps spare the object that only the backup uses.
        sleep(Duration::from_millis(2 * SETTINGS.unused_ms)).await;
        let file = snapshot.contents().files.iter().position(|file| file.path.ends_with(".parquet")).unwrap();
        let range = FileRange { file, offset: 0, len: snapshot.contents().files[file].len };
        let chunks: Vec<_> = snapshot.read(range).await?.try_collect().await?;
        ensure(stored == chunks.concat(), "the backup gets the whole file")?;

        tiered.route()?.migrate(Direction::ToLocal).await?;
        tiered.store.set_fault(Some(StoreFault::Fail));
        tiered.check_history().await
    });
}

/// Writes old rows, which move by themselves or by SSMIGRATE, while the store comes and goes.
async fn disturb(tiered: &Tiered, mut random: ChaCha8Rng) {
    loop {
        let fault =
            [None, None, Some(StoreFault::Fail), Some(StoreFault::Hang)][random.random_range(0..4_usize)];
        tiered.store.set_fault(fault);
        if let Some(client) = Client::any(&tiered.cluster, &mut random) {
            let direction = if random.random_ratio(1, 4) { Direction::ToLocal } else { Direction::ToCold };
            // The oracle allows for every outcome.
            tokio::spawn(async move {
                let number = client.next_slot();
                client.insert(number, MIDNIGHT_MS - DAY_MS - 1 - number % 4).await?;
                let layout = client.layout()?;
                let vgroup = vgroup_for(&layout, &schema::table_of(number))?;
                client.node.components.router.route(vgroup)?.migrate(direction).await
            });
        }
        sleep(Duration::from_millis(random.random_range(500..4_000))).await;
    }
}

#[test]
fn no_row_is_lost_while_the_store_and_the_nodes_fail() {
    for seed in runtime::seeds("CLUSTER_SEED", "CLUSTER_SEEDS", SEEDS) {
        let wal = [Wal::UntilFlushed, Wal::Retained][usize::from(seed % 2 == 1)];
        play(
            seed,
            (wal, TierSettings { quiet_ms: 2_000, ..SETTINGS }, &DNODES[..]),
            async |faults, tiered| {
                let workload = Workload::start(&tiered.cluster, &mut faults.random);
                let random = fork(&mut faults.random);
                tokio::select! {
                    biased;
                    () = storm(faults, STORM_FAULTS) => {}
                    () = disturb(tiered, random) => {}
                }
                tiered.store.set_fault(None);
                faults.inject(Fault::Heal).await;
                workload.stop().await;
                Ok(())
            },
        );
    }
}
