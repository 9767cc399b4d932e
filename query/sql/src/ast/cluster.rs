//! Statements that change the cluster's nodes or the placement of vgroups.

use model::{DnodeId, VgroupId};

/// A cluster statement. An id that is too large becomes `u32::MAX`, which names nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterStatement {
    /// CREATE DNODE, with the endpoint as `host:port`.
    CreateDnode(String),
    /// DROP DNODE
    DropDnode(DnodeName, DropMode),
    /// CREATE MNODE ON DNODE
    CreateMnode(DnodeId),
    /// DROP MNODE ON DNODE
    DropMnode(DnodeId),
    /// REDISTRIBUTE VGROUP, with one to three dnodes.
    Redistribute(VgroupId, Vec<DnodeId>),
    /// BALANCE VGROUP
    BalanceVgroups,
    /// BALANCE VGROUP LEADER
    BalanceLeaders {
        /// ON id
        vgroup: Option<VgroupId>,
        /// DATABASE db
        database: Option<String>,
    },
    /// SPLIT VGROUP
    SplitVgroup(VgroupId),
    /// DROP VGROUP .. UNSAFE
    DropVgroup(VgroupId),
    /// KILL TRANSACTION
    KillTransaction(u64),
    /// FINALIZE UPGRADE
    FinalizeUpgrade,
}

/// How a statement names a dnode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DnodeName {
    /// By id.
    Id(DnodeId),
    /// By `host:port`.
    Endpoint(String),
}

/// What DROP DNODE does about the dnode's replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropMode {
    /// Moves them away first. The dnode must be online.
    Drain,
    /// FORCE: rebuilds them from their peers.
    Force,
    /// UNSAFE: like FORCE, but also gives up data that has no other replica.
    Unsafe,
}
