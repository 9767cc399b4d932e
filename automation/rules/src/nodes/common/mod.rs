//! What the nodes of several directories share.

pub(super) mod config;
pub(super) mod data;
pub(super) mod geofence;
pub(super) mod relation;
mod script;
pub(super) mod states;
pub(super) mod storage;
#[cfg(test)]
pub(super) mod testing;
