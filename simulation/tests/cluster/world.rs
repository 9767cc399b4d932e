//! The nodes, the faults that hit them, and a minimal host that opens, downloads and deletes replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::DnodeId;
use parking_lot::Mutex;
use raft::{Network, Replication, Role};
use rand::seq::IteratorRandom;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep};
use wal::Disk;
use wal_sim::{Op, SimFault};

use crate::clients::{self, Shared};
use crate::links::Links;
use crate::oracle::{Counts, Violation};
use crate::replica::{self, Kind, Replica};
use crate::volume::{Dir, Volume};

const NODES: [DnodeId; 4] = [DnodeId(1), DnodeId(2), DnodeId(3), DnodeId(4)];
/// The mnode's voters, and the vgroup's first ones.
const FIRST_VOTERS: [DnodeId; 3] = [DnodeId(1), DnodeId(2), DnodeId(3)];
const KINDS: [Kind; 2] = [Kind::Mnode, Kind::Vnode];
const FAULTS: usize = 20;
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// Bugs that the simulation must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    SyncDoesNothing,
    ReadSkipsBarrier,
}

pub struct World {
    random: ChaCha8Rng,
    planted: Option<Planted>,
    started: Instant,
    links: Arc<Mutex<Links>>,
    shared: Arc<Shared>,
    /// The nodes that have power.
    running: BTreeMap<DnodeId, Arc<Network>>,
    /// A replica without a volume must be downloaded.
    volumes: BTreeMap<(Kind, DnodeId), Volume>,
    vgroup: Vec<DnodeId>,
    /// Where the vgroup is moving.
    target: Option<Vec<DnodeId>>,
}

impl World {
    pub fn new(seed: u64, planted: Option<Planted>) -> Self {
        let volumes =
            KINDS.into_iter().flat_map(|kind| FIRST_VOTERS.map(|node| ((kind, node), Volume::new())));
        Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            planted,
            started: Instant::now(),
            links: Links::new(seed),
            shared: Arc::default(),
            running: BTreeMap::new(),
            volumes: volumes.collect(),
            vgroup: FIRST_VOTERS.to_vec(),
            target: None,
        }
    }

    pub async fn run(mut self) -> Result<Counts, Violation> {
        self.set_up().await?;
        let with_barrier = self.planted != Some(Planted::ReadSkipsBarrier);
        let client = |kind| {
            tokio::spawn(clients::run(Arc::clone(&self.shared), kind, self.random.random(), with_barrier))
        };
        let clients = KINDS.map(client);
        for _ in 0..FAULTS {
            self.inject_fault().await;
            sleep(Duration::from_millis(self.random.random_range(50..3_000))).await;
            if self.random.random() {
                self.flush();
            }
            self.host().await?;
        }
        clients.iter().for_each(tokio::task::JoinHandle::abort);
        self.recover().await?;
        let oracle = self.shared.oracle.lock();
        oracle.violation.clone().map_or(Ok(oracle.counts), Err)
    }

    async fn set_up(&mut self) -> Result<(), Violation> {
        self.power_on();
        for (kind, node) in self.volumes.keys().copied().collect::<Vec<_>>() {
            self.open(kind, node, &FIRST_VOTERS).await?;
        }
        sleep(Duration::from_secs(3)).await;
        match self.shared.leaders(Kind::Vnode).pop() {
            Some((_, Replica::Vnode(vnode))) => replica::create_stable(&vnode).await.unwrap(),
            _ => return Err(Violation::NoRecovery("the new vgroup has no leader".into())),
        }
        Ok(())
    }

    fn trace(&self, what: std::fmt::Arguments<'_>) {
        if std::env::var_os("CLUSTER_SEED").is_some() {
            println!("{:>8.3} {what}", self.started.elapsed().as_secs_f64());
        }
    }

    async fn inject_fault(&mut self) {
        let kind = KINDS[self.random.random_range(0..KINDS.len())];
        let other = NODES[self.random.random_range(0..NODES.len())];
        let leader = self.shared.leaders(kind).pop();
        // Most faults hit a leader.
        let node = leader
            .as_ref()
            .map(|(node, _)| *node)
            .filter(|_| self.random.random_ratio(2, 3))
            .unwrap_or(other);
        let fault = self.random.random_range(0..13);
        let name = match fault {
            0 | 1 => self.cut(NODES.into_iter().flat_map(|peer| [(node, peer), (peer, node)]), "isolate"),
            2 => self.cut(NODES.map(|peer| (peer, node)), "cut messages to"),
            3 => self.cut([(node, other)], "cut one link from"),
            4 => {
                self.links.lock().is_lossy = true;
                "lose and delay messages"
            }
            5 => self.power_off(&[node]).await,
            6 => self.power_off(&NODES).await,
            7 => self.wipe(kind, node).await,
            8 => self.start_move(),
            9 => {
                if let Some((_, leader)) = leader {
                    tokio::spawn(async move { leader.transfer_leader(other).await });
                }
                "transfer leadership"
            }
            _ => self.heal(),
        };
        self.trace(format_args!("{name}: dnode {node}, {kind:?}"));
    }

    fn cut(
        &self,
        directions: impl IntoIterator<Item = (DnodeId, DnodeId)>,
        name: &'static str,
    ) -> &'static str {
        self.links.lock().cut = directions.into_iter().collect();
        name
    }

    fn heal(&mut self) -> &'static str {
        self.power_on();
        let mut links = self.links.lock();
        links.cut.clear();
        links.is_lossy = false;
        "heal"
    }

    fn flush(&self) {
        for (_, replica) in self.shared.replicas(Kind::Vnode) {
            if let Replica::Vnode(vnode) = replica {
                // Other faults may make it fail.
                tokio::spawn(async move { vnode.flush().await.and(vnode.trim_wal().await) });
            }
        }
    }

    fn start_move(&mut self) -> &'static str {
        let left_out = NODES.into_iter().choose(&mut self.random);
        self.target.get_or_insert_with(|| NODES.into_iter().filter(|node| Some(*node) != left_out).collect());
        "move the vgroup"
    }

    /// Raft tolerates one lost replica of three.
    async fn wipe(&mut self, kind: Kind, node: DnodeId) -> &'static str {
        if self.target.is_none()
            && self.hosts(kind).iter().all(|host| self.volumes.contains_key(&(kind, *host)))
        {
            self.delete(kind, node).await;
        }
        "wipe"
    }

    fn power_on(&mut self) {
        for node in NODES {
            self.running
                .entry(node)
                .or_insert_with(|| Links::connect(&self.links, node))
                .set_peers(NODES.into());
        }
    }

    /// The disks stop syncing a moment before the nodes stop, so anything acknowledged ahead of its fsync is lost.
    async fn power_off(&mut self, nodes: &[DnodeId]) -> &'static str {
        let keys: Vec<_> = self.volumes.keys().copied().filter(|(_, node)| nodes.contains(node)).collect();
        for disk in keys.iter().map(|key| &self.volumes[key].disk) {
            if self.planted == Some(Planted::SyncDoesNothing) {
                disk.skip(Op::Sync);
            } else {
                (0..500).for_each(|nth| disk.fail_nth(Op::Sync, nth, SimFault::Errno(5)));
            }
        }
        sleep(Duration::from_millis(self.random.random_range(0..400))).await;
        let networks: Vec<_> = nodes.iter().filter_map(|node| self.links.lock().disconnect(*node)).collect();
        self.running.retain(|node, _| !nodes.contains(node));
        let replicas: Vec<_> = keys.iter().filter_map(|key| self.shared.open.lock().remove(key)).collect();
        for key in keys {
            let after = self.volumes[&key].clone().after_power_loss(self.random.random()).await;
            self.volumes.insert(key, after);
        }
        tokio::spawn(async move {
            futures::future::join_all(replicas.into_iter().map(Replica::stop)).await;
            networks.iter().for_each(|network| network.stop());
        });
        if nodes.len() > 1 {
            self.power_on();
        }
        if nodes.len() > 1 { "power loss on all nodes" } else { "power loss" }
    }

    fn hosts(&self, kind: Kind) -> BTreeSet<DnodeId> {
        match kind {
            Kind::Mnode => FIRST_VOTERS.into(),
            Kind::Vnode => self.vgroup.iter().chain(self.target.iter().flatten()).copied().collect(),
        }
    }

    /// One round of what the hosts and the mnode's driver do. Fails with the first violation so far.
    async fn host(&mut self) -> Result<(), Violation> {
        for (kind, node) in KINDS.into_iter().flat_map(|kind| NODES.map(|node| (kind, node))) {
            if !self.hosts(kind).contains(&node) {
                self.delete(kind, node).await;
            } else if self.running.contains_key(&node) {
                let status = self.shared.open.lock().get(&(kind, node)).map(Replica::status);
                if !self.volumes.contains_key(&(kind, node))
                    || status.is_some_and(|status| status.needs_snapshot)
                {
                    self.download(kind, node).await;
                }
                self.open(kind, node, &[]).await?;
            }
        }
        if let (Some(target), Some((_, Replica::Vnode(leader)))) =
            (&self.target, self.shared.leaders(Kind::Vnode).pop())
            && leader.set_members(target, &[]).await.is_ok()
        {
            self.trace(format_args!("the vgroup is on {target:?}"));
            self.vgroup = self.target.take().unwrap();
            self.shared.oracle.lock().counts.moves += 1;
        }
        self.shared.oracle.lock().violation.clone().map_or(Ok(()), Err)
    }

    async fn open(&mut self, kind: Kind, node: DnodeId, initial_voters: &[DnodeId]) -> Result<(), Violation> {
        let is_open = self.shared.open.lock().contains_key(&(kind, node));
        if let Some(volume) = self.volumes.get(&(kind, node)).filter(|_| !is_open) {
            let replication = Replication {
                network: self.running.get(&node).cloned(),
                initial_voters: initial_voters.to_vec(),
            };
            let opened = Replica::open(kind, volume, replication).await;
            let replica =
                opened.map_err(|error| Violation::CannotOpen { kind, node, error: Box::new(error) })?;
            self.shared.open.lock().insert((kind, node), replica);
        }
        Ok(())
    }

    async fn close(&self, kind: Kind, node: DnodeId) {
        let replica = self.shared.open.lock().remove(&(kind, node));
        if let Some(replica) = replica {
            replica.stop().await;
        }
    }

    async fn delete(&mut self, kind: Kind, node: DnodeId) {
        self.close(kind, node).await;
        self.volumes.remove(&(kind, node));
    }

    async fn download(&mut self, kind: Kind, node: DnodeId) {
        let leaders = self
            .shared
            .replicas(kind)
            .into_iter()
            .filter(|(_, replica)| replica.status().role == Role::Leader);
        let Some((from, leader)) = leaders.choose(&mut self.random) else {
            return;
        };
        let old = self.volumes.get(&(kind, node)).cloned();
        let source = self.volumes[&(kind, from)].clone();
        if let Err(error) = leader.export(&source.path(Dir::Export), old.is_none()).await {
            return self.trace(format_args!("{kind:?} {from} cannot export: {error}"));
        }
        let staged = old.clone().unwrap_or_else(Volume::new);
        source.copy(Dir::Export, &staged, Dir::Staged);
        self.close(kind, node).await;
        let disk: Arc<dyn Disk> = Arc::new(staged.disk.clone());
        if old.is_none()
            || raft::adopt_snapshot(&disk, &staged.path(Dir::Staged), &staged.path(Dir::Replica)).unwrap()
        {
            self.trace(format_args!("dnode {node} has a snapshot of {kind:?} {from}"));
            let new = Volume::new();
            staged.copy(Dir::Staged, &new, Dir::Replica);
            self.volumes.insert((kind, node), new);
            self.shared.oracle.lock().counts.snapshots += usize::from(old.is_some());
        }
    }

    /// Ends all faults, and waits until both groups accept a write and their replicas are equal.
    async fn recover(&mut self) -> Result<(), Violation> {
        self.heal();
        let deadline = Instant::now() + RECOVERY_MAX;
        for kind in KINDS {
            while !self.has_converged(kind).await {
                self.host().await?;
                if Instant::now() > deadline {
                    let open = self.shared.open.lock();
                    let statuses: Vec<_> =
                        open.iter().map(|(key, replica)| (key, replica.status())).collect();
                    return Err(Violation::NoRecovery(format!("target {:?}: {statuses:?}", self.target)));
                }
                sleep(Duration::from_millis(500)).await;
            }
        }
        Ok(())
    }

    async fn has_converged(&self, kind: Kind) -> bool {
        let Some((node, leader)) = self.shared.leaders(kind).pop() else { return false };
        if self.target.is_some() || !self.shared.write(kind, &leader).await {
            return false;
        }
        self.shared.read(kind, node, &leader, true).await;
        sleep(Duration::from_millis(500)).await;
        let mut contents = Vec::new();
        for (_, replica) in self.shared.replicas(kind) {
            contents.extend(replica.numbers().await);
        }
        contents.len() == self.hosts(kind).len() && contents.iter().all(|numbers| *numbers == contents[0])
    }
}
