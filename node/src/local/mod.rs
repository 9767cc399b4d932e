//! The mnode and vnodes stored on this node, and the [`routing`] clients that call them directly.

mod control;
mod convert;
pub mod data_dir;
pub(crate) mod identity;
pub(crate) mod leaders;
pub(crate) mod mnode_client;
mod node;
pub mod permissions;
pub(crate) mod report;
pub(crate) mod scratch;
mod snapshot;
pub(crate) mod snapshots;
pub(crate) mod vnode_client;
pub(crate) mod vnodes;
mod write_meter;

pub use node::LocalNode;
