//! The data stored on this node.

pub mod data_dir;
pub mod permissions;
pub(crate) mod vnodes;
