//! Cluster statements on one real mnode, whose other dnodes and vnodes are fakes.

mod crashes;
mod fake;
mod mnodes;
mod server_databases;
mod statements;
mod upgrade;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, DnodeId, ManualClock, Result, VgroupId};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use wal::StdDisk;

use self::fake::FakeVnodes;
use super::set;
use crate::node::{Mnode, MnodeOptions, PasswordCost};
use crate::spec::{ClusterChange, DnodeRef};
use crate::state::ROOT;
use crate::state::cluster_tests::{database_spec, ids, stable_spec, topic_spec};

struct Fixture {
    mnode: Mnode,
    vnodes: Arc<FakeVnodes>,
    dir: TempDir,
}

async fn open(dir: &Path, vnodes: &Arc<FakeVnodes>, replication: raft::Replication) -> Mnode {
    let options = MnodeOptions {
        password_cost: PasswordCost { memory_kib: 8, passes: 1 },
        fsync: raft::Fsync::Every { period_ms: u32::MAX },
        replication,
        ..MnodeOptions::new(dir)
    };
    let clock = Arc::new(ManualClock::at(1_700_000_000_000_000_000));
    let mnode =
        Mnode::open(options, Arc::new(StdDisk), clock, Arc::<FakeVnodes>::clone(vnodes)).await.unwrap();
    mnode.start().await;
    mnode
}

async fn until(what: &str, mut is_true: impl FnMut() -> bool) {
    let wait = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), wait).await.unwrap_or_else(|_| panic!("timed out: {what}"));
}

fn drop_dnode(id: u32, force: bool, allow_data_loss: bool) -> ClusterChange {
    ClusterChange::DropDnode { dnode: DnodeRef::Id(DnodeId(id)), force, allow_data_loss }
}

fn redistribute(vgroup: u32, dnodes: &[u32]) -> ClusterChange {
    ClusterChange::Redistribute { vgroup: VgroupId(vgroup), dnodes: ids(dnodes) }
}

impl Fixture {
    /// Database `d` with a super table and a topic. With 0 `dnodes`, a node without a cluster.
    async fn new(dnodes: u32, vgroups: u32, replica: u8) -> Self {
        let (dir, vnodes) = (tempfile::tempdir().unwrap(), Arc::default());
        let mnode = open(dir.path(), &vnodes, raft::Replication::default()).await;
        let fixture = Self { mnode, vnodes, dir };
        for id in 1..=dnodes {
            fixture.join(id).await;
        }
        fixture.mnode.create_database(ROOT, database_spec("d", vgroups, replica)).await.unwrap();
        fixture.mnode.create_stable(ROOT, stable_spec(), model::Origin::Client).await.unwrap();
        fixture.mnode.create_topic(ROOT, topic_spec("t")).await.unwrap();
        fixture
    }

    async fn join(&self, id: u32) {
        self.mnode.init_cluster(7, "n1").await.unwrap();
        assert_eq!(self.mnode.register_dnode(None, &format!("n{id}")).await.unwrap(), DnodeId(id));
    }

    fn kill(&self, id: u32) {
        self.vnodes.0.lock().offline.insert(DnodeId(id));
    }

    async fn run(&self, change: ClusterChange) {
        self.mnode.change_cluster(ROOT, change).await.unwrap();
    }

    async fn refusal(&self, change: ClusterChange) -> Code {
        self.mnode.change_cluster(ROOT, change).await.unwrap_err().code()
    }

    fn spawn(&self, change: ClusterChange) -> JoinHandle<Result<()>> {
        let mnode = self.mnode.clone();
        tokio::spawn(async move { mnode.change_cluster(ROOT, change).await })
    }

    fn running_moves(&self) -> usize {
        self.mnode.watch_metadata().borrow().placements().filter(|(_, p)| p.target.is_some()).count()
    }

    /// The replicas of each vgroup, after checking that the vnodes match the metadata.
    fn layout(&self) -> BTreeMap<u32, Vec<u32>> {
        let (metadata, world) = (self.mnode.watch_metadata().borrow().clone(), self.vnodes.0.lock());
        assert!(metadata.placements().map(|(vgroup, _)| vgroup).eq(world.vgroups.keys().copied()));
        let replicas = metadata.placements().map(|(vgroup, placement)| {
            let vnode = &world.vgroups[&vgroup];
            assert_eq!((set(&placement.replicas), &placement.target), (set(&vnode.voters), &None));
            assert_eq!(vnode.database.slots(), placement.database.slots());
            assert_eq!((vnode.stables, vnode.topics), (1, 1), "vgroup {vgroup}");
            (vgroup.0, set(&placement.replicas).iter().map(|id| id.0).collect())
        });
        replicas.collect()
    }

    /// The number of replicas on dnodes 1 to `N`.
    fn loads<const N: usize>(&self) -> [usize; N] {
        let mut loads = [0; N];
        self.layout().values().flatten().for_each(|id| loads[*id as usize - 1] += 1);
        loads
    }
}
