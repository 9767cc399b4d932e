//! What the filter, enrichment, transformation and action nodes share.

pub(super) mod config;
pub(super) mod data;
pub(super) mod geofence;
pub(super) mod relation;
pub(super) mod states;
pub(super) mod storage;
#[cfg(test)]
pub(super) mod testing;
