//! What an engine is built from.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use query::distributed::Dnodes;
use query::engine::EngineSettings;
use vnode::VnodeMemory;

use crate::clock::SystemClock;
use crate::mqtt::relay::MqttRelay;
use crate::routing::{ClusterView, Leaders, MnodeClient, Snapshots, VnodeRouter};

/// Resource limits of a node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The memory budget for memtables, caches and queries together.
    pub memory_bytes: usize,
    /// The queries' share of that budget, and their parallelism.
    pub queries: EngineSettings,
    /// The most bytes in the spill files of all queries. Zero forbids spilling.
    pub query_spill_bytes: u64,
    /// Queries whose results stay unread this long are cancelled.
    pub result_idle_timeout: Duration,
    /// Sessions that are unused for this long end. Zero turns that off.
    pub session_idle_timeout: Duration,
    /// Threads that queries may use for disk reads. Each can hold a file descriptor.
    pub blocking_threads: usize,
    /// Limits and timers of integrations.
    pub integrations: IntegrationLimits,
}

/// Limits and timers of integrations.
#[derive(Clone, Copy, Debug)]
pub struct IntegrationLimits {
    /// The most integrations that may exist. Zero is no limit.
    pub count_max: u32,
    /// How long a statement waits for an executor to validate a configuration.
    pub check_timeout: Duration,
    /// The time between two cleanups.
    pub cleanup_period: Duration,
    /// An integration that is disabled for longer loses its backlog. `None` keeps it.
    pub cleanup_ttl: Option<Duration>,
}

impl Default for IntegrationLimits {
    fn default() -> Self {
        Self {
            count_max: 0,
            check_timeout: Duration::from_secs(20),
            cleanup_period: Duration::from_secs(3 * 3_600),
            cleanup_ttl: Some(Duration::from_secs(7 * 86_400)),
        }
    }
}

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
