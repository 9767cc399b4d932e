//! The background tasks of a vnode.
//!
//! An idle task holds only a weak reference to its service, so it also ends if the vnode is dropped without being closed.

mod cache_loader;
mod compaction;
mod compression;
mod expiry;
mod expiry_survey;
mod keep_version;
mod maintenance;
mod mover;
mod tails;
mod task;

pub(crate) use cache_loader::LastCacheLoader;
pub(crate) use compaction::Compactor;
pub(crate) use expiry::Expiry;
pub(crate) use maintenance::Maintenance;
pub(crate) use mover::Mover;
