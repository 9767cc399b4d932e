//! Log records that change the cluster.

use std::collections::{BTreeMap, BTreeSet};

use model::{ClusterLevel, DnodeId, VgroupId};

use crate::vnode_control::FinalState;

/// A change of dnodes or placement. The leader checks privileges and liveness before it proposes one, and the record holds
/// every choice that it made, so applying it is deterministic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum ClusterCommand {
    /// Turns a single node into dnode 1 of the cluster `id`.
    Init { id: u64, endpoint: String },
    /// Adds a dnode, or changes the address of the `known` one.
    Register { known: Option<DnodeId>, endpoint: String },
    /// Makes dnodes voters of the mnode group.
    AddMnodes { dnodes: Vec<DnodeId> },
    /// Makes an mnode a learner.
    DropMnode { dnode: DnodeId },
    /// Marks a dnode as leaving. `successor` takes its mnode role. Each `lost` vgroup is replaced by an empty one on the
    /// given dnode.
    DrainDnode { dnode: DnodeId, successor: Option<DnodeId>, lost: BTreeMap<VgroupId, DnodeId> },
    /// Forgets a leaving dnode that holds nothing.
    RemoveDnode { dnode: DnodeId },
    /// Queues moves. Each replaces the vgroup's earlier move.
    PlanMoves { targets: BTreeMap<VgroupId, Vec<DnodeId>> },
    /// Lets the targets of these queued moves download their replicas.
    StartMoves { ids: BTreeSet<u64> },
    /// The vgroup's voters equal the target of move `id`.
    FinishMove { vgroup: VgroupId, id: u64 },
    /// SPLIT VGROUP
    Split { vgroup: VgroupId },
    /// Drops a retired vgroup that is `drained`, or that no topic or stream reads. Its Kafka partition keeps `final_state`.
    ForgetRetired { vgroup: VgroupId, drained: bool, final_state: Option<FinalState> },
    /// BALANCE VGROUP LEADER, for one vgroup, one database or all.
    BalanceLeaders { vgroup: Option<VgroupId>, database: Option<String> },
    /// The leader balance `id` has succeeded or was given up.
    FinishLeaderBalance { id: u64 },
    /// Makes a leaving dnode stay, and takes back the moves off it.
    CancelDrain { dnode: DnodeId },
    /// Every dnode has raised its data format to `level`. A lower level than the present one changes nothing.
    RaiseLevel { level: ClusterLevel },
    /// Replaces a lost vgroup by an empty one on `host`.
    AbandonVgroup { vgroup: VgroupId, host: DnodeId },
}
