//! A node of a cluster: joining, calls to peers, and the [`routing`] clients that follow leaders.
//!
//! Each module imports only those listed after it:
//!
//! 1. `node`: starts and stops the rest.
//! 2. `reconcile`, `follow`, `registrar`: keep the replicas, the metadata and the registration of this node up to date.
//! 3. `join`, `backup`, `control`, `host`, `leaders`, `vnode`, `mnode`, `mqtt`, `query`: the peer services and their clients.
//! 4. `server`, `discovery`, `snapshot`, `peers`: the gRPC services, directory transfer, and calls that find leaders.
//! 5. `links`, `credentials`, `wire`, `rebuild`, `mnode_slot`: connections and the types below them.

mod backup;
mod control;
mod credentials;
mod discovery;
mod follow;
mod host;
mod join;
mod leaders;
mod links;
mod mnode;
mod mnode_slot;
mod mqtt;
mod node;
mod peers;
mod query;
mod rebuild;
mod reconcile;
mod registrar;
mod server;
mod snapshot;
mod vnode;
mod wire;

pub use credentials::{ClusterSecret, PeerGuard};
pub use discovery::Discovery;
pub use links::{ChannelFactory, Dialer};
pub use node::{ClusterNode, ClusterOptions};
pub use server::PeerService;
