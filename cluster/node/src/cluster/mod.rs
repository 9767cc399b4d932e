//! A node of a cluster: joining, calls to peers, and the [`routing`] clients that follow leaders.
//!
//! Each module imports only those listed after it:
//!
//! 1. `node`: starts and stops the rest.
//! 2. `reconcile`, `bucket_repair`, `log_repair`, `follow`, `registrar`, `address_conflict`: keep the replicas, the metadata
//!    and the registration of this node up to date, and stop a node that has taken another cluster's address.
//! 3. `options`, `join`, `backup`, `control`, `host`, `leaders`, `vnode`, `mnode`, `mqtt`, `query`, `sweep`: the peer
//!    services and their clients.
//! 4. `server`, `discovery`, `snapshot`, `freshness`, `cut_off`, `peers`: the gRPC services, directory transfer, the age
//!    of the metadata, and calls that find leaders.
//! 5. `relay`, `prober`: route around broken links.
//! 6. `links`, `connection`, `route`, `credentials`, `keys`, `refusals`, `announcement`, `raft_body`, `wire`, `rebuild`,
//!    `verification`, `mnode_slot`: connections and the types below them.

mod address_conflict;
mod announcement;
mod backup;
mod bucket_repair;
mod connection;
mod control;
mod credentials;
mod cut_off;
mod discovery;
mod follow;
mod freshness;
#[cfg(test)]
mod frozen_tests;
mod host;
mod join;
mod keys;
mod leaders;
mod links;
mod log_repair;
mod mnode;
mod mnode_slot;
mod mqtt;
mod node;
mod options;
mod peers;
mod prober;
mod query;
mod raft_body;
mod rebuild;
mod reconcile;
mod refusals;
mod registrar;
mod relay;
mod route;
mod server;
mod snapshot;
mod sweep;
mod verification;
mod vnode;
mod wire;

pub use connection::{ChannelFactory, Dialer};
pub use credentials::{ClusterSecret, PeerGuard};
pub use discovery::Discovery;
pub use node::{ClusterNode, ClusterOptions};
pub use refusals::{CertificateCheck, CertificateDiagnosis};
pub use server::PeerService;
