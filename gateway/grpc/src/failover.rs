//! What clients need to choose between the nodes of a cluster.

use engine::Engine;
use futures::FutureExt as _;
use model::{Code, Error, VgroupId};
use proto::v1;
use tonic::Status;

pub(super) fn is_cluster(engine: &Engine) -> bool {
    engine.metadata().cluster_id().is_some()
}

/// The answer to a client's probe.
pub(super) fn node_status(engine: &Engine) -> v1::NodeStatus {
    let (metadata, cluster) = (engine.metadata(), engine.cluster());
    let mnodes = || metadata.dnodes().filter(|dnode| dnode.is_mnode);
    let offline = mnodes().filter(|dnode| !cluster.is_online(dnode.id)).count();
    v1::NodeStatus {
        cluster: metadata.cluster_id().unwrap_or(0),
        dnode: cluster.id().0,
        is_isolated: offline > 0 && offline * 2 >= mnodes().count(),
    }
}

/// `None` outside a cluster, and during an election.
pub(super) fn leader(engine: &Engine, vgroup: VgroupId) -> Option<v1::Leader> {
    let metadata = engine.metadata();
    let cluster = metadata.cluster_id()?;
    let dnode = metadata.dnode(engine.cluster().leader(vgroup.0)?)?;
    Some(v1::Leader { vgroup: vgroup.0, cluster, dnode: dnode.id.0, endpoint: dnode.address()?.to_owned() })
}

/// The leader, if it is another node.
pub(super) fn remote_leader(engine: &Engine, vgroup: VgroupId) -> Option<v1::Leader> {
    let cluster = engine.cluster();
    cluster.leader(vgroup.0).filter(|dnode| *dnode != cluster.id()).and_then(|_| leader(engine, vgroup))
}

/// A node that is stopping might not finish a request. Refused unexecuted, it can safely go to another node.
pub(super) fn refuse_if_stopping(engine: &Engine) -> Result<(), Status> {
    if engine.shutting_down().now_or_never().is_none() || !is_cluster(engine) {
        return Ok(());
    }
    let error = Error::text(Code::ShuttingDown, "the node is stopping: the request was not executed");
    Err(proto::status::not_executed(&error.hint("send it to another node")))
}
