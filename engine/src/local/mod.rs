//! The mnode and vnodes stored on this node, and the [`routing`](crate::routing) clients that call them directly.

mod convert;
pub mod data_dir;
mod mnode_client;
mod node;
pub mod permissions;
mod vnode_client;
mod vnodes;

pub use node::LocalNode;
