//! Three dnodes over an in-memory transport, each with one replica.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use model::{Code, DnodeId, Error};
use parking_lot::Mutex;
use raft::{Network, Replication, Transport};

use super::full_disk::FullDisk;
use super::*;

pub(super) const NODES: [DnodeId; 3] = [DnodeId(1), DnodeId(2), DnodeId(3)];

/// Polls until `found` gives a value.
pub(super) async fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let wait = async {
        loop {
            if let Some(value) = found() {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), wait).await.unwrap_or_else(|_| panic!("waited for {what}"))
}

#[derive(Debug, Default)]
struct Switch {
    networks: Mutex<BTreeMap<DnodeId, Weak<Network>>>,
    isolated: Mutex<Option<DnodeId>>,
}

#[derive(Debug)]
struct Port {
    node: DnodeId,
    switch: Arc<Switch>,
}

#[async_trait::async_trait]
impl Transport for Port {
    async fn call(&self, to: DnodeId, message: Vec<Bytes>) -> Result<Bytes> {
        let is_cut = self.switch.isolated.lock().is_some_and(|node| node == to || node == self.node);
        let network = self.switch.networks.lock().get(&to).and_then(Weak::upgrade).filter(|_| !is_cut);
        network.ok_or_else(|| Error::of(Code::Unreachable))?.handle(self.node, message).await
    }
}

pub(super) struct Cluster {
    pub(super) clock: Arc<ManualClock>,
    /// Replaces `clock` for a replica that is opened later.
    pub(super) own_clocks: BTreeMap<DnodeId, Arc<ManualClock>>,
    /// Replaces the plain disk for a replica that is opened later.
    pub(super) own_disks: BTreeMap<DnodeId, Arc<FullDisk>>,
    pub(super) database: DatabaseInfo,
    pub(super) vgroup: VgroupId,
    pub(super) vnodes: BTreeMap<DnodeId, Arc<Vnode>>,
    networks: BTreeMap<DnodeId, Arc<Network>>,
    switch: Arc<Switch>,
    root: tempfile::TempDir,
}

impl Cluster {
    /// Returns once a leader has created the super table and a database topic.
    pub(super) async fn start(database: DatabaseInfo) -> Self {
        let switch = Arc::new(Switch::default());
        let networks = BTreeMap::from(NODES.map(|node| {
            let port = Arc::new(Port { node, switch: Arc::clone(&switch) });
            let network = Network::start(node, port, node.0.into());
            switch.networks.lock().insert(node, Arc::downgrade(&network));
            network.set_peers(BTreeSet::from_iter(NODES.into_iter().filter(|peer| *peer != node)));
            (node, network)
        }));
        let (root, vnodes) = (tempfile::tempdir().unwrap(), BTreeMap::new());
        let mut cluster = Self {
            clock: clock(),
            own_clocks: BTreeMap::new(),
            own_disks: BTreeMap::new(),
            database,
            vgroup: VgroupId(2),
            vnodes,
            networks,
            switch,
            root,
        };
        for node in NODES {
            cluster.open(node).await;
        }
        let (_, leader) = cluster.leader().await;
        with_meter(&leader).await;
        with_topic(&leader, TopicKind::Database, TopicMeta::Without).await;
        cluster
    }

    pub(super) fn dir(&self, node: DnodeId, vgroup: VgroupId) -> PathBuf {
        self.root.path().join(format!("{node}-{vgroup}"))
    }

    pub(super) async fn open(&mut self, node: DnodeId) {
        let network = Some(Arc::clone(&self.networks[&node]));
        let options = VnodeOptions {
            vgroup: self.vgroup,
            readers: None,
            replication: Replication { network, initial_voters: NODES.to_vec() },
            ..options(&self.dir(node, self.vgroup), self.database.clone())
        };
        let clock = self.own_clocks.get(&node).unwrap_or(&self.clock);
        let disk: Arc<dyn wal::Disk> = match self.own_disks.get(&node) {
            Some(disk) => Arc::<FullDisk>::clone(disk),
            None => Arc::new(StdDisk),
        };
        let vnode = Vnode::open(options, disk, Arc::clone(clock) as _).await.unwrap();
        self.vnodes.insert(node, vnode);
    }

    pub(super) async fn close(&mut self, node: DnodeId) {
        self.vnodes.remove(&node).unwrap().close().await.unwrap();
    }

    pub(super) fn isolate(&self, node: Option<DnodeId>) {
        *self.switch.isolated.lock() = node;
    }

    /// Waits for a leader that is not isolated.
    pub(super) async fn leader(&self) -> (DnodeId, Arc<Vnode>) {
        eventually("a leader", || {
            let isolated = *self.switch.isolated.lock();
            let mut vnodes = self.vnodes.iter().filter(|(node, _)| Some(**node) != isolated);
            vnodes.find(|(_, vnode)| vnode.serving_term().is_ok()).map(|(node, v)| (*node, Arc::clone(v)))
        })
        .await
    }

    pub(super) fn other_than(&self, node: DnodeId) -> (DnodeId, Arc<Vnode>) {
        self.vnodes.iter().find(|(other, _)| **other != node).map(|(node, v)| (*node, Arc::clone(v))).unwrap()
    }

    /// Waits until every open replica has applied what the most advanced one has.
    pub(super) async fn converge(&self) {
        let applied = || self.vnodes.values().map(|vnode| vnode.positions().applied);
        let target = applied().max();
        eventually("the replicas to converge", || (applied().min() >= target).then_some(())).await;
    }

    pub(super) async fn assert_rows(&self, expected: &[Row]) {
        self.converge().await;
        let tables = |vnode: &Vnode| vnode.tables_from(TableUid(0), usize::MAX);
        let first = tables(self.vnodes.values().next().unwrap());
        for (node, vnode) in &self.vnodes {
            assert_eq!(scan(vnode).await, expected, "dnode {node}");
            assert_eq!(tables(vnode), first, "dnode {node}");
        }
    }

    pub(super) async fn stop(mut self) {
        for vnode in std::mem::take(&mut self.vnodes).into_values() {
            vnode.discard().await;
        }
        self.networks.values().for_each(|network| network.stop());
    }
}
