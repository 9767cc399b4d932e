//! Several nodes in one process, with simulated disks and an in-memory transport. For tests on paused time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use model::{Code, DnodeId, Error, ManualClock, Result};
use parking_lot::{Mutex, RwLock};
use wal::{Disk, Retention, Version};
use wal_sim::SimDisk;

use super::support::{Seen, State, data};
use crate::{Checkpoint, Group, GroupOptions, Network, Replication, Status, Transport};

pub(super) const GROUP: u32 = 2;
pub(super) const DIR: &str = "/replica";

#[derive(Debug, Default)]
pub(super) struct Links {
    networks: BTreeMap<u32, Arc<Network>>,
    /// Directions in which messages are lost.
    pub(super) cut: BTreeSet<(u32, u32)>,
    pub(super) messages: u64,
    pub(super) message_bytes_max: usize,
}

#[derive(Debug)]
struct Port {
    from: u32,
    links: Arc<Mutex<Links>>,
}

#[async_trait]
impl Transport for Port {
    async fn call(&self, to: DnodeId, message: Vec<Bytes>) -> Result<Bytes> {
        let target = {
            let mut links = self.links.lock();
            links.messages += 1;
            links.message_bytes_max = links.message_bytes_max.max(message.iter().map(Bytes::len).sum());
            links.networks.get(&to.0).filter(|_| !links.cut.contains(&(self.from, to.0))).cloned()
        };
        tokio::time::sleep(Duration::from_millis(1)).await;
        let answer =
            target.ok_or_else(|| Error::of(Code::Unreachable))?.handle(DnodeId(self.from), message).await;
        if self.links.lock().cut.contains(&(to.0, self.from)) {
            Err(Error::of(Code::Unreachable))
        } else {
            answer
        }
    }
}

pub(super) struct Node {
    pub(super) disk: SimDisk,
    pub(super) network: Arc<Network>,
    pub(super) checkpoint: Option<(Seen, Checkpoint)>,
    open: Option<(Group<Seen>, State)>,
}

pub(super) struct Cluster {
    pub(super) nodes: BTreeMap<u32, Node>,
    pub(super) links: Arc<Mutex<Links>>,
    pub(super) options: GroupOptions,
}

pub(super) fn ids(nodes: &[u32]) -> Vec<DnodeId> {
    nodes.iter().copied().map(DnodeId).collect()
}

/// Waits for a condition, for a minute of simulated time at most.
pub(super) async fn until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    for _ in 0..3_000 {
        if let Some(found) = check() {
            return found;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("timed out waiting until {what}");
}

pub(super) async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

impl Cluster {
    /// Nodes 1 to `count`, without a replica.
    pub(super) fn new(count: u32) -> Self {
        let links = Arc::<Mutex<Links>>::default();
        let node = |id| {
            let network =
                Network::start(DnodeId(id), Arc::new(Port { from: id, links: Arc::clone(&links) }), 7);
            network.set_peers((1..=count).map(DnodeId).collect());
            links.lock().networks.insert(id, Arc::clone(&network));
            (id, Node { disk: SimDisk::new(), network, checkpoint: None, open: None })
        };
        let nodes = (1..=count).map(node).collect();
        let mut options = GroupOptions::new(GROUP, DIR);
        options.fsync = super::support::LONG;
        options.wal =
            wal::Options { segment_bytes_max: 4_000, reserved_versions: 8, filler_bytes: 0, ..options.wal };
        Self { nodes, links, options }
    }

    /// Three voters, of which node 1 leads.
    pub(super) async fn of_three() -> Self {
        Self::new(3).with_voters(&[1, 2, 3]).await
    }

    pub(super) async fn with_voters(mut self, voters: &[u32]) -> Self {
        for id in voters {
            self.open_new(*id, voters).await.unwrap();
        }
        assert_eq!(self.leader().await, voters[0], "the first voter leads a new group");
        self.converge().await;
        self
    }

    pub(super) fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(super) fn disk(&self, id: u32) -> Arc<dyn Disk> {
        Arc::new(self.nodes[&id].disk.clone())
    }

    pub(super) fn group(&self, id: u32) -> &Group<Seen> {
        &self.nodes[&id].open.as_ref().unwrap().0
    }

    pub(super) fn seen(&self, id: u32) -> Seen {
        self.nodes[&id].open.as_ref().unwrap().1.read().clone()
    }

    pub(super) fn status(&self, id: u32) -> Status {
        self.group(id).status().borrow().clone()
    }

    pub(super) async fn open(&mut self, id: u32) -> Result<()> {
        self.open_new(id, &[]).await
    }

    pub(super) async fn open_new(&mut self, id: u32, voters: &[u32]) -> Result<()> {
        let network = Some(Arc::clone(&self.nodes[&id].network));
        let replication = Replication { network, initial_voters: ids(voters) };
        let options = GroupOptions { replication, ..self.options.clone() };
        let (seen, checkpoint) = self.nodes[&id].checkpoint.clone().unzip();
        let state = Arc::new(RwLock::new(seen.unwrap_or_default()));
        // The clocks disagree.
        let clock = Arc::new(ManualClock::at(1_000 * i64::from(id)));
        let (group, _) = Group::open(options, self.disk(id), clock, Arc::clone(&state), checkpoint).await?;
        self.node(id).open = Some((group, state));
        Ok(())
    }

    pub(super) async fn close(&mut self, id: u32) {
        self.node(id).open.take().unwrap().0.close().await.unwrap();
    }

    /// Power loss. The tasks of the old replica are left with a disk that nobody reads again.
    pub(super) fn crash(&mut self, id: u32, seed: u64) {
        let node = self.node(id);
        node.disk.crash(seed);
        let files = std::mem::take(&mut node.disk).files();
        files.iter().for_each(|(path, content)| node.disk.put(path, content));
        node.open = None;
    }

    pub(super) fn isolate(&self, id: u32) {
        let others = self.nodes.keys().filter(|other| **other != id);
        self.links.lock().cut.extend(others.flat_map(|other| [(id, *other), (*other, id)]));
    }

    pub(super) fn heal(&self) {
        self.links.lock().cut.clear();
    }

    fn open_ids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().filter(|(_, node)| node.open.is_some()).map(|(id, _)| *id)
    }

    /// Waits until exactly one replica serves.
    pub(super) async fn leader(&self) -> u32 {
        until("one replica serves", || {
            let serving: Vec<_> =
                self.open_ids().filter(|id| self.group(*id).serving_term().is_ok()).collect();
            (serving.len() == 1).then(|| serving[0])
        })
        .await
    }

    pub(super) async fn write(&self, count: u8) -> Version {
        let group = self.group(self.leader().await);
        let mut last = Version::ZERO;
        for n in 0..count {
            last = group.propose(data(vec![n; 300])).await.unwrap();
        }
        last
    }

    /// Waits until every open replica has applied the leader's whole log, and compares their states.
    pub(super) async fn converge(&self) -> Seen {
        let leader = self.leader().await;
        let is_level = |id| self.group(id).positions().applied == self.group(leader).positions().appended;
        until("all replicas have applied the log", || self.open_ids().all(is_level).then_some(())).await;
        for id in self.open_ids() {
            assert_eq!(self.seen(id), self.seen(leader), "node {id}");
        }
        self.seen(leader)
    }

    pub(super) async fn checkpoint(&mut self, id: u32) {
        let stored = self.group(id).checkpoint_with(|seen, checkpoint| (seen.clone(), checkpoint)).unwrap();
        self.group(id).sync().await.unwrap();
        self.group(id).compacted(&stored.1).await.unwrap();
        self.node(id).checkpoint = Some(stored);
    }

    /// Deletes as much of the log as the replica allows.
    pub(super) async fn expire_log(&mut self, id: u32) {
        self.checkpoint(id).await;
        self.group(id).roll().await.unwrap();
        self.group(id).retain(Retention { period_s: 0, size_kb: 0 }).await.unwrap();
    }

    /// Downloads the replica of `from` into the directory `into` of `to`.
    pub(super) async fn download(&mut self, from: u32, to: u32, into: &str) {
        let (source, export) = (self.nodes[&from].disk.clone(), Path::new("/export"));
        self.node(to).checkpoint = self.nodes[&from].checkpoint.clone();
        self.group(from).export_log(export).await.unwrap();
        self.disk(to).remove_dir_all(Path::new(into)).unwrap();
        for (path, content) in source.files() {
            if let Ok(name) = path.strip_prefix(export) {
                self.nodes[&to].disk.put(&Path::new(into).join(name), &content);
            }
        }
        source.remove_dir_all(export).unwrap();
    }

    /// Gives `to` a new replica, as its host would.
    pub(super) async fn rebuild(&mut self, from: u32, to: u32) {
        self.group(from).export_barrier().await.unwrap();
        self.download(from, to, DIR).await;
        self.open(to).await.unwrap();
    }

    /// Retries at the current leader, as the host would.
    pub(super) async fn set_members(&self, voters: &[u32], learners: &[u32]) {
        for _ in 0..5 {
            match self.group(self.leader().await).set_members(&ids(voters), &ids(learners)).await {
                Ok(()) => return,
                Err(error) => assert!(error.may_retry(), "{error}"),
            }
        }
        panic!("the members did not become {voters:?} and {learners:?}");
    }
}
