//! The faults, and how a seed chooses them.

use std::sync::Arc;
use std::time::Duration;

use mnode::ClusterChange;
use model::{DnodeId, Version, VgroupId};
use rand::RngExt;
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;
use routing::MNODE_GROUP;
use tokio::time::sleep;
use wal::{Disk, SegmentState, StdDisk};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::interfaces;
use crate::schema::{DATABASE, DAY_MS, MINUTE_MS};

pub const YEAR_MS: i64 = 365 * DAY_MS;
const CLOCK_ERRORS_MS: [i64; 5] = [YEAR_MS, YEAR_MS, 10 * MINUTE_MS, -60 * MINUTE_MS, -YEAR_MS];
/// The mnode's replica, the vnodes, or the whole data directory.
const WIPED: [&str; 3] = ["mnode", "vnode", ""];
/// The file that tells a node which one it is.
const IDENTITY: &str = "NODE";
const VGROUPS_MAX: usize = 4;

/// A fault of the links replaces the previous one, and so does a wrong clock. The others add up until `Heal`.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Isolate(DnodeId),
    /// The node receives nothing.
    Deafen(DnodeId),
    /// Nothing that the node sends arrives.
    Mute(DnodeId),
    BreakLink(DnodeId, DnodeId),
    BreakDirection {
        from: DnodeId,
        to: DnodeId,
    },
    /// These two against the other two.
    Partition(DnodeId, DnodeId),
    LossyLinks,
    WrongClock {
        dnode: DnodeId,
        error_ms: i64,
    },
    PowerLoss(DnodeId),
    /// All nodes lose power, and start again at once.
    Blackout,
    /// The node starts again without a directory. Raft tolerates one lost replica of three, so the cluster must be whole.
    Wipe(DnodeId, &'static str),
    /// A replica starts again with a flipped bit in its last record. That loses a copy, so the rule of `Wipe` applies.
    FlipLastRecord(VgroupId),
    Move {
        vgroup: VgroupId,
        left_out: DnodeId,
    },
    Split(VgroupId),
    TransferLeader {
        group: u32,
        to: DnodeId,
    },
    Heal,
}

impl Fault {
    /// The nodes of which one may stop serving.
    pub fn suspects(self) -> Vec<DnodeId> {
        match self {
            Self::BreakLink(a, b) | Self::BreakDirection { from: a, to: b } => vec![a, b],
            Self::Isolate(dnode)
            | Self::Deafen(dnode)
            | Self::Mute(dnode)
            | Self::WrongClock { dnode, .. }
            | Self::PowerLoss(dnode) => vec![dnode],
            _ => Vec::new(),
        }
    }
}

pub struct Faults {
    pub cluster: Arc<Cluster>,
    pub random: ChaCha8Rng,
    /// The record that was damaged last.
    damaged: Option<(DnodeId, VgroupId, Version)>,
}

impl Faults {
    pub fn new(cluster: Arc<Cluster>, random: ChaCha8Rng) -> Self {
        Self { cluster, random, damaged: None }
    }

    /// A fault of one node or link, which leaves a connected majority of every group.
    pub fn choose_single(&mut self) -> Fault {
        let group = self.choose_group();
        let dnode = self.choose_dnode(group);
        // The links of the mnode's leader matter most.
        let other = Some(self.choose_dnode(MNODE_GROUP)).filter(|other| *other != dnode);
        let other =
            other.or(DNODES.into_iter().filter(|other| *other != dnode).choose(&mut self.random)).unwrap();
        let error_ms = CLOCK_ERRORS_MS[self.random.random_range(0..CLOCK_ERRORS_MS.len())];
        match self.random.random_range(0..13) {
            0 | 1 => Fault::Isolate(dnode),
            2 => Fault::Deafen(dnode),
            3 => Fault::Mute(dnode),
            4 | 5 => Fault::BreakLink(dnode, other),
            6 | 7 => Fault::BreakDirection { from: dnode, to: other },
            8 => Fault::BreakDirection { from: other, to: dnode },
            9 | 10 => Fault::WrongClock { dnode, error_ms },
            _ => Fault::PowerLoss(dnode),
        }
    }

    pub fn choose_any(&mut self) -> Fault {
        let (single, group, vgroup) = (self.choose_single(), self.choose_group(), self.choose_vgroup());
        let (dnode, other) = (self.choose_dnode(group), DNODES[self.random.random_range(0..DNODES.len())]);
        let wiped = WIPED[self.random.random_range(0..WIPED.len())];
        match self.random.random_range(0..24) {
            0 => Fault::Partition(dnode, other),
            1 => Fault::LossyLinks,
            2 | 3 => Fault::Blackout,
            4 | 5 => Fault::Wipe(dnode, wiped),
            6 | 7 => Fault::Move { vgroup, left_out: other },
            8 => Fault::Split(vgroup),
            9 => Fault::TransferLeader { group, to: other },
            10..16 => Fault::Heal,
            16 | 17 => Fault::FlipLastRecord(vgroup),
            _ => single,
        }
    }

    pub fn choose_vgroup(&mut self) -> VgroupId {
        let (vgroups, index) = (self.vgroups(), self.random.random_range(0..12_usize));
        vgroups.get(index % vgroups.len().max(1)).copied().unwrap_or(VgroupId(MNODE_GROUP + 1))
    }

    fn choose_group(&mut self) -> u32 {
        let vgroup = self.choose_vgroup();
        if self.random.random_ratio(1, 3) { MNODE_GROUP } else { vgroup.0 }
    }

    /// Most faults hit a leader.
    fn choose_dnode(&mut self, group: u32) -> DnodeId {
        let (any, hits_leader) =
            (DNODES[self.random.random_range(0..DNODES.len())], self.random.random_ratio(2, 3));
        self.cluster.leader(group).filter(|_| hits_leader).map_or(any, |leader| leader.boot.dnode)
    }

    fn vgroups(&self) -> Vec<VgroupId> {
        let of = |metadata: Arc<mnode::Metadata>| {
            Some(metadata.catalog().database(DATABASE).ok()?.info.vgroups.clone())
        };
        self.cluster.metadata().and_then(of).unwrap_or_default()
    }

    pub async fn inject(&mut self, fault: Fault) {
        tracing::info!("{fault:?}");
        let cluster = Arc::clone(&self.cluster);
        let cut = |is_cut: &dyn Fn(DnodeId, DnodeId) -> bool| {
            let directions = DNODES.into_iter().flat_map(|from| DNODES.map(|to| (from, to)));
            cluster.network.cut(directions.filter(|&(from, to)| from != to && is_cut(from, to)));
        };
        // Drawn for every fault, so that the later choices do not depend on the state of the cluster.
        let (seed, unsynced) =
            (self.random.random::<u64>(), Duration::from_millis(self.random.random_range(0..400)));
        let through = DNODES[self.random.random_range(0..DNODES.len())];
        match fault {
            Fault::Isolate(dnode) => cut(&|from, to| from == dnode || to == dnode),
            Fault::Deafen(dnode) => cut(&|_, to| to == dnode),
            Fault::Mute(dnode) => cut(&|from, _| from == dnode),
            Fault::BreakLink(a, b) => cluster.network.cut([(a, b), (b, a)]),
            Fault::BreakDirection { from, to } => cluster.network.cut([(from, to)]),
            Fault::Partition(a, b) => cut(&|from, to| [a, b].contains(&from) != [a, b].contains(&to)),
            Fault::LossyLinks => cluster.network.set_lossy(true),
            Fault::WrongClock { dnode, error_ms } => {
                DNODES
                    .into_iter()
                    .for_each(|each| cluster.set_clock_error(each, error_ms * i64::from(each == dnode)));
            }
            // A torn tail can make the mnode wait for all its voters, and an empty node cannot say which one it was.
            Fault::PowerLoss(_) | Fault::Blackout if self.has_empty_node() => tracing::info!("skipped"),
            Fault::PowerLoss(dnode) => self.lose_power(&[dnode], unsynced, seed).await,
            Fault::Blackout => {
                self.lose_power(&DNODES, unsynced, seed).await;
                DNODES.into_iter().for_each(|dnode| cluster.power_on(dnode, &DNODES));
            }
            Fault::Wipe(dnode, directory) if self.has_all_copies() => {
                cluster.power_off(dnode, seed, Some(directory));
                cluster.power_on(dnode, &DNODES);
                cluster.oracle.lock().counts.wipes += 1;
            }
            Fault::FlipLastRecord(vgroup) if self.has_all_copies() => self.flip_last_record(vgroup, seed),
            Fault::Move { vgroup, left_out } => {
                let dnodes = DNODES.into_iter().filter(|dnode| *dnode != left_out).collect();
                self.start_change(through, ClusterChange::Redistribute { vgroup, dnodes });
            }
            Fault::Split(vgroup) if self.vgroups().len() < VGROUPS_MAX => {
                self.start_change(through, ClusterChange::SplitVgroup(vgroup));
            }
            Fault::Wipe(..) | Fault::FlipLastRecord(_) | Fault::Split(_) => tracing::info!("skipped"),
            Fault::TransferLeader { group, to } => self.start_transfer(group, to),
            Fault::Heal => {
                cluster.network.cut([]);
                cluster.network.set_lossy(false);
                for dnode in DNODES {
                    cluster.set_clock_error(dnode, 0);
                    cluster.power_on(dnode, &DNODES);
                }
                // Otherwise a node whose clock was wrong would expire nothing for the rest of the run.
                if seed % 2 == 0 {
                    cluster.nodes().iter().for_each(|node| interfaces::confirm(&node.components.clock));
                }
            }
        }
    }

    fn has_empty_node(&self) -> bool {
        DNODES.into_iter().any(|dnode| !self.cluster.root_of(dnode).join(IDENTITY).exists())
    }

    /// Whether the cluster is whole, and the damaged record has been replaced.
    fn has_all_copies(&self) -> bool {
        let is_replaced = |(dnode, vgroup, version): (DnodeId, VgroupId, Version)| {
            // A whole cluster lacks this replica only after a move or a split.
            let vnode = self.cluster.node(dnode).and_then(|node| node.server.vnode(vgroup).ok());
            vnode.is_none_or(|vnode| vnode.positions().applied >= version)
        };
        self.cluster.is_whole() && self.damaged.is_none_or(is_replaced)
    }

    fn flip_last_record(&mut self, vgroup: VgroupId, seed: u64) {
        let cluster = Arc::clone(&self.cluster);
        let Some(metadata) = cluster.metadata() else { return };
        let Some(placement) = metadata.placement(vgroup) else { return };
        let dnode = placement.replicas[usize::try_from(seed).unwrap() % placement.replicas.len()];
        cluster.power_off(dnode, seed, None);
        let (volume, disk): (_, Arc<dyn Disk>) = (cluster.volume(dnode), Arc::new(StdDisk));
        let last = wal::verify(&disk, &volume.root.join(format!("vnode/{vgroup}/wal"))).unwrap().pop();
        // Before a torn tail, the flipped bit would be damage in the middle of the log.
        if let Some(last) = last
            && matches!(last.state, SegmentState::Intact)
            && last.records > 0
            && !last.is_compressed
        {
            volume.rewrite(&last.file, |bytes| bytes[usize::try_from(last.bytes).unwrap() - 64] ^= 1);
            self.damaged = last.next.prev().map(|version| (dnode, vgroup, version));
            cluster.oracle.lock().counts.damaged_records += 1;
        }
        cluster.power_on(dnode, &DNODES);
    }

    /// The disks stop syncing for the time `unsynced` before the nodes stop.
    async fn lose_power(&self, dnodes: &[DnodeId], unsynced: Duration, seed: u64) {
        dnodes.iter().for_each(|dnode| self.cluster.stop_syncing(*dnode));
        sleep(unsynced).await;
        dnodes.iter().for_each(|dnode| self.cluster.power_off(*dnode, seed ^ u64::from(dnode.0), None));
    }

    fn start_change(&self, through: DnodeId, change: ClusterChange) {
        if let Ok(client) = Client::on(&self.cluster, through) {
            tokio::spawn(async move { client.change_cluster(change).await });
        }
    }

    fn start_transfer(&self, group: u32, to: DnodeId) {
        let Some(leader) = self.cluster.leader(group) else { return };
        tokio::spawn(async move {
            match group {
                MNODE_GROUP => leader.server.mnode()?.transfer_leader(Some(to)).await,
                _ => leader.server.vnode(VgroupId(group))?.transfer_leader(Some(to)).await,
            }
        });
    }
}
