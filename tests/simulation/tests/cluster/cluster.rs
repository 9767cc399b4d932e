//! The machines: each has a volume and a clock, and runs a real [`ClusterNode`] while it has power.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use mnode::Metadata;
use model::{DnodeId, Result, VgroupId};
use node::cluster::{ClusterNode, ClusterOptions, ClusterSecret};
use node::local::data_dir::DataDir;
use node::local::tier::Tiering;
use parking_lot::Mutex;
use routing::{Components, MNODE_GROUP, SystemClock};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::common::volume::{Delay, Syncs, Volume};
use crate::interfaces;
use crate::network::{self, Boot, Network};
use crate::oracle::{Oracle, Violation};
use crate::schema::START_MS;

pub const DNODES: [DnodeId; 4] = [DnodeId(1), DnodeId(2), DnodeId(3), DnodeId(4)];
const STORAGE_BYTES: usize = 256 << 20;
const RESTART_PAUSE: Duration = Duration::from_secs(1);
const CLOSE_MAX: Duration = Duration::from_mins(1);

/// Bugs that the simulation must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    SyncDoesNothing,
    ReadSkipsBarrier,
}

/// A node that has started.
pub struct Node {
    pub boot: Boot,
    pub server: ClusterNode,
    pub components: Components,
}

impl Node {
    pub fn metadata(&self) -> Arc<Metadata> {
        self.components.mnode.catalog_cache().metadata()
    }

    /// The status of this node's replica of a Raft group, if it is open.
    pub fn status(&self, group: u32) -> Option<raft::Status> {
        let status = match group {
            MNODE_GROUP => self.server.mnode().ok()?.status(),
            _ => self.server.vnode(VgroupId(group)).ok()?.status(),
        };
        Some(status.borrow().clone())
    }
}

struct Machine {
    volume: Volume,
    clock_error_ms: i64,
    process: Option<Process>,
}

struct Process {
    clock: Arc<SystemClock>,
    starting: JoinHandle<()>,
    node: Option<Arc<Node>>,
}

pub struct Cluster {
    pub network: Arc<Network>,
    pub oracle: Mutex<Oracle>,
    pub planted: Option<Planted>,
    /// What each node gets at its next start.
    pub tiering: Mutex<BTreeMap<DnodeId, Tiering>>,
    machines: Mutex<BTreeMap<DnodeId, Machine>>,
    /// Closes the nodes that have lost power, to free their files.
    closing: Mutex<Vec<JoinHandle<()>>>,
    started: Instant,
    dir: PathBuf,
    volumes: AtomicU64,
}

impl Cluster {
    /// Machines without power, whose volumes are below `dir`.
    pub fn new(seed: u64, planted: Option<Planted>, dir: PathBuf) -> Arc<Self> {
        let machine = |dnode| {
            let volume = Volume::new(dir.join(format!("dnode{dnode}")));
            (dnode, Machine { volume, clock_error_ms: 0, process: None })
        };
        Arc::new(Self {
            network: Network::new(seed),
            oracle: Mutex::default(),
            planted,
            tiering: Mutex::default(),
            machines: Mutex::new(DNODES.map(machine).into()),
            closing: Mutex::default(),
            started: Instant::now(),
            dir,
            volumes: AtomicU64::new(0),
        })
    }

    /// The true time.
    pub fn now_ms(&self) -> i64 {
        START_MS + i64::try_from(self.started.elapsed().as_millis()).unwrap()
    }

    pub fn report(&self, violation: Violation) {
        self.oracle.lock().report(violation);
    }

    pub fn node(&self, dnode: DnodeId) -> Option<Arc<Node>> {
        self.machines.lock()[&dnode].process.as_ref()?.node.clone()
    }

    pub fn nodes(&self) -> Vec<Arc<Node>> {
        DNODES.into_iter().filter_map(|dnode| self.node(dnode)).collect()
    }

    /// The newest metadata of the running nodes.
    pub fn metadata(&self) -> Option<Arc<Metadata>> {
        self.nodes().iter().map(|node| node.metadata()).max_by_key(|metadata| metadata.version())
    }

    /// The nodes that believe that they lead `group`, deposed ones included, with their terms in ascending order.
    pub fn leaders(&self, group: u32) -> Vec<(u64, Arc<Node>)> {
        let leading = |node: Arc<Node>| {
            node.status(group)
                .filter(|status| status.serving_term.is_some())
                .map(|status| (status.term, node))
        };
        let mut leaders = Vec::from_iter(self.nodes().into_iter().filter_map(leading));
        leaders.sort_by_key(|(term, _)| *term);
        leaders
    }

    pub fn leader(&self, group: u32) -> Option<Arc<Node>> {
        self.leaders(group).pop().map(|(_, node)| node)
    }

    /// Whether every node runs with all its replicas, and no vgroup is being created, split or moved.
    pub fn is_whole(&self) -> bool {
        let has_replica = |dnode: &DnodeId, group| {
            self.node(*dnode).and_then(|node| node.status(group)).is_some_and(|status| !status.needs_snapshot)
        };
        let Some(metadata) = self.metadata() else { return false };
        DNODES.iter().all(|dnode| has_replica(dnode, MNODE_GROUP))
            && metadata.placements().all(|(vgroup, placement)| {
                !placement.creating
                    && placement.target.is_none()
                    && placement.replicas.iter().all(|dnode| has_replica(dnode, vgroup.0))
            })
    }

    /// The node's data directory.
    pub fn root_of(&self, dnode: DnodeId) -> PathBuf {
        self.machines.lock()[&dnode].volume.root.clone()
    }

    /// Sets how far a machine's clock is ahead, with or without power.
    pub fn set_clock_error(&self, dnode: DnodeId, error_ms: i64) {
        let mut machines = self.machines.lock();
        let machine = machines.get_mut(&dnode).unwrap();
        let jump_ms = error_ms - std::mem::replace(&mut machine.clock_error_ms, error_ms);
        if let Some(process) = &machine.process {
            interfaces::jump(&process.clock, jump_ms * 1_000_000);
        }
    }

    /// Starts the node in the background, unless its machine has power. Without `join`, an empty one starts a cluster.
    pub fn power_on(self: &Arc<Self>, dnode: DnodeId, join: &[DnodeId]) {
        let mut machines = self.machines.lock();
        let machine = machines.get_mut(&dnode).unwrap();
        if machine.process.is_none() {
            let clock = interfaces::clock((self.now_ms() + machine.clock_error_ms) * 1_000_000);
            let join = join.iter().copied().map(network::address).collect();
            let starting = Arc::clone(self).start(dnode, machine.volume.clone(), Arc::clone(&clock), join);
            machine.process = Some(Process { clock, starting: tokio::spawn(starting), node: None });
        }
    }

    /// Tries again as a service manager does: a node without metadata gives up if its peers stay away.
    async fn start(
        self: Arc<Self>,
        dnode: DnodeId,
        volume: Volume,
        clock: Arc<SystemClock>,
        join: Vec<String>,
    ) {
        loop {
            let boot = self.network.boot(dnode);
            match self.open(boot, &volume, &clock, join.clone()).await {
                Ok(server) => {
                    self.network.listen(boot, server.peer_service().0);
                    let node = Arc::new(Node { boot, components: server.components(), server });
                    let mut machines = self.machines.lock();
                    machines.get_mut(&dnode).unwrap().process.as_mut().unwrap().node = Some(node);
                    return;
                }
                Err(error) if error.may_retry() => tracing::info!("dnode {dnode} cannot start yet: {error}"),
                Err(error) => return self.report(Violation::CannotOpen { dnode, error }),
            }
            sleep(RESTART_PAUSE).await;
        }
    }

    async fn open(
        &self,
        boot: Boot,
        volume: &Volume,
        clock: &Arc<SystemClock>,
        join: Vec<String>,
    ) -> Result<ClusterNode> {
        let secret = ClusterSecret::new("the secret of the simulated cluster")?;
        let options = ClusterOptions {
            channels: self.network.channels(boot),
            // So that a replica which was away for a few seconds needs a snapshot.
            mnode_checkpoint_records: Some(16),
            ..ClusterOptions::new(secret, network::address(boot.dnode), join, Arc::new(network::dial))
        };
        let tiering = self.tiering.lock().get(&boot.dnode).cloned();
        let (data_dir, disk) = (DataDir::open(&volume.root)?.with_tiering(tiering), Arc::new(volume.clone()));
        let node = ClusterNode::open(data_dir, disk, Arc::clone(clock), STORAGE_BYTES, options).await?;
        if let Ok(mnode) = node.mnode() {
            mnode.raise_level_if_alone().await?;
        }
        Ok(node)
    }

    pub fn set_disk_delay(&self, dnode: DnodeId, delay: Delay) {
        self.machines.lock()[&dnode].volume.set_delay(delay);
    }

    pub fn volume(&self, dnode: DnodeId) -> Volume {
        self.machines.lock()[&dnode].volume.clone()
    }

    /// Call it a moment before a power loss, so that anything acknowledged ahead of its fsync is lost.
    pub fn stop_syncing(&self, dnode: DnodeId) {
        let is_planted = self.planted == Some(Planted::SyncDoesNothing);
        self.machines.lock()[&dnode].volume.set_syncs(if is_planted {
            Syncs::DoNothing
        } else {
            Syncs::Fail
        });
    }

    /// `seed` decides which unsynced data survives. The directory `wiped` of the volume does not.
    pub fn power_off(&self, dnode: DnodeId, seed: u64, wiped: Option<&'static str>) {
        self.stop(dnode);
        let before = self.machines.lock()[&dnode].volume.clone();
        let root = self.dir.join(format!("dnode{dnode}-{}", self.volumes.fetch_add(1, Ordering::Relaxed)));
        let after = before.lose_power(seed, wiped, root);
        if let Err(error) = after.verify() {
            self.report(Violation::CannotOpen { dnode, error });
        }
        self.machines.lock().get_mut(&dnode).unwrap().volume = after;
    }

    fn stop(&self, dnode: DnodeId) {
        self.network.power_off(dnode);
        let Some(process) = self.machines.lock().get_mut(&dnode).unwrap().process.take() else { return };
        process.starting.abort();
        if let Some(node) = process.node {
            // It fails on a disk that has lost power.
            self.closing.lock().push(tokio::spawn(async move { drop(node.server.close().await) }));
        }
    }

    /// Closes all nodes, which would otherwise keep each other's parts alive.
    pub async fn shut_down(&self) {
        DNODES.into_iter().for_each(|dnode| self.stop(dnode));
        let closing = std::mem::take(&mut *self.closing.lock());
        if timeout(CLOSE_MAX, join_all(closing)).await.is_err() {
            self.report(Violation::Hangs("closing a node".into()));
        }
    }
}
