//! What a node gives to an engine.

use std::path::PathBuf;
use std::sync::Arc;

use query::distributed::Dnodes;
use vnode::VnodeMemory;

use crate::clock::SystemClock;
use crate::cluster_view::ClusterView;
use crate::leaders::Leaders;
use crate::mnode_client::MnodeClient;
use crate::relay::MqttRelay;
use crate::router::VnodeRouter;
use crate::snapshots::Snapshots;

/// The services that an engine calls.
#[derive(Clone, Debug)]
pub struct Components {
    /// Reaches the metadata group.
    pub mnode: Arc<dyn MnodeClient>,
    /// Reaches the vgroups.
    pub router: Arc<dyn VnodeRouter>,
    /// Knows which nodes are online and which lead.
    pub cluster: Arc<dyn ClusterView>,
    /// Reaches the engine of the node that leads a vgroup.
    pub leaders: Arc<dyn Leaders>,
    /// Takes the snapshots of backups.
    pub snapshots: Arc<dyn Snapshots>,
    /// Reaches the query workers of other nodes. `None` without a cluster.
    pub dnodes: Option<Arc<dyn Dnodes>>,
    /// The source of `NOW`, timeouts and replay pacing.
    pub clock: Arc<SystemClock>,
    /// Memory use of this node's vnodes, for SHOW VARIABLES.
    pub storage_memory: Arc<VnodeMemory>,
    /// The directory of spill files.
    pub spill_dir: PathBuf,
    /// The address at which clients reach this node, for SHOW DNODES.
    pub endpoint: String,
    /// Reaches the MQTT listeners of other nodes.
    pub mqtt_relay: Arc<MqttRelay>,
}
